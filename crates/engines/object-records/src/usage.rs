//! The counters of format 3: by storage class, of unfinished uploads, and the totals that a quota guards.
//!
//! Key: [`Kind::Counter`], `bucket id (8), which (1) [, class (raw)]`, after those of [`crate::counter`].
//!
//! They cover only objects and uploads whose records say `is_counted`, so they are exact at each step of a recount.
//! Objects of class `STANDARD` are the rest of the bucket's, so a default PUT writes none of them.

use kv::{Key, KeyRange};
use types::{BucketId, StorageClass};

use super::Kind;
use super::key::{self, Home};

const FIRST_COUNT: u8 = 0x10;
const FIRST_BYTES: u8 = 0x20;

/// The form in which a bucket stores bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoredAs {
    /// A current object.
    Current = 0,
    /// A noncurrent object.
    Noncurrent = 1,
    /// A part of an unfinished upload.
    Part = 2,
}

/// A counter of format 3.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UsageCounter {
    /// Unfinished uploads.
    Uploads,
    /// Objects outside `STANDARD`. While this and [`Self::Uploads`] are 0, so is each counter of a class.
    Classed,
    /// The bytes of all objects and parts, in a bucket that keeps totals.
    TotalBytes,
    /// All objects, in a bucket that keeps totals.
    TotalObjects,
    /// Deleted objects that snapshots keep. They count as noncurrent too.
    KeptObjects,
    /// Their lengths in bytes.
    KeptBytes,
    /// The objects or parts of a class.
    Count(StorageClass, StoredAs),
    /// Their lengths in bytes.
    Bytes(StorageClass, StoredAs),
}

impl UsageCounter {
    /// The counter's key.
    pub fn key(&self, home: Home) -> Key {
        match self {
            Self::Uploads => build(home, 5, ""),
            Self::Classed => build(home, 6, ""),
            Self::TotalBytes => build(home, 7, ""),
            Self::TotalObjects => build(home, 8, ""),
            Self::KeptObjects => build(home, 9, ""),
            Self::KeptBytes => build(home, 10, ""),
            Self::Count(class, form) => build(home, FIRST_COUNT + *form as u8, class.as_str()),
            Self::Bytes(class, form) => build(home, FIRST_BYTES + *form as u8, class.as_str()),
        }
    }

    /// The bucket and the counter of a key.
    pub fn parse_key(key: &[u8]) -> Option<(BucketId, Self)> {
        let (_, rest) = key::split_kind(key, Kind::Counter)?;
        let (bucket, rest) = key::take_bucket(rest)?;
        let counter = match rest.split_first()? {
            (5, []) => Self::Uploads,
            (6, []) => Self::Classed,
            (7, []) => Self::TotalBytes,
            (8, []) => Self::TotalObjects,
            (9, []) => Self::KeptObjects,
            (10, []) => Self::KeptBytes,
            (which, class) => {
                let class = StorageClass::new(std::str::from_utf8(class).ok()?).ok()?;
                let forms = [StoredAs::Current, StoredAs::Noncurrent, StoredAs::Part];
                let form = *forms.get(usize::from(which & 0x0f))?;
                match which & 0xf0 {
                    FIRST_COUNT => Self::Count(class, form),
                    FIRST_BYTES => Self::Bytes(class, form),
                    _ => return None,
                }
            }
        };
        Some((bucket, counter))
    }
}

/// All counters of format 3 of a bucket.
pub fn range(home: Home) -> Option<KeyRange> {
    KeyRange::new(UsageCounter::Uploads.key(home), build(home, u8::MAX, ""))
}

/// The counters of a bucket's classes.
pub fn class_range(home: Home) -> Option<KeyRange> {
    range(home)?.starting_at(build(home, FIRST_COUNT, ""))
}

fn build(home: Home, which: u8, class: &str) -> Key {
    key::build(
        home.token(),
        Kind::Counter,
        &[&home.bucket().to_bytes(), &[which], class.as_bytes()],
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_keys() {
        let (home, cold) = (Home::of(BucketId::new(7)), StorageClass::new("COLD").expect("a name"));
        for (counter, end) in [
            (UsageCounter::Uploads, "\x05"),
            (UsageCounter::Classed, "\x06"),
            (UsageCounter::TotalBytes, "\x07"),
            (UsageCounter::TotalObjects, "\x08"),
            (UsageCounter::Count(cold.clone(), StoredAs::Current), "\x10COLD"),
            (UsageCounter::Count(StorageClass::STANDARD, StoredAs::Part), "\x12STANDARD"),
            (UsageCounter::Bytes(cold, StoredAs::Noncurrent), "\x21COLD"),
        ] {
            let key = counter.key(home);
            assert_eq!(&key.as_bytes()[14..], end.as_bytes());
            assert_eq!(UsageCounter::parse_key(key.as_bytes()), Some((home.bucket(), counter)));
            assert_eq!(crate::counter::parse_key(key.as_bytes()), None);
            assert!(range(home).expect("a range").contains(&key));
        }
    }
}
