//! Reads the text files in which the system describes itself: `/proc`, `/sys` and the mount tables.

use std::io;
use std::path::{Path, PathBuf};

use runtime::disk::Disk;

/// Reading stops at this length.
const MAX_BYTES: usize = 4 << 20;

/// Reads a file to its end, because files of `/proc` and `/sys` report no length.
pub(crate) fn read(disk: &dyn Disk, path: &Path) -> io::Result<String> {
    let file = disk.open(path, false)?;
    let (mut text, mut buffer) = (Vec::new(), vec![0; 64 << 10]);
    while text.len() < MAX_BYTES {
        match file.read_at(&mut buffer, text.len() as u64)? {
            0 => break,
            read => text.extend(buffer.iter().take(read)),
        }
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Decodes a path of a mount table, which writes a space as `\040`.
pub(crate) fn unescaped(field: &str) -> PathBuf {
    let mut parts = field.split('\\');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let code = part.get(..3).and_then(|digits| u8::from_str_radix(digits, 8).ok());
        match code {
            Some(code) => {
                text.push(char::from(code));
                text.push_str(part.get(3..).unwrap_or_default());
            }
            None => {
                text.push('\\');
                text.push_str(part);
            }
        }
    }
    PathBuf::from(text)
}
