//! Tells absent tags and locks from hidden ones.
//!
//! A server omits these headers silently if the key may not read them, but refuses the request for the sub-resource.
//! So one version of a bucket is probed in each listing.

use http::{HeaderMap, Method};
use s3_client::Observed;

use super::server::{ServerStore, concerns_all, text};
use super::{KeyAddress, ListedVersion, ObjectStore as _, StoreKind};
use crate::details::VersionDetails;
use crate::fault::{FaultKind, MirrorResult, retry};

/// The refusal to show each detail, if there is one.
#[derive(Clone, Debug, Default)]
pub(super) struct HiddenDetails {
    tags: Option<String>,
    retention: Option<String>,
    hold: Option<String>,
}

fn fill_in<T>(shown: &mut Observed<T>, otherwise: Observed<T>) {
    if matches!(shown, Observed::Absent) {
        *shown = otherwise;
    }
}

fn unknown_if<T>(refusal: Option<String>) -> Observed<T> {
    refusal.map_or(Observed::Absent, Observed::Unknown)
}

impl ServerStore {
    /// The details of a version, from the headers of a GET or HEAD.
    pub(super) async fn details(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
        headers: &HeaderMap,
    ) -> MirrorResult<VersionDetails> {
        let mut details = VersionDetails::of_reply(headers);
        if let Some(listed) = &version.details {
            details.tags = listed.tags.clone();
            details.has_reserved_tags = listed.has_reserved_tags;
            fill_in(&mut details.retention, listed.retention.clone());
            fill_in(&mut details.hold, listed.hold.clone());
        } else {
            let hidden = Box::pin(self.hidden(at, version)).await?;
            details.tags = unknown_if(hidden.tags);
            fill_in(&mut details.retention, unknown_if(hidden.retention));
            fill_in(&mut details.hold, unknown_if(hidden.hold));
        }
        let count: usize = text(headers, "x-amz-tagging-count").parse().unwrap_or(0);
        if count > 0 && !matches!(&details.tags, Observed::Present(tags) if tags.len() == count) {
            let tags = Box::pin(self.listed(Method::GET, at, version).tags()).await;
            match tags.map_err(|error| self.fault(error)) {
                Ok(tags) => details.set_tags(tags),
                Err(fault) if concerns_all(&fault) || fault.is_gone() => return Err(fault),
                Err(fault) => details.tags = Observed::Unknown(fault.message),
            }
        }
        Ok(details)
    }

    /// MinIO's listings show locks to every reader, but omit the tags that the key may not read.
    pub(super) async fn mark_hidden_tags(
        &self,
        at: &KeyAddress,
        version: &mut ListedVersion,
    ) -> MirrorResult<()> {
        if self.kind != StoreKind::Minio || version.is_marker || version.details.is_none() {
            return Ok(());
        }
        let hidden = Box::pin(retry(&*self.clock, || self.hidden(at, version))).await;
        match (hidden, &mut version.details) {
            (Err(fault), _) if !fault.is_gone() => return Err(fault),
            (Ok(hidden), Some(details)) => fill_in(&mut details.tags, unknown_if(hidden.tags)),
            (_, details) => *details = None,
        }
        Ok(())
    }

    async fn hidden(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
    ) -> MirrorResult<HiddenDetails> {
        // Undercroft lists all details of a version unless it hides one, so this version is an exception.
        if self.kind == StoreKind::Undercroft {
            return Box::pin(self.probe(at, version)).await;
        }
        let known = self.bucket_facts(&at.bucket).hidden;
        known.get_or_try_init(|| Box::pin(self.probe(at, version))).await.cloned()
    }

    async fn probe(&self, at: &KeyAddress, version: &ListedVersion) -> MirrorResult<HiddenDetails> {
        let tags = self.refusal(at, version, "tagging").await?;
        if self.setting(&at.bucket, "object-lock").await? == Observed::Absent {
            return Ok(HiddenDetails { tags, ..HiddenDetails::default() });
        }
        Ok(HiddenDetails {
            tags,
            retention: self.refusal(at, version, "retention").await?,
            hold: self.refusal(at, version, "legal-hold").await?,
        })
    }

    async fn refusal(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
        name: &'static str,
    ) -> MirrorResult<Option<String>> {
        // A server that does not know the parameter sends the object. It stays unread, and need not be unpacked.
        let request = self.listed(Method::GET, at, version).query(name, "");
        let reply = request.header("accept-encoding", "gzip").open().await;
        let Err(error) = reply else { return Ok(None) };
        let is_denied = matches!(error.status(), Some(401 | 403));
        let fault = self.fault(error);
        if concerns_all(&fault) || ["NoSuchKey", "NoSuchVersion"].contains(&fault.code.as_str()) {
            return Err(fault);
        }
        Ok((is_denied && fault.kind != FaultKind::Unbuilt).then_some(fault.message))
    }
}
