//! MinIO's drives as a source.

use std::ops::{ControlFlow, Range};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use minio_drives::meta::MetaError;
use minio_drives::{FoundEntry, FoundKey, FoundVersion, MinioDrives, OpenError, VersionQuorum};
use minio_forms::identities::IdentityExport;
use runtime::disk::RealDisk;
use runtime::off_the_runtime;
use s3_client::{Credentials, Observed};

use super::{
    ByteStream, KeyAddress, ListedEntry, ListedKey, ListedVersion, NULL_ID, ObjectStore,
    SourcePart, StoreKind, UnknownKeys, from_thread,
};
use crate::details::{VersionChecksum, VersionDetails};
use crate::fault::{FaultKind, MirrorFault, MirrorResult};
use crate::report::{Findings, Severity};

const WITHHELD: &str = "it would pass for the current version, which cannot be read from the drives; a running MinIO \
                        can serve both";

pub(super) struct DriveStore {
    drives: MinioDrives,
    roots: Vec<PathBuf>,
}

impl DriveStore {
    /// Opens the drives, and reports those that are missing.
    pub(super) fn open(dirs: &[PathBuf], findings: &mut Findings) -> Result<Self, OpenError> {
        let drives = MinioDrives::open(Arc::new(RealDisk), dirs)?;
        for note in &drives.notes {
            findings.add(Severity::Note, note, "");
        }
        for gap in &drives.gaps {
            findings.add(Severity::Differs, gap, "");
        }
        let roots = dirs.iter().filter_map(|dir| dir.canonicalize().ok()).collect();
        Ok(Self { drives, roots })
    }
}

fn lost(error: std::io::Error) -> MirrorFault {
    MirrorFault::new(FaultKind::Impossible, error)
}

fn damaged(cause: impl std::fmt::Display) -> MirrorFault {
    MirrorFault::new(FaultKind::Damaged, cause)
}

fn unreadable(why: &str, is_damaged: bool) -> Box<MirrorFault> {
    Box::new(MirrorFault::new(
        if is_damaged { FaultKind::Damaged } else { FaultKind::Impossible },
        why,
    ))
}

fn listed(found: FoundVersion) -> ListedVersion {
    let (facts, pairs) = (
        &found.facts,
        found.metadata.iter().map(|(name, value)| (name.as_str(), value.as_slice())),
    );
    let checksum = facts.checksum.as_ref().map(|it| VersionChecksum {
        algorithm: it.algorithm,
        value: it.value.clone(),
        is_full_object: it.is_full_object,
    });
    let mut details = VersionDetails { checksum, ..VersionDetails::of(pairs) };
    if found.is_disputed {
        let cause = "its drives disagree on its metadata, and too few are here to decide";
        details.tags = Observed::Unknown(cause.to_owned());
        details.retention = Observed::Unknown(cause.to_owned());
        details.hold = Observed::Unknown(cause.to_owned());
    }
    ListedVersion {
        id: facts.id.clone(),
        // Leftovers stand last, and the dates of a listing must not rise.
        date_ns: if found.quorum == VersionQuorum::Leftover { 0 } else { facts.date_ns.into() },
        is_marker: facts.is_marker,
        size: facts.size,
        etag: String::from_utf8_lossy(found.metadata.get("etag").map_or(&[], Vec::as_slice))
            .into_owned(),
        details: Some(Box::new(details)),
        unreadable: facts
            .unreadable
            .map(|why| unreadable(why, found.quorum == VersionQuorum::LacksDrives)),
        on_drives: Some(Arc::new(found)),
        ..ListedVersion::default()
    }
}

fn listed_key(FoundKey { key, versions }: FoundKey) -> ListedKey {
    let mut versions = match versions {
        Ok(all) => all.into_iter().map(listed).collect(),
        Err(why) => vec![ListedVersion {
            id: NULL_ID.to_owned(),
            unreadable: Some(unreadable(&why, why != MetaError::OtherFormat.to_string())),
            ..ListedVersion::default()
        }],
    };
    flag_stale_versions(&mut versions);
    ListedKey { key, versions }
}

/// Without its current version, a key would serve outdated bytes from the target.
///
/// If a running MinIO can supply the current version, the older ones wait for it, down to a delete marker. If it is
/// damaged, they may be all that is left, so they remain readable and the fault says what follows.
fn flag_stale_versions(versions: &mut [ListedVersion]) {
    let [ListedVersion { unreadable: Some(fault), .. }, older @ ..] = versions else { return };
    let readable = older.iter_mut().filter(|it| it.unreadable.is_none());
    for stale in readable.take_while(|it| !it.is_marker) {
        if fault.kind == FaultKind::Damaged {
            fault.message.push_str("; without it, the target serves an older version as current");
            return;
        }
        stale.unreadable = Some(Box::new(MirrorFault::new(FaultKind::Impossible, WITHHELD)));
    }
}

#[async_trait::async_trait]
impl ObjectStore for DriveStore {
    fn kind(&self) -> StoreKind {
        StoreKind::Drives
    }

    async fn buckets(&self) -> MirrorResult<Vec<String>> {
        off_the_runtime(|| self.drives.buckets())
            .map_err(|error| damaged(format!("the drives cannot be listed: {error}")))
    }

    async fn require(&self, at: &KeyAddress) -> MirrorResult<()> {
        if self.buckets().await?.iter().any(|name| name.as_str() == &*at.bucket) {
            return Ok(());
        }
        Err(MirrorFault::new(FaultKind::Refused, "the drives have no such bucket"))
    }

    fn list(self: Arc<Self>, from: KeyAddress) -> BoxStream<'static, MirrorResult<ListedEntry>> {
        // The records of a key hold its small bodies, so few wait.
        from_thread(32, move |send| {
            self.drives.walk(&from.bucket, &from.key, &mut |found| {
                let entry = match found {
                    FoundEntry::Key(key) => ListedEntry::Key(listed_key(key)),
                    FoundEntry::Unlisted { prefix, cause } => {
                        let cause = damaged(format!("its folder cannot be listed: {cause}"));
                        ListedEntry::Unknown(UnknownKeys { prefix, cause })
                    }
                };
                if send(Ok(entry)) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
        })
    }

    async fn health(&self) -> MirrorResult<()> {
        off_the_runtime(|| self.drives.require_complete()).map_err(damaged)
    }

    async fn holds(&self, at: &KeyAddress, id: Option<&str>) -> Observed<()> {
        let found = off_the_runtime(|| self.drives.find(&at.bucket, &at.key));
        let versions = match found.map(|it| it.versions).transpose() {
            Ok(versions) => versions.unwrap_or_default(),
            Err(why) => return Observed::Unknown(why),
        };
        let digits = |id: &str| id.replace('-', "");
        match versions.iter().find(|it| id.is_none_or(|id| digits(id) == digits(&it.facts.id))) {
            Some(version) if version.quorum != VersionQuorum::Reached => {
                Observed::Unknown("too few drives have it".to_owned())
            }
            Some(version) if id.is_some() || !version.facts.is_marker => Observed::Present(()),
            _ => match self.health().await {
                Ok(()) => Observed::Absent,
                Err(fault) => Observed::Unknown(fault.message),
            },
        }
    }

    fn roots(&self) -> &[PathBuf] {
        &self.roots
    }

    async fn describe(
        &self,
        _: &KeyAddress,
        version: &ListedVersion,
    ) -> MirrorResult<VersionDetails> {
        Ok(version.details.as_deref().cloned().unwrap_or_default())
    }

    async fn read(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
        range: Option<Range<u64>>,
    ) -> MirrorResult<(VersionDetails, ByteStream)> {
        let found =
            version.on_drives.clone().ok_or_else(|| lost(std::io::ErrorKind::NotFound.into()))?;
        let mut blocks = self.drives.read(found, range.unwrap_or(0..version.size));
        let bytes = from_thread(2, move |send| {
            _ = blocks.all(|block| send(block.map(Bytes::from).map_err(damaged)));
        });
        Ok((self.describe(at, version).await?, bytes))
    }

    async fn part(
        &self,
        _: &KeyAddress,
        version: &ListedVersion,
        index: usize,
    ) -> MirrorResult<Option<SourcePart>> {
        let Some(facts) = version.on_drives.as_ref().map(|it| &it.facts) else { return Ok(None) };
        let checksum = facts.checksum.as_ref().and_then(|it| {
            Some(VersionChecksum {
                algorithm: it.algorithm,
                value: it.parts.get(index)?.clone(),
                is_full_object: it.is_full_object,
            })
        });
        Ok(facts.parts.get(index).map(|&(_, len)| SourcePart { len, checksum }))
    }

    async fn setting(&self, bucket: &str, name: &'static str) -> MirrorResult<Observed<Bytes>> {
        Ok(match off_the_runtime(|| self.drives.settings(bucket)) {
            Ok(mut all) => {
                all.remove(name).map(Bytes::from).map_or(Observed::Absent, Observed::Present)
            }
            Err(error) => {
                Observed::Unknown(format!("the bucket's settings cannot be read: {error}"))
            }
        })
    }

    async fn identities(&self) -> MirrorResult<Option<(IdentityExport, Option<Credentials>)>> {
        Ok(Some((off_the_runtime(|| self.drives.identities()).map_err(lost)?, None)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The faults of a history, newest first: `o` is an object, `m` a marker, `c` compressed and `d` damaged.
    fn faults(history: &str) -> Vec<String> {
        let mut versions = Vec::from_iter(history.chars().map(|letter| ListedVersion {
            is_marker: letter == 'm',
            unreadable: "cd".contains(letter).then(|| unreadable("own", letter == 'd')),
            ..ListedVersion::default()
        }));
        flag_stale_versions(&mut versions);
        versions
            .into_iter()
            .map(|it| it.unreadable.map(|fault| fault.message).unwrap_or_default())
            .collect()
    }

    #[test]
    fn an_older_version_never_becomes_current_unannounced() {
        assert_eq!(faults("cocomo"), ["own", WITHHELD, "own", WITHHELD, "", ""]);
        assert_eq!(faults("oco"), ["", "own", ""]);
        assert_eq!(faults("dmo"), ["own", "", ""]);
        assert_eq!(
            faults("doo"),
            ["own; without it, the target serves an older version as current", "", ""]
        );
    }
}
