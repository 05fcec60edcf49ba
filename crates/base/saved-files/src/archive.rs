//! Reads a tar, compressed or not.

use std::io::{self, Read};

use tar::EntryType;

use crate::input::{Allowance, decompressed};

/// The library holds an entry's long name and extensions in memory.
const HEADERS_MAX_BYTES: u64 = 128 << 10;

/// An entry of an archive, without its content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveEntry {
    /// Its name without empty and `.` parts; empty for the archive's root.
    pub name: String,
    /// What it is.
    pub kind: EntryKind,
    /// The length of its content in bytes.
    pub len: u64,
    /// Its PAX records that are text.
    pub extensions: Vec<(String, String)>,
}

/// What an entry is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A file.
    File,
    /// A directory.
    Directory,
    /// It cannot be stored, for this reason.
    Unusable(&'static str),
}

/// Calls `visit` with each entry and its content, which it need not read.
///
/// # Errors
/// Those of `visit`, and when the archive is damaged or cut off.
pub fn read_archive<E: From<io::Error>>(
    file: impl Read,
    mut visit: impl FnMut(ArchiveEntry, &mut dyn Read) -> Result<(), E>,
) -> Result<(), E> {
    let left = Allowance::default();
    let mut archive =
        tar::Archive::new(left.bound(decompressed(file)?, "an entry has over 128 KiB of headers"));
    let mut entries = archive.entries()?;
    loop {
        left.renew(HEADERS_MAX_BYTES);
        let Some(mut entry) = entries.next().transpose()? else { break };
        let described = describe(&mut entry)?;
        left.renew(u64::MAX);
        if entry.header().entry_type().is_gnu_sparse() {
            // Reading it would make up its holes, of any size.
            return Err(io::Error::other("it has a sparse file; run tar without --sparse").into());
        }
        let (is_global, len) =
            (entry.header().entry_type().is_pax_global_extensions(), described.len);
        let mut content = entry.by_ref().take(len);
        if !is_global {
            visit(described, &mut content)?;
        }
        io::copy(&mut content, &mut io::sink())?;
        if content.limit() > 0 {
            return Err(io::Error::other("it ends in the middle of a file").into());
        }
    }
    // Verifies the checksum of the compression, and finds a second archive that would be ignored.
    left.renew(u64::MAX);
    let (mut rest, mut block, mut padding) = (archive.into_inner(), [0; 4096], 0);
    while let len @ 1.. = rest.read(&mut block)? {
        padding += len;
        if block[..len].iter().any(|byte| *byte != 0) {
            return Err(io::Error::other("it has data after its end").into());
        }
    }
    if padding == 0 {
        Err(io::Error::other("it lacks its end, so it may be cut off").into())
    } else {
        Ok(())
    }
}

fn describe(entry: &mut tar::Entry<'_, impl Read>) -> io::Result<ArchiveEntry> {
    let path = entry.path_bytes().into_owned();
    let text = String::from_utf8_lossy(&path);
    let parts: Vec<_> = text.split('/').filter(|part| !["", "."].contains(part)).collect();
    let mut extensions = Vec::new();
    if !entry.header().entry_type().is_pax_global_extensions() {
        for record in entry.pax_extensions()?.into_iter().flatten().flatten() {
            if let (Ok(key), Ok(value)) = (record.key(), record.value()) {
                extensions.push((key.to_owned(), value.to_owned()));
            }
        }
    }
    let is_sparse = extensions.iter().any(|(key, _)| key.starts_with("GNU.sparse."));
    let kind = match entry.header().entry_type() {
        _ if text.as_bytes() != path => EntryKind::Unusable("its name is not UTF-8"),
        _ if leaves_its_folder(&text) => EntryKind::Unusable("its name has `..` or a NUL"),
        _ if is_sparse => EntryKind::Unusable("it is a sparse file"),
        EntryType::Directory => EntryKind::Directory,
        EntryType::Regular if text.ends_with('/') && entry.size() == 0 => EntryKind::Directory,
        EntryType::Regular | EntryType::Continuous if parts.is_empty() => {
            EntryKind::Unusable("it has no name")
        }
        EntryType::Regular | EntryType::Continuous => EntryKind::File,
        EntryType::Link | EntryType::Symlink => {
            EntryKind::Unusable("it is a link; run tar with --dereference --hard-dereference")
        }
        _ => EntryKind::Unusable("it is neither a file nor a directory"),
    };
    Ok(ArchiveEntry { name: parts.join("/"), kind, len: entry.size(), extensions })
}

/// Whether a program that unpacks a file of this relative name could write outside its folder, on any system.
pub fn leaves_its_folder(name: &str) -> bool {
    name.contains('\0') || name.split(['/', '\\']).any(|part| part == "..")
}
