//! The hasher that a body runs through once: MD5 and one checksum at the same time.
//!
//! CRCs and XXH run at tens of GB/s and are computed where the bytes are. MD5 and SHA run at about one, so they move to other
//! threads: MD5 to an [`Md5Pool`], SHA through a [`ShaStream`].

use bytes::Bytes;
use md5_lanes::Md5State;
use tokio::runtime::{Handle, RuntimeFlavor};
use types::limits::WHOLE_COPY_MAX_BYTES;

use super::md5_pool::{Md5Pool, Md5Stream};
use super::quick::Quick;
use super::sha::{ShaStream, sha_of};
use super::{ChecksumAlgorithm, ChecksumValue};

/// What a [`Hasher`] computed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Digests {
    /// MD5 of all bytes, if it was computed.
    pub md5: Option<[u8; 16]>,
    /// The checksum of all bytes, if one was asked for.
    pub checksum: Option<ChecksumValue>,
}

/// Digests over a run of bytes.
pub struct Hasher {
    md5: Md5Mode,
    checksum: Checksum,
}

enum Md5Mode {
    None,
    InPlace(Md5State),
    Pooled(Md5Stream),
}

enum Checksum {
    None,
    /// The MD5 beside it.
    Md5,
    Quick(Quick),
    Sha(ChecksumAlgorithm, ShaStream),
}

impl Hasher {
    /// Computes MD5 if `md5`, and `checksum` if there is one. MD5 runs on the caller's thread; see [`Self::pooled`].
    pub fn new(md5: bool, checksum: Option<ChecksumAlgorithm>) -> Self {
        let checksum = match checksum {
            None => Checksum::None,
            Some(ChecksumAlgorithm::Md5) => Checksum::Md5,
            Some(algorithm) => match Quick::new(algorithm) {
                Some(quick) => Checksum::Quick(quick),
                None => Checksum::Sha(algorithm, ShaStream::new(algorithm)),
            },
        };
        let md5 = md5 || matches!(checksum, Checksum::Md5);
        let md5 = if md5 { Md5Mode::InPlace(Md5State::default()) } else { Md5Mode::None };
        Self { md5, checksum }
    }

    /// Like [`Self::new`], with the MD5 of a body of `len_bytes` in `pool`. A small body is too short to gain from that, and a
    /// runtime of one thread (simulations) must not depend on other threads.
    pub fn pooled(
        pool: &Md5Pool,
        len_bytes: u64,
        md5: bool,
        checksum: Option<ChecksumAlgorithm>,
    ) -> Self {
        let mut hasher = Self::new(md5, checksum);
        if matches!(hasher.md5, Md5Mode::InPlace(_))
            && len_bytes > WHOLE_COPY_MAX_BYTES as u64
            && Handle::try_current().is_ok_and(|h| h.runtime_flavor() == RuntimeFlavor::MultiThread)
        {
            hasher.md5 = Md5Mode::Pooled(pool.open(len_bytes));
        }
        hasher
    }

    /// Takes the next bytes. Waits while a slow digest is too far behind; a few MiB may stay
    /// referenced until [`Self::settle`] or [`Self::finish`].
    pub async fn update(&mut self, bytes: Bytes) {
        match &mut self.checksum {
            Checksum::None | Checksum::Md5 => {}
            Checksum::Quick(quick) => quick.update(&bytes),
            Checksum::Sha(_, sha) => sha.update(bytes.clone()).await,
        }
        match &mut self.md5 {
            Md5Mode::None => {}
            Md5Mode::InPlace(state) => state.update(&bytes),
            Md5Mode::Pooled(stream) => stream.update(bytes).await,
        }
    }

    /// Waits until none of the bytes taken so far are referenced any more.
    pub async fn settle(&mut self) {
        if let Checksum::Sha(_, sha) = &mut self.checksum {
            sha.settle().await;
        }
        if let Md5Mode::Pooled(stream) = &mut self.md5 {
            stream.settle().await;
        }
    }

    /// Waits for the last bytes to be hashed and gives the digests of all that were taken.
    pub async fn finish(self) -> Digests {
        let md5 = match self.md5 {
            Md5Mode::None => None,
            Md5Mode::InPlace(state) => Some(state.finish()),
            Md5Mode::Pooled(stream) => Some(stream.finish().await),
        };
        let checksum = match self.checksum {
            Checksum::None => None,
            Checksum::Md5 => md5.and_then(|md5| ChecksumValue::new(ChecksumAlgorithm::Md5, &md5)),
            Checksum::Quick(quick) => Some(quick.finish()),
            Checksum::Sha(algorithm, sha) => {
                ChecksumValue::new(algorithm, sha.finish().await.as_ref())
            }
        };
        Digests { md5, checksum }
    }
}

/// The checksum of `bytes`, computed here and now.
pub(super) fn checksum_of(algorithm: ChecksumAlgorithm, bytes: &[u8]) -> ChecksumValue {
    if let Some(mut quick) = Quick::new(algorithm) {
        quick.update(bytes);
        return quick.finish();
    }
    let bytes = match algorithm {
        ChecksumAlgorithm::Md5 => Md5State::digest(bytes).to_vec(),
        _ => {
            let mut state = sha_of(algorithm);
            state.update(bytes);
            state.finish().as_ref().to_vec()
        }
    };
    ChecksumValue { algorithm, bytes }
}

#[cfg(test)]
mod tests {
    use md5::{Digest as _, Md5};

    use super::*;

    async fn digests(text: &[u8], algorithm: ChecksumAlgorithm) -> (String, String) {
        let mut hasher = Hasher::new(true, Some(algorithm));
        hasher.update(Bytes::copy_from_slice(text)).await;
        let digests = hasher.finish().await;
        (
            types::hex::encode(&digests.md5.expect("asked for")),
            types::hex::encode(digests.checksum.expect("asked for").as_bytes()),
        )
    }

    /// RFC 1321, FIPS 180, the catalogue of parametrised CRC algorithms and the tests of xxHash.
    #[tokio::test]
    async fn published_vectors() {
        use ChecksumAlgorithm::*;
        let of = |text: &'static [u8], algorithm| digests(text, algorithm);
        assert_eq!(of(b"", Crc32).await.0, "d41d8cd98f00b204e9800998ecf8427e");
        assert_eq!(of(b"abc", Crc32).await.0, "900150983cd24fb0d6963f7d28e17f72");
        assert_eq!(of(b"message digest", Crc32).await.0, "f96b697d7cb7938d525a2f31aaf161d0");
        assert_eq!(of(b"123456789", Crc32).await.1, "cbf43926");
        assert_eq!(of(b"123456789", Crc32c).await.1, "e3069283");
        assert_eq!(of(b"123456789", Crc64Nvme).await.1, "ae8b14860a799888");
        assert_eq!(of(b"abc", Sha1).await.1, "a9993e364706816aba3e25717850c26c9cd0d89d");
        assert_eq!(
            of(b"abc", Sha256).await.1,
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
        assert!(of(b"abc", Sha512).await.1.starts_with("ddaf35a193617abacc417349ae204131"));
        assert_eq!(of(b"abc", Md5).await.1, "900150983cd24fb0d6963f7d28e17f72");
        assert_eq!(of(b"", XxHash64).await.1, "ef46db3751d8e999");
        assert_eq!(of(b"hello world", XxHash64).await.1, "45ab6734b21e6968");
        assert_eq!(of(b"", XxHash3).await.1, "2d06800538d394c2");
        assert_eq!(of(b"", XxHash128).await.1, "99aa06d3014798d86001c324468d497f");
        assert_eq!(of(b"", Crc32).await.1, "00000000");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_long_body_hashed_elsewhere_has_the_digests_of_its_bytes() {
        let body: Vec<u8> =
            (0..5_000_003_u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
        let pool = Md5Pool::new(runtime::Runtime::real().clock);
        for (algorithm, piece) in [
            (ChecksumAlgorithm::Sha256, 7_919),
            (ChecksumAlgorithm::Sha1, 300_000),
            (ChecksumAlgorithm::Crc64Nvme, 5_000_003),
            (ChecksumAlgorithm::Sha256, 65_536),
            (ChecksumAlgorithm::Sha512, 65_536),
            (ChecksumAlgorithm::Md5, 65_536),
            (ChecksumAlgorithm::XxHash64, 7_919),
            (ChecksumAlgorithm::XxHash3, 7_919),
            (ChecksumAlgorithm::XxHash128, 7_919),
        ] {
            let mut hasher = Hasher::pooled(&pool, body.len() as u64, true, Some(algorithm));
            for piece in body.chunks(piece) {
                hasher.update(Bytes::copy_from_slice(piece)).await;
            }
            let digests = hasher.finish().await;
            assert_eq!(digests.md5, Some(Md5::digest(&body).into()));
            assert_eq!(digests.checksum, Some(ChecksumValue::of(algorithm, &body)));
        }
    }

    #[tokio::test]
    async fn what_was_not_asked_for_is_not_computed() {
        let mut hasher = Hasher::new(false, None);
        hasher.update(Bytes::from_static(b"abc")).await;
        assert_eq!(hasher.finish().await, Digests::default());
    }
}
