//! The encrypted format.

use keys::Purpose;
use runtime::SimEntropy;

use super::*;
use crate::backups::encrypted::{BackupDecryptor, BackupEncryptor, DecryptError};

/// The sizes in the format's description, for the cluster `c1`.
const HEADER_BYTES: usize = 4 + 4 + 8 + 93 + 1 + 2;
const CHUNK_OVERHEAD_BYTES: usize = 5 + 45;

fn keyring(seed: u64) -> Keyring {
    Keyring::random(&SimEntropy::new(seed))
}

fn encrypt(keyring: &Keyring, seed: u64, pieces: &[&[u8]]) -> Vec<u8> {
    let key = keyring.newest(Purpose::Control);
    let entropy = Arc::new(SimEntropy::new(seed));
    let mut encryptor = BackupEncryptor::new("c1", UnixMillis(7), key, entropy).expect("begun");
    let mut file = Vec::from_iter(pieces.iter().flat_map(|piece| encryptor.encrypt(piece)));
    file.extend(encryptor.finish());
    file
}

fn decrypt(keyring: &Keyring, file: &[u8], piece_bytes: usize) -> Result<Vec<u8>, DecryptError> {
    let mut decryptor = BackupDecryptor::new(Some(keyring));
    let mut plain = Vec::new();
    for piece in file.chunks(piece_bytes) {
        plain.extend(decryptor.decrypt(piece)?);
    }
    decryptor.finish().map(|_| plain)
}

#[test]
fn pieces_of_any_length_come_back() {
    let keyring = keyring(1);
    let long = vec![9; (2 << 20) + 1];
    let file = encrypt(&keyring, 2, &[b"first", &long]);
    assert_eq!(file.len(), HEADER_BYTES + 5 + long.len() + 5 * CHUNK_OVERHEAD_BYTES);
    for piece_bytes in [7, 4096, file.len()] {
        assert!(decrypt(&keyring, &file, piece_bytes) == Ok([b"first", &long[..]].concat()));
    }
}

/// Stored backups depend on these offsets and on the associated data.
#[test]
fn a_file_opens_as_the_format_describes() {
    let keyring = keyring(1);
    let file = encrypt(&keyring, 2, &[b"abc"]);
    let (header, chunks) = file.split_at(HEADER_BYTES);
    assert_eq!(header[..16], *b"UCME\0\0\0\x01\0\0\0\0\0\0\0\x07");
    assert_eq!(header[109..], *b"\x02c1");
    let key = keyring.unwrap(&header[16..109]).expect("the file's key");
    let (data, end) = chunks.split_at(CHUNK_OVERHEAD_BYTES + 3);
    assert_eq!(data[..5], [1, 0, 0, 0, 48]);
    assert_eq!(end[..5], [2, 0, 0, 0, 45]);
    let place = |index: u8, kind: u8| [header, &[0, 0, 0, 0, 0, 0, 0, index, kind]].concat();
    assert_eq!(**key.open(&place(0, 1), &data[5..]).expect("it opens"), *b"abc");
    assert!(key.open(&place(1, 2), &end[5..]).expect("it opens").is_empty());
}

#[test]
fn every_cut_and_every_changed_byte_is_refused() {
    let keyring = keyring(1);
    let file = encrypt(&keyring, 2, &[b"one", b"two"]);
    for at in 0..file.len() {
        assert_eq!(decrypt(&keyring, &file[..at], 64), Err(DecryptError::Cut(at as u64)));
        let mut changed = file.clone();
        changed[at] ^= 3;
        assert!(decrypt(&keyring, &changed, 64).is_err(), "byte {at}");
    }
}

#[test]
fn chunks_that_were_moved_dropped_repeated_or_exchanged_are_refused() {
    let keyring = keyring(1);
    let file = encrypt(&keyring, 2, &[b"one", b"two"]);
    let other = encrypt(&keyring, 3, &[b"one", b"two"]);
    let (header, chunks) = file.split_at(HEADER_BYTES);
    let (one, rest) = chunks.split_at(CHUNK_OVERHEAD_BYTES + 3);
    let (two, end) = rest.split_at(one.len());
    let foreign = &other[HEADER_BYTES..][..one.len()];
    for chunks in [
        &[two, one, end][..],
        &[one, end],
        &[one, one, two, end],
        &[foreign, two, end],
        &[one, two, end, end],
    ] {
        let file = [header, &chunks.concat()].concat();
        assert!(matches!(decrypt(&keyring, &file, 64), Err(DecryptError::Damaged(_))));
    }
}

#[test]
fn a_rotated_keyring_opens_a_backup_and_a_wrong_one_learns_the_key() {
    let ours = keyring(1);
    let file = encrypt(&ours, 2, &[b"one"]);
    assert_eq!(decrypt(&ours.renewed(&SimEntropy::new(3)), &file, 64), Ok(b"one".to_vec()));
    let message = decrypt(&keyring(4), &file, 64).expect_err("refused").to_string();
    assert!(message.contains(&ours.newest(Purpose::Control).id().to_string()), "{message}");
}
