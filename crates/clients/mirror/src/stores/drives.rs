//! MinIO's drives as a source.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use minio_drives::meta::MetaError;
use minio_drives::{FoundKey, FoundVersion, MinioDrives};
use minio_forms::identities::IdentityExport;
use runtime::off_the_runtime;
use s3_client::Credentials;

use super::{
    ByteStream, KeyAddress, ListedKey, ListedVersion, NULL_ID, ObjectStore, SourcePart, StoreKind,
    from_thread,
};
use crate::details::{VersionChecksum, VersionDetails};
use crate::fault::{FaultKind, MirrorFault, MirrorResult};

pub(super) struct DriveStore(pub(super) Arc<MinioDrives>);

fn lost(error: std::io::Error) -> MirrorFault {
    MirrorFault::new(FaultKind::Impossible, error)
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
    ListedVersion {
        id: facts.id.clone(),
        date_ns: facts.date_ns.into(),
        is_marker: facts.is_marker,
        size: facts.size,
        etag: String::from_utf8_lossy(found.metadata.get("etag").map_or(&[], Vec::as_slice))
            .into_owned(),
        details: Some(Box::new(VersionDetails { checksum, ..VersionDetails::of(pairs) })),
        unreadable: facts.unreadable.map(|why| unreadable(why, found.lacks_drives)),
        on_drives: Some(Arc::new(found)),
    }
}

#[async_trait::async_trait]
impl ObjectStore for DriveStore {
    fn kind(&self) -> StoreKind {
        StoreKind::Drives
    }

    async fn buckets(&self) -> MirrorResult<Vec<String>> {
        off_the_runtime(|| self.0.buckets()).map_err(lost)
    }

    fn list(self: Arc<Self>, from: KeyAddress) -> BoxStream<'static, MirrorResult<ListedKey>> {
        // The records of a key hold its small bodies, so few wait.
        from_thread(32, move |send| {
            self.0.walk(&from.bucket, &from.key, &mut |FoundKey { key, versions }| {
                let unlisted = |why: String| {
                    vec![ListedVersion {
                        id: NULL_ID.to_owned(),
                        unreadable: Some(unreadable(
                            &why,
                            why != MetaError::OtherFormat.to_string(),
                        )),
                        ..ListedVersion::default()
                    }]
                };
                let versions =
                    versions.map_or_else(unlisted, |all| all.into_iter().map(listed).collect());
                if send(Ok(ListedKey { key, versions })) {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            });
        })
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
        let mut blocks = self.0.read(found, range.unwrap_or(0..version.size));
        let bytes = from_thread(2, move |send| {
            let damaged = |error| MirrorFault::new(FaultKind::Damaged, error);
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

    async fn setting(&self, bucket: &str, name: &'static str) -> MirrorResult<Option<Bytes>> {
        let all = off_the_runtime(|| self.0.settings(bucket));
        let unread = |error| {
            MirrorFault::new(
                FaultKind::Impossible,
                format!("the bucket's settings cannot be read: {error}"),
            )
        };
        Ok(all.map_err(unread)?.remove(name).map(Bytes::from))
    }

    async fn identities(&self) -> MirrorResult<Option<(IdentityExport, Option<Credentials>)>> {
        Ok(Some((off_the_runtime(|| self.0.identities()).map_err(lost)?, None)))
    }
}
