//! Shares and their files, without disks.

use std::collections::BTreeSet;

use keys::{Keyring, Purpose};
use runtime::SimEntropy;
use types::{DriveId, hex};

use super::*;

fn drive(number: u64) -> Holder {
    Holder::Drive(DriveId::new(number))
}

fn drives(count: u64) -> BTreeSet<Holder> {
    (1..=count).map(drive).collect()
}

struct Bed {
    entropy: SimEntropy,
    bundle: KeyBundle,
}

impl Bed {
    fn new(holders: u64) -> Self {
        let entropy = SimEntropy::new(holders);
        let epochs = vec![EpochSecrets::new(1, &drives(holders), &entropy).expect("split")];
        Self { bundle: KeyBundle { keyring: Keyring::random(&entropy), epochs }, entropy }
    }

    fn begin_epoch(&mut self, holders: &BTreeSet<Holder>) {
        self.bundle.epochs.push(EpochSecrets::new(2, holders, &self.entropy).expect("split"));
    }

    fn content<'a>(&'a self, holders: &'a [Holder], keeps_other_shares: bool) -> FileContent<'a> {
        FileContent {
            cluster: "c1",
            bundle: &self.bundle,
            holders,
            outside: &[],
            keeps_other_shares,
            opened_from: 0,
        }
    }

    /// As it comes back from its disk.
    fn file(&self, number: u64) -> ShareFile {
        let file = self.content(&[drive(number)], false).seal(None, &self.entropy);
        ShareFile::parse(&file.expect("a holder").to_bytes()).expect("whole")
    }

    fn opens(&self, files: &[&ShareFile]) -> bool {
        let files: Vec<_> = files.iter().copied().cloned().collect();
        let text = self.bundle.keyring.to_text();
        open(&files, &[]).bundles.iter().any(|bundle| bundle.keyring.to_text() == text)
    }
}

#[test]
fn any_two_holders_open_the_keyring_and_no_single_one() {
    let bed = Bed::new(6);
    let files: Vec<_> = (1..=6).map(|number| bed.file(number)).collect();
    for (first, one) in files.iter().enumerate() {
        for (second, other) in files.iter().enumerate() {
            assert_eq!(bed.opens(&[one, other]), first != second, "{first} and {second}");
        }
    }
}

#[test]
fn a_file_has_no_key_and_no_other_share_in_plain() {
    let bed = Bed::new(3);
    let text = String::from_utf8(bed.file(1).to_bytes().to_vec()).expect("JSON");
    let secrets = &bed.bundle.epochs[0];
    let share = |number| hex::encode(secrets.share_of(drive(number)).expect("one").expose());
    assert!(text.contains(&share(1)));
    let key = |purpose| hex::encode(bed.bundle.keyring.newest(purpose).expose());
    let unlock_key = hex::encode(secrets.unlock_key().expect("one").expose());
    for secret in [share(2), share(3), key(Purpose::Cluster), key(Purpose::Control), unlock_key] {
        assert!(!text.contains(&secret) && !text.contains(&hex::encode(secret.as_bytes())));
    }
}

/// Multiplies in the field of AES, bit by bit.
fn times(mut factor: u8, mut other: u8) -> u8 {
    let mut product = 0;
    while other != 0 {
        product ^= factor * (other & 1);
        factor = (factor << 1) ^ (0x1b * (factor >> 7));
        other >>= 1;
    }
    product
}

/// Shares outlive the library. A share is `x`, then `key + slope * x` for each byte.
#[test]
fn shares_are_points_of_lines_whose_slopes_take_every_value() {
    let entropy = SimEntropy::new(1);
    let mut slopes = BTreeSet::new();
    for _ in 0..200 {
        let secrets = EpochSecrets::new(1, &drives(5), &entropy).expect("split");
        let key = *secrets.unlock_key().expect("one").expose();
        let share = |x: u8| secrets.share_of(drive(x.into())).expect("one").expose().to_vec();
        let slope: Vec<u8> = share(1)[1..].iter().zip(key).map(|(y, key)| y ^ key).collect();
        for x in 1..=5 {
            let line = slope.iter().zip(key).map(|(slope, key)| key ^ times(*slope, x));
            assert_eq!(share(x), Vec::from_iter([x].into_iter().chain(line)));
        }
        slopes.extend(slope);
    }
    assert_eq!(
        slopes.len(),
        256,
        "without the slope 0, a share would exclude one value of each byte"
    );
}

#[test]
fn the_number_of_holders_is_bounded() {
    let entropy = SimEntropy::new(1);
    for (count, fits) in [(0, false), (1, false), (2, true), (255, true), (256, false)] {
        let secrets = EpochSecrets::new(1, &drives(count), &entropy);
        assert_eq!(secrets.is_ok_and(|secrets| secrets.is_consistent()), fits, "{count}");
    }
}

#[test]
fn a_retired_share_fits_no_later_one() {
    let mut bed = Bed::new(3);
    let stolen = bed.file(3);
    let absent = bed.file(2);
    bed.begin_epoch(&drives(2));
    bed.bundle.keyring = bed.bundle.keyring.renewed(&bed.entropy);
    assert!(bed.opens(&[&bed.file(1), &absent]), "a holder has missed the epoch and the rotation");
    bed.bundle.epochs.remove(0);
    assert!(bed.opens(&[&bed.file(1), &bed.file(2)]));
    assert!(open(&[bed.file(1), stolen], &[]).bundles.is_empty());
}

#[test]
fn a_writer_keeps_the_share_of_an_epoch_that_it_could_not_open() {
    let mut bed = Bed::new(3);
    let former = bed.file(1);
    let absent = bed.file(2);
    bed.bundle.epochs.clear();
    bed.begin_epoch(&drives(3));
    let holders = [drive(1)];
    let careful = bed.content(&holders, true);
    assert!(!careful.is_in(Some(&former)));
    let written = careful.seal(Some(&former), &bed.entropy).expect("a holder");
    assert!(careful.is_in(Some(&written)));
    assert!(bed.opens(&[&written, &absent]));

    let settled = bed.content(&holders, false);
    assert!(!settled.is_in(Some(&written)));
    let written = settled.seal(Some(&written), &bed.entropy).expect("a holder");
    assert!(!bed.opens(&[&written, &absent]));
}

#[test]
fn a_retired_epoch_opens_only_the_file_of_the_holder_that_was_away() {
    let mut bed = Bed::new(4);
    let [away, stolen] = [bed.file(3), bed.file(4)];
    bed.begin_epoch(&drives(3));
    let holders = [drive(1)];
    let content = FileContent { opened_from: 2, ..bed.content(&holders, true) };
    let newer = content.seal(None, &bed.entropy).expect("a holder");
    let stolen_shares: Vec<_> = stolen.shares().cloned().collect();
    assert!(open(std::slice::from_ref(&newer), &stolen_shares).bundles.is_empty());
    assert_eq!(open(&[newer, away], &[]).bundles.len(), 1);
}

#[test]
fn damage_is_named_and_gives_no_wrong_key() {
    let bed = Bed::new(3);
    let file = bed.file(1);
    let bytes = file.to_bytes();
    for at in 0..bytes.len() {
        let mut damaged = bytes.to_vec();
        damaged[at] ^= 1;
        assert_eq!(ShareFile::parse(&damaged).err(), Some(DamagedFile), "byte {at}");
    }
    let secrets = &bed.bundle.epochs[0];
    let mut flipped = secrets.share_of(drive(2)).expect("one").expose().to_vec();
    flipped[7] ^= 1;
    let flipped = HeldShare::new(secrets.epoch().id, drive(2), &flipped);
    let files = [file];
    let opened = open(&files, std::slice::from_ref(&flipped));
    assert!(opened.bundles.is_empty());
    assert_eq!(opened.damaged, [drive(2)].into());
    let good = secrets.share_of(drive(3)).expect("one");
    assert_eq!(open(&files, &[flipped, good]).bundles.len(), 1);
}

#[test]
fn only_the_same_unlock_file_decrypts_its_share() {
    let secret = |text: &str| HolderSecret::parse(text);
    assert_eq!(secret(&format!("{} \n", "a".repeat(31))).err(), Some(ShortSecret));
    let ciphertext = secret(&"a".repeat(32)).expect("long").encrypt(b"share", &SimEntropy::new(1));
    let saved = secret(&format!("{}\r\n", "a".repeat(32))).expect("long");
    assert_eq!(saved.decrypt(&ciphertext).expect("opens").as_slice(), b"share");
    assert!(secret(&"b".repeat(32)).expect("long").decrypt(&ciphertext).is_none());
}
