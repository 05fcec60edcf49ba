//! Second looks at one key. A listing is no snapshot, may skip keys, and may leave their order, so a gap in it is
//! only a hint. A request of another kind must confirm the gap before the target loses anything.

use std::collections::HashSet;

use futures::TryStreamExt as _;
use s3_client::Observed;

use crate::fault::{FaultKind, MirrorFault, MirrorResult};
use crate::key::{KeyPair, KeyVersions, current};
use crate::stores::{ListedVersion, NULL_ID, StoreKind, versions_of};
use crate::version_ids::{id_in_target, same_id};

fn is_server(kind: StoreKind) -> bool {
    !matches!(kind, StoreKind::Drives | StoreKind::Folder)
}

fn changed() -> MirrorFault {
    MirrorFault::new(FaultKind::Gone, "it has changed")
}

/// The fault for a key that `side` serves, but does not list.
fn unlisted(side: &str, kind: StoreKind, key: &str) -> MirrorFault {
    let message = format!("{side} has it but does not list it, so it was not compared");
    match kind {
        // The file is younger than the listing.
        StoreKind::Folder => changed(),
        // MinIO hides `a/b` while the object `a` exists.
        StoreKind::Minio if key.contains('/') => MirrorFault::new(FaultKind::Impossible, message),
        _ => MirrorFault::new(FaultKind::Refused, message),
    }
}

fn unknown(side: &str, cause: &str) -> MirrorFault {
    MirrorFault::new(FaultKind::Passing, format!("{side} cannot show whether it exists: {cause}"))
}

impl KeyPair<'_> {
    /// Replaces the source's versions by those of a listing of this key alone.
    pub(crate) async fn relist_source(&self, versions: &mut KeyVersions) -> MirrorResult<()> {
        if is_server(self.job.source.kind()) {
            versions.from = versions_of(self.job.source.clone(), &self.from).await?;
        }
        Ok(())
    }

    pub(crate) async fn relist_target(&self, versions: &mut KeyVersions) -> MirrorResult<()> {
        if is_server(self.job.target_kind) {
            versions.to = versions_of(self.job.target_store.clone(), &self.to).await?;
        }
        Ok(())
    }

    /// Fails unless the source denies each version that only the target lists. It may correct `versions`.
    pub(crate) async fn confirm_extras(&self, versions: &mut KeyVersions) -> MirrorResult<()> {
        let mut answer = self.source_holds_any(&self.extras(versions)).await;
        if answer == Observed::Present(()) {
            self.relist_source(versions).await?;
            answer = self.source_holds_any(&self.extras(versions)).await;
        }
        match answer {
            Observed::Absent => Ok(()),
            Observed::Present(()) => {
                Err(unlisted("the source", self.job.source.kind(), &self.from.key))
            }
            Observed::Unknown(cause) => Err(unknown("the source", &cause)),
        }
    }

    /// Fails unless the place of a version that the target does not list is free. It may correct `versions`.
    pub(crate) async fn confirm_missing(&self, versions: &mut KeyVersions) -> MirrorResult<()> {
        let mut answer = self.target_holds_unlisted(versions).await;
        if answer == Observed::Present(()) {
            self.relist_target(versions).await?;
            answer = self.target_holds_unlisted(versions).await;
        }
        match answer {
            Observed::Absent => Ok(()),
            Observed::Present(()) => {
                Err(unlisted("the target", self.job.target_kind, &self.to.key))
            }
            Observed::Unknown(cause) => Err(unknown("the target", &cause)),
        }
    }

    /// Whether the source has any of the target's versions `ids`.
    pub(crate) async fn source_holds_any(&self, ids: &[Option<String>]) -> Observed<()> {
        let source = &self.job.source;
        let origin = source.kind();
        let mut renamed = HashSet::new();
        for id in ids {
            let id = match id.as_deref() {
                None => None,
                Some(id) if origin.is_minios() => {
                    Some(id_in_target(id, self.job.target_kind, StoreKind::Minio))
                }
                Some(id) if id == NULL_ID || origin == self.job.target_kind => Some(id.to_owned()),
                Some(id) => {
                    renamed.insert(same_id(id));
                    continue;
                }
            };
            let answer = source.holds(&self.from, id.as_deref()).await;
            if answer != Observed::Absent {
                return answer;
            }
        }
        if renamed.is_empty() {
            return Observed::Absent;
        }
        // The target's id does not reveal the source's, so no request can name the version.
        let versions = match versions_of(source.clone(), &self.from).await {
            Ok(versions) => versions,
            Err(fault) => return Observed::Unknown(fault.message),
        };
        if versions.iter().any(|it| renamed.contains(&same_id(&self.target_id(it)))) {
            Observed::Present(())
        } else if current(&versions).is_none() {
            source.holds(&self.from, None).await
        } else {
            Observed::Absent
        }
    }

    async fn target_holds_unlisted(&self, KeyVersions { from, to }: &KeyVersions) -> Observed<()> {
        let target = &self.job.target_store;
        if !self.job.keeps_versions() {
            let is_missing = current(from).is_some() && current(to).is_none();
            return if is_missing { target.holds(&self.to, None).await } else { Observed::Absent };
        }
        // Only the copy of a `null` version can overwrite anything.
        let has_null = |versions: &[ListedVersion]| versions.iter().any(|it| it.id == NULL_ID);
        let id = match from.last() {
            _ if has_null(from) && !has_null(to) => NULL_ID.to_owned(),
            Some(oldest) if to.is_empty() && self.job.target_kind == StoreKind::Minio => {
                self.target_id(oldest)
            }
            _ => return Observed::Absent,
        };
        target.holds(&self.to, Some(&id)).await
    }

    /// Fails if an application has written to the target's `other` since the listing.
    pub(crate) async fn require_unchanged(&self, other: &ListedVersion) -> MirrorResult<()> {
        let target = &self.job.target_store;
        if !is_server(self.job.target_kind) {
            // A read fails if the file has another size or date than the listed one.
            let (_, mut bytes) = target.read(&self.to, other, Some(0..other.size.min(1))).await?;
            return bytes.try_next().await.map(drop);
        }
        let versions = versions_of(target.clone(), &self.to).await?;
        let now = if self.job.keeps_versions() {
            versions.iter().find(|it| it.id == other.id)
        } else {
            versions.first()
        };
        let has_same_tags = |now: &ListedVersion| match (&now.details, &other.details) {
            (Some(now), Some(before)) => now.tags == before.tags,
            _ => true,
        };
        let is_unchanged = now.is_some_and(|now| {
            now.date_ns == other.date_ns && now.etag == other.etag && has_same_tags(now)
        });
        if is_unchanged { Ok(()) } else { Err(changed()) }
    }
}
