//! What somebody may hand in as a backup of metadata.

use kv::transfer::{Damage, verify_bytes};
use twox_hash::XxHash3_64;

const MAGIC_LEN: usize = 8;
const FRAME_HEAD_LEN: usize = 1 + 4 + 8;
const END: u8 = 4;

/// A whole backup, as the documentation draws it.
const WHOLE: &[u8] = include_bytes!("../../../../metadata/kv/src/transfer/testdata/backup-1.bin");

/// The backup of the golden test.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    vec![WHOLE.to_vec()]
}

/// Any bytes, as they are and with checksums that fit: none panics, and only what is whole is accepted.
pub(super) fn backups(data: &[u8]) {
    let found = verify_bytes(data);
    if let Ok(summary) = &found {
        assert_eq!(summary.len_bytes, data.len() as u64);
        for cut in [1, data.len() / 2, data.len() - 1] {
            assert!(verify_bytes(&data[..cut]).is_err());
        }
    }
    let mut sealed = data.to_vec();
    let frames = seal(&mut sealed);
    match verify_bytes(&sealed) {
        Ok(summary) => assert!(summary.len_bytes == sealed.len() as u64 && frames >= 2),
        Err(Damage::Frame { number, what, .. }) => {
            // Damage in frames that were sealed is never put down to their checksums.
            assert!(number >= frames || what != "its checksum is wrong", "frame {number}: {what}");
        }
        Err(_) => {}
    }
}

/// Gives all frames that are whole the checksums that they should have; how many there are.
fn seal(bytes: &mut [u8]) -> u64 {
    let (mut at, mut number) = (MAGIC_LEN, 0);
    loop {
        let (before, rest) = bytes.split_at_mut(at.min(bytes.len()));
        let Some((head, rest)) = rest.split_first_chunk_mut::<FRAME_HEAD_LEN>() else {
            return number;
        };
        let [kind, l0, l1, l2, l3, ..] = *head;
        let len = u32::from_be_bytes([l0, l1, l2, l3]) as usize;
        let Some(payload) = rest.get_mut(..len) else { return number };
        if let (END, Some(sums)) = (kind, payload.last_chunk_mut::<16>()) {
            let whole = XxHash3_64::oneshot_with_seed(u64::from_be_bytes(*b"backup-1"), before);
            sums[..8].copy_from_slice(&(before.len() as u64).to_be_bytes());
            sums[8..].copy_from_slice(&whole.to_be_bytes());
        }
        let summed = [&[kind], &*payload].concat();
        let checksum = XxHash3_64::oneshot_with_seed(number, &summed);
        head[5..].copy_from_slice(&checksum.to_be_bytes());
        at += FRAME_HEAD_LEN + len;
        number += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_drawing_of_the_format_is_true() {
        let mut broken = WHOLE.to_vec();
        let (mut at, mut frames) = (MAGIC_LEN, 0);
        while let Some(head) = WHOLE.get(at..at + FRAME_HEAD_LEN) {
            let len = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
            let last = at + FRAME_HEAD_LEN + len - 1;
            broken[at + 5] ^= 0xff;
            if head[0] == END {
                broken[last] ^= 0xff;
            }
            (at, frames) = (last + 1, frames + 1);
        }
        assert_ne!(broken, WHOLE);
        // Every checksum is made again from what the documentation says of it.
        assert_eq!((seal(&mut broken), &*broken), (frames, WHOLE));
    }
}
