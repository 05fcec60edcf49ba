//! What to measure, and how: plain types with text forms, so that a command line only has to name
//! them.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::Serialize;
use types::units::ByteSize;

use crate::Credentials;
use crate::{BenchError, Endpoint};

/// S3's limit on the parts of one upload.
const PARTS_MAX: u64 = 10_000;

/// One measurement of one S3 endpoint.
#[derive(Clone, Debug)]
pub struct S3BenchConfig {
    /// Where the service listens.
    pub endpoint: Endpoint,
    /// Further addresses of the same service. Connections take all addresses in turn.
    pub more_endpoints: Vec<Endpoint>,
    /// The bucket to use. Made if it is missing, and then removed again unless [`Self::keep`].
    pub bucket: String,
    /// What to do.
    pub op: Operation,
    /// Size of every object. At most [`S3BenchConfig::SIZE_MAX`], unless it is uploaded in parts.
    pub size: ByteSize,
    /// Uploads objects in parts of this size, prepared ones too. `put` then counts each part as a
    /// request, whose latency includes creating or completing the upload.
    pub part_size: Option<ByteSize>,
    /// Each GET reads one range of this size, at a random multiple of it.
    pub range_size: Option<ByteSize>,
    /// Connections, each with one request at a time; at least 1.
    pub concurrency: usize,
    /// How long new requests are begun. Those under way are finished and counted.
    pub duration: Duration,
    /// Who asks.
    pub credentials: Credentials,
    /// Region that requests are signed for.
    pub region: String,
    /// Objects to prepare for every operation but `put`; at least 1.
    pub objects: u64,
    /// What all keys begin with; `None` picks a fresh random prefix, so that runs do not meet.
    pub prefix: Option<String>,
    /// The objects stand there from an earlier run with the same prefix, size and number, and
    /// [`Self::keep`].
    pub prepared: bool,
    /// With `put`, stores the objects that [`Self::prepared`] reads, from this number on, and ends
    /// early at [`Self::objects`]. Needs a prefix and [`Self::keep`].
    pub fill_from: Option<u64>,
    /// Scatters the keys below the prefix. Otherwise they ascend, which spares an LSM tree most merges.
    pub random_keys: bool,
    /// Leave bucket and objects behind.
    pub keep: bool,
    /// Sign a SHA-256 of every body instead of `UNSIGNED-PAYLOAD`.
    pub sign_payload: bool,
    /// Adds the count of each latency to the report, so that runs can be merged.
    pub histogram: bool,
    /// Processes of the server on this machine, whose processor time and memory are reported too.
    pub server_pids: Vec<u32>,
}

impl S3BenchConfig {
    /// The largest object that one PUT may make.
    pub const SIZE_MAX: ByteSize = ByteSize(types::limits::PUT_MAX_BYTES);

    /// Checks the ranges that the fields' documentation gives.
    ///
    /// # Errors
    /// [`BenchError::OutOfRange`].
    pub fn check(&self) -> Result<(), BenchError> {
        if self.concurrency == 0 {
            return Err(BenchError::OutOfRange("concurrency must be at least 1"));
        }
        if self.objects == 0 {
            return Err(BenchError::OutOfRange("the number of objects must be at least 1"));
        }
        self.check_sizes().map_err(BenchError::OutOfRange)?;
        if self.prefix.as_ref().is_some_and(|prefix| prefix.len() > 900) {
            return Err(BenchError::OutOfRange("a prefix has at most 900 bytes"));
        }
        let plain = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
        if self.region.is_empty() || !self.region.bytes().all(plain) {
            return Err(BenchError::OutOfRange("a region is letters, digits and dashes"));
        }
        if self.bucket.is_empty() {
            return Err(BenchError::OutOfRange("a bucket must be named"));
        }
        if self.prepared && self.prefix.is_none() {
            return Err(BenchError::OutOfRange("prepared objects need their prefix"));
        }
        if self.prepared && self.op == Operation::Delete {
            return Err(BenchError::OutOfRange("objects to delete must be prepared afresh"));
        }
        let can_fill = self.op == Operation::Put && self.part_size.is_none();
        if self.fill_from.is_some() && !(can_fill && self.prefix.is_some() && self.keep) {
            return Err(BenchError::OutOfRange(
                "a fill puts whole objects below a prefix, and keeps them",
            ));
        }
        Ok(())
    }

    fn check_sizes(&self) -> Result<(), &'static str> {
        match self.part_size {
            None if self.size > Self::SIZE_MAX => Err("an object of one PUT has at most 5 GiB"),
            None => Ok(()),
            Some(_) if self.op == Operation::Mixed => Err("mixed takes no part size"),
            Some(part) if part.0 == 0 || part > Self::SIZE_MAX => Err("a part has 1 byte to 5 GiB"),
            Some(part) if self.size.0.div_ceil(part.0) > PARTS_MAX => {
                Err("an object has at most 10,000 parts")
            }
            Some(_) => Ok(()),
        }?;
        match self.range_size {
            Some(_) if self.op != Operation::Get => Err("only get takes a range size"),
            Some(range) if range.0 == 0 || range > self.size => {
                Err("a range has at least 1 byte and at most the size of an object")
            }
            _ => Ok(()),
        }
    }
}

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    /// PUT of new objects.
    Put,
    /// GET of prepared objects, chosen at random; bodies are read to the end and their lengths
    /// checked.
    Get,
    /// ListObjectsV2, page after page of 1000 over all prepared keys; the number of keys is
    /// checked.
    List,
    /// DELETE of prepared objects, each once; ends early when none is left.
    Delete,
    /// 70 % get of prepared objects, 20 % put of new ones, 10 % delete of the oldest one that the
    /// same connection has put, or a page of a listing while there is none.
    Mixed,
}

impl Operation {
    /// All of them, with their names.
    pub const ALL: [(&'static str, Self); 5] = [
        ("put", Self::Put),
        ("get", Self::Get),
        ("list", Self::List),
        ("delete", Self::Delete),
        ("mixed", Self::Mixed),
    ];
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = Self::ALL.iter().find(|(_, op)| op == self).map_or("", |(name, _)| name);
        f.pad(name)
    }
}

impl FromStr for Operation {
    type Err = InvalidText;

    fn from_str(text: &str) -> Result<Self, InvalidText> {
        named(&Self::ALL, text, "one of put, get, list, delete, mixed")
    }
}

/// What `all` has under the name `text`; `form` says which names there are.
pub(crate) fn named<T: Copy>(
    all: &[(&str, T)],
    text: &str,
    form: &'static str,
) -> Result<T, InvalidText> {
    let found = all.iter().find(|(name, _)| *name == text);
    found.map(|(_, value)| *value).ok_or(InvalidText(form))
}

/// Text that does not have the form it should; holds a description of that form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected {0}")]
pub struct InvalidText(pub(crate) &'static str);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_and_secrets() {
        for (name, op) in Operation::ALL {
            assert_eq!(name.parse(), Ok(op));
            assert_eq!(op.to_string(), name);
        }
        assert!("PUT".parse::<Operation>().is_err());
        let credentials = Credentials {
            access_key_id: "AKIA".to_owned(),
            secret_access_key: "hush".to_owned(),
            session_token: Some("hush".to_owned()),
        };
        let text = format!("{credentials:?}");
        assert!(text.contains("AKIA") && !text.contains("hush"), "{text}");
    }
}
