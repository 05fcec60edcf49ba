//! The two kinds of files. Each is a version byte, then pieces: a length (4, big-endian) and that many bytes.
//!
//! * `TRANSFER-ID/NUMBER`, a page of a cut: the position of the next page (empty after the last), then the items.
//! * `log/TABLE-ID/REVISION-TIME`, whole commits of a log: `revision (8), time (8), existed (1), item` for each entry. The
//!   name has the last revision and the latest time.

use tables::engine::{LogEntry, TableHandle};
use types::{Revision, UnixMillis};

use crate::error::BackupError;

const VERSION: u8 = 1;

pub(crate) fn encode(pieces: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut file = vec![VERSION];
    for piece in pieces {
        file.extend((piece.as_ref().len() as u32).to_be_bytes());
        file.extend_from_slice(piece.as_ref());
    }
    file
}

pub(crate) fn decode(file: &[u8]) -> Result<Vec<&[u8]>, BackupError> {
    let read = || {
        let (mut rest, mut pieces) = (file.strip_prefix(&[VERSION])?, Vec::new());
        while !rest.is_empty() {
            let (len, behind) = rest.split_first_chunk()?;
            let (piece, behind) = behind.split_at_checked(u32::from_be_bytes(*len) as usize)?;
            pieces.push(piece);
            rest = behind;
        }
        Some(pieces).filter(|pieces| !pieces.is_empty())
    };
    read().ok_or_else(|| BackupError::damaged("a file of the backup or the log"))
}

pub(crate) fn page_name(transfer: &str, number: u64) -> String {
    format!("{transfer}/{number:010}")
}

pub(crate) fn log_folder(table: &TableHandle) -> String {
    format!("log/{}/", table.id)
}

/// Sorts before the names of all segments that have `revision` or a later one.
pub(crate) fn log_position(table: &TableHandle, revision: Revision) -> String {
    format!("{}{:016x}", log_folder(table), revision.0)
}

/// The last revision and the latest time in the segment of this name.
pub(crate) fn log_end(name: &str) -> Option<(Revision, UnixMillis)> {
    let (revision, time) = name.rsplit_once('/')?.1.split_once('-')?;
    Some((Revision(u64::from_str_radix(revision, 16).ok()?), UnixMillis(time.parse().ok()?)))
}

/// The name and the bytes of a segment; `None` without entries.
pub(crate) fn encode_log(table: &TableHandle, entries: &[LogEntry]) -> Option<(String, Vec<u8>)> {
    let latest = entries.iter().map(|entry| entry.at).max()?;
    let piece = |it: &LogEntry| {
        [&it.revision.0.to_be_bytes()[..], &it.at.0.to_be_bytes(), &[it.existed.into()], &it.item]
            .concat()
    };
    Some((
        format!("{}-{}", log_position(table, entries.last()?.revision), latest.0),
        encode(entries.iter().map(piece)),
    ))
}

pub(crate) fn decode_log(file: &[u8]) -> Result<Vec<LogEntry>, BackupError> {
    let entry = |piece: &[u8]| {
        let (revision, rest) = piece.split_first_chunk()?;
        let (at, rest) = rest.split_first_chunk()?;
        let (existed, item) = rest.split_first()?;
        let (revision, at) =
            (Revision(u64::from_be_bytes(*revision)), UnixMillis(u64::from_be_bytes(*at)));
        Some(LogEntry { revision, at, existed: *existed == 1, item: item.to_vec() })
    };
    decode(file)?
        .into_iter()
        .map(entry)
        .collect::<Option<_>>()
        .ok_or_else(|| BackupError::damaged("a segment of the log"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_and_a_cut_file_is_refused() {
        let file = encode([&b"ab"[..], b""]);
        assert_eq!(file, b"\x01\0\0\0\x02ab\0\0\0\0");
        assert_eq!(decode(&file).unwrap(), [&b"ab"[..], b""]);
        assert!([0, 1, 3, 6, 9].iter().all(|len| decode(&file[..*len]).is_err()));
        assert_eq!(log_end("log/7/00000000000000ff-12"), Some((Revision(255), UnixMillis(12))));
    }
}
