//! Establishes whether two versions have the same bytes: by digests where ETags are digests, and else by reading.
//!
//! Dates prove nothing: a replaced file may keep its date, and a rewritten object gets a later one.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use aws_lc_rs::digest::{Context, SHA256};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use s3_client::pace::paced;
use s3_client::{UploadPart, even_parts, parse_etag};

use crate::details::VersionDetails;
use crate::digests::{DigestMeter, DigestVerdict, MeasuredDigests, RecordedDigests};
use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};
use crate::key::KeyPair;
use crate::pass::PassMode;
use crate::run::MirrorJob;
use crate::stores::{ByteStream, KeyAddress, ListedVersion, ObjectStore, StoreKind, StoreSide};

/// The table then takes about 70 MB. Further pairs are read again in each pass.
const VERDICTS_MAX: usize = 3_500_000;
const PARTS_AT_ONCE: usize = 4;

/// The comparisons of this run that needed bytes, so that its later passes need none.
#[derive(Default)]
pub(crate) struct ProvenCopies {
    hasher: RandomState,
    /// Whether the bytes are equal, by a keyed hash of all that both listings show.
    verdicts: Mutex<HashMap<u64, bool>>,
}

impl ProvenCopies {
    fn name(&self, to: &KeyAddress, version: &ListedVersion, other: &ListedVersion) -> u64 {
        let ListedVersion { id, date_ns, changed_ns, size, etag, .. } = version;
        // The reply to an upload has an ETag, but no date.
        let dates = other.etag.is_empty().then_some([other.date_ns, other.changed_ns]);
        self.hasher.hash_one((
            &to.bucket,
            &to.key,
            id,
            date_ns,
            changed_ns,
            size,
            etag,
            &other.etag,
            dates,
        ))
    }

    fn record(&self, name: u64, is_same: bool) {
        let mut verdicts = self.verdicts.lock();
        if verdicts.len() < VERDICTS_MAX || verdicts.contains_key(&name) {
            verdicts.insert(name, is_same);
        }
    }

    /// Records that the target has confirmed the bytes of `version` by the ETag of `copy`.
    pub(crate) fn confirm(&self, to: &KeyAddress, version: &ListedVersion, copy: &ListedVersion) {
        self.record(self.name(to, version, copy), true);
    }
}

pub(crate) fn wrong_digest() -> MirrorFault {
    MirrorFault::new(
        FaultKind::Refused,
        "the source's bytes do not fit its ETag or checksum, so they are not copied: restore the object or, if it is intact, upload it again",
    )
}

pub(crate) fn wrong_length() -> MirrorFault {
    MirrorFault::new(FaultKind::Passing, "it is read with another length than it is listed with")
}

/// Whether the target's `other` has the bytes of the source's `version`. Fails if those are read, and are damaged.
pub(crate) async fn is_same(
    pair: &KeyPair<'_>,
    version: &ListedVersion,
    other: &ListedVersion,
    mode: PassMode,
) -> MirrorResult<bool> {
    if version.size != other.size {
        return Ok(false);
    }
    let ours = StoredVersion::in_source(pair, version);
    let theirs = StoredVersion::in_target(pair, other);
    if mode == PassMode::Verify {
        return Box::pin(have_same_bytes(&ours, &theirs)).await;
    } else if version.size == 0 || (version.etag == other.etag && parse_etag(&other.etag).is_some())
    {
        return Ok(true);
    }
    let proven = &pair.job.proven;
    let name = proven.name(&pair.to, version, other);
    let known = proven.verdicts.lock().get(&name).copied();
    if let Some(is_same) = known {
        return Ok(is_same);
    }
    let is_same = match Box::pin(retry(&*pair.job.clock, || by_etags(&ours, &theirs))).await? {
        Some(is_same) => is_same,
        None => Box::pin(have_same_bytes(&ours, &theirs)).await?,
    };
    proven.record(name, is_same);
    Ok(is_same)
}

/// Fails unless the source delivers all bytes of `version`, and they fit its digests.
pub(crate) async fn check_source(pair: &KeyPair<'_>, version: &ListedVersion) -> MirrorResult<()> {
    let ours = StoredVersion::in_source(pair, version);
    retry(&*pair.job.clock, || ours.sha256()).await.map(drop)
}

async fn have_same_bytes(
    ours: &StoredVersion<'_>,
    theirs: &StoredVersion<'_>,
) -> MirrorResult<bool> {
    let clock = &*ours.job.clock;
    let both = futures::future::try_join(
        Box::pin(retry(clock, || ours.sha256())),
        Box::pin(retry(clock, || theirs.sha256())),
    );
    both.await.map(|(ours, theirs)| ours == theirs)
}

/// Decides without a download, if it can. The two ETags are not the same digest.
async fn by_etags(
    ours: &StoredVersion<'_>,
    theirs: &StoredVersion<'_>,
) -> MirrorResult<Option<bool>> {
    let Some([file, object]) =
        [[ours, theirs], [theirs, ours]].into_iter().find(|[it, _]| it.is_file())
    else {
        return Ok((ours.has_plain_md5().await? && theirs.has_plain_md5().await?).then_some(false));
    };
    let Some(etag) = parse_etag(&object.version.etag) else { return Ok(None) };
    let Some(parts) = object.parts().await? else { return Ok(None) };
    if file.measure(DigestMeter::new("crc32", &parts)).await?.md5 == etag.md5 {
        return Ok(Some(true));
    }
    Ok(object.has_plain_md5().await?.then_some(false))
}

/// A version on one side. Its calls make one attempt.
pub(crate) struct StoredVersion<'a> {
    job: &'a MirrorJob,
    side: StoreSide,
    store: &'a dyn ObjectStore,
    at: &'a KeyAddress,
    version: &'a ListedVersion,
}

impl<'a> StoredVersion<'a> {
    pub(crate) fn in_source(pair: &'a KeyPair<'a>, version: &'a ListedVersion) -> Self {
        let job = pair.job;
        Self { job, side: StoreSide::Source, store: &*job.source, at: &pair.from, version }
    }

    fn in_target(pair: &'a KeyPair<'a>, version: &'a ListedVersion) -> Self {
        let job = pair.job;
        Self { job, side: StoreSide::Target, store: &*job.target_store, at: &pair.to, version }
    }

    pub(crate) fn is_file(&self) -> bool {
        self.store.kind() == StoreKind::Folder
    }

    /// An unreadable copy is a failure, and not something that stays behind in the source.
    fn blame(&self, mut fault: MirrorFault) -> MirrorFault {
        if self.side == StoreSide::Target && fault.kind == FaultKind::Impossible {
            fault.kind = FaultKind::Refused;
        }
        fault
    }

    /// Whether the ETag is certainly meant as the MD5 of all bytes.
    async fn has_plain_md5(&self) -> MirrorResult<bool> {
        if parse_etag(&self.version.etag).is_none_or(|it| it.parts > 0) {
            return Ok(false);
        }
        let details =
            self.store.describe(self.at, self.version).await.map_err(|it| self.blame(it))?;
        let may_be_imported = self.store.kind().takes_versions() && details.checksum.is_some();
        Ok(!details.is_under_kms() && !may_be_imported)
    }

    /// The parts that its ETag counts: empty for a whole object, and `None` if the store does not tell them.
    pub(crate) async fn parts(&self) -> MirrorResult<Option<Vec<UploadPart>>> {
        let count = match parse_etag(&self.version.etag) {
            Some(etag) if etag.parts > 0 => etag.parts,
            whole => return Ok(whole.map(|_| Vec::new())),
        };
        let ask =
            |index| retry(&*self.job.clock, move || self.store.part(self.at, self.version, index));
        let mut answers = stream::iter(0..count).map(ask).buffered(PARTS_AT_ONCE);
        let mut parts = Vec::new();
        let mut left = self.version.size;
        while let Some(answer) = answers.try_next().await? {
            let Some(part) = answer.filter(|it| it.len <= left) else { return Ok(None) };
            left -= part.len;
            parts.push(UploadPart {
                number: parts.len() as u32 + 1,
                len: part.len,
                md5: None,
                checksum: part.checksum.map(|it| it.value),
            });
        }
        Ok((left == 0).then_some(parts))
    }

    /// `parts` is the result of [`Self::parts`].
    pub(crate) fn recorded(
        &self,
        details: &VersionDetails,
        parts: Option<Vec<UploadPart>>,
    ) -> RecordedDigests {
        let has_parts = parts.as_ref().is_some_and(|it| !it.is_empty());
        let md5 = parse_etag(&self.version.etag)
            .filter(|_| parts.is_some() && !details.is_under_kms())
            .map(|it| it.md5);
        let checksum = details.checksum.as_ref().filter(|it| {
            it.is_full_object || has_parts || (parts.is_some() && !it.value.contains('-'))
        });
        let own_parts = || Some(even_parts(self.version.size)).filter(|it| it.len() > 1);
        RecordedDigests {
            md5,
            checksum: checksum.and_then(|it| it.value.split('-').next()).map(str::to_owned),
            algorithm: checksum.map_or("crc32", |it| it.algorithm),
            parts: parts.or_else(own_parts).unwrap_or_default(),
        }
    }

    /// Reads all bytes through `meter`.
    pub(crate) async fn measure(&self, mut meter: DigestMeter) -> MirrorResult<MeasuredDigests> {
        let (_, bytes) = self.open().await?;
        self.consume(bytes, |piece| meter.update(piece)).await?;
        Ok(meter.finish())
    }

    async fn sha256(&self) -> MirrorResult<Vec<u8>> {
        let is_judged = self.side == StoreSide::Source && !self.is_file();
        let parts = if is_judged { self.parts().await? } else { None };
        let (details, bytes) = self.open().await?;
        let recorded = self.recorded(&details, parts);
        let mut meter = is_judged.then(|| recorded.meter());
        let mut sum = Context::new(&SHA256);
        self.consume(bytes, |piece| {
            sum.update(piece);
            if let Some(meter) = &mut meter {
                meter.update(piece);
            }
        })
        .await?;
        if meter.is_some_and(|it| recorded.judge(&it.finish()) == DigestVerdict::Wrong) {
            return Err(wrong_digest());
        }
        Ok(sum.finish().as_ref().to_vec())
    }

    async fn open(&self) -> MirrorResult<(VersionDetails, ByteStream)> {
        self.store.read(self.at, self.version, None).await.map_err(|it| self.blame(it))
    }

    async fn consume(&self, bytes: ByteStream, mut take: impl FnMut(&[u8])) -> MirrorResult<()> {
        let mut bytes = paced(bytes, self.job.limit.clone().filter(|_| !self.is_file()));
        let mut left = self.version.size;
        while let Some(piece) = bytes.try_next().await.map_err(|it| self.blame(it))? {
            left = left.checked_sub(piece.len() as u64).ok_or_else(wrong_length)?;
            take(&piece);
        }
        if left == 0 { Ok(()) } else { Err(wrong_length()) }
    }
}
