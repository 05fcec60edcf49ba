//! The requests about the settings of a target's bucket.

use std::collections::BTreeSet;

use bytes::Bytes;
use http::Method;
use s3_client::Observed;
use xml::Element;

use super::document::{PENDING_TAG, Setting, SettingDocument};
use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};
use crate::plan::Permit;
use crate::stores::ObjectStore as _;
use crate::stores::server::ServerStore;

#[derive(Clone, Copy)]
pub(super) struct TargetBucket<'a> {
    pub(super) server: &'a ServerStore,
    pub(super) name: &'a str,
}

impl TargetBucket<'_> {
    async fn answer(self, setting: Setting) -> MirrorResult<Observed<Bytes>> {
        retry(&*self.server.clock, || self.server.setting(self.name, setting.name())).await
    }

    pub(super) async fn read(self, setting: Setting) -> MirrorResult<Observed<SettingDocument>> {
        Ok(setting.parse(self.answer(setting).await?))
    }

    /// Reads a setting on which the copy of objects depends, and fails if it is unknown.
    pub(super) async fn require_known(
        self,
        setting: Setting,
    ) -> MirrorResult<Option<SettingDocument>> {
        self.read(setting).await?.known().map_err(|cause| {
            let message =
                format!("the target's setting `{}` cannot be read: {cause}", setting.name());
            MirrorFault::new(FaultKind::Refused, message)
        })
    }

    pub(super) async fn put(
        self,
        setting: Setting,
        document: &SettingDocument,
        _: &Permit,
    ) -> MirrorResult<()> {
        let request = || match setting {
            Setting::Quota => self
                .server
                .admin(Method::PUT, "set-bucket-quota")
                .query("bucket", self.name)
                .document(document.to_bytes()),
            _ => self
                .server
                .client(self.name)
                .bucket(Method::PUT)
                .query(setting.name(), "")
                .checked_document(document.to_bytes()),
        };
        Box::pin(self.server.send(request)).await.map(drop)
    }

    pub(super) async fn remove(self, setting: Setting, _: &Permit) -> MirrorResult<()> {
        let request =
            || self.server.client(self.name).bucket(Method::DELETE).query(setting.name(), "");
        Box::pin(self.server.send(request)).await.map(drop)
    }

    /// All its tags; `None` if they are unknown.
    async fn tags(self) -> MirrorResult<Option<Vec<Element>>> {
        Ok(match self.answer(Setting::Tagging).await? {
            Observed::Present(bytes) => Element::parse(&bytes, "Tagging")
                .ok()
                .map(|root| root.children.into_iter().flat_map(|set| set.children).collect()),
            Observed::Absent => Some(Vec::new()),
            Observed::Unknown(_) => None,
        })
    }

    /// The settings that an earlier run has left pending.
    pub(super) async fn read_pending(self) -> MirrorResult<BTreeSet<Setting>> {
        Ok(pending_in(&self.tags().await?.unwrap_or_default()))
    }

    /// Replaces the list of pending settings, and keeps the other tags.
    pub(super) async fn store_pending(
        self,
        pending: &BTreeSet<Setting>,
        permit: &Permit,
    ) -> MirrorResult<()> {
        let Some(mut tags) = self.tags().await? else { return Ok(()) };
        let stored = pending_in(&tags);
        if stored == *pending {
            return Ok(());
        }
        tags.retain(|tag| tag.at("Key") != PENDING_TAG);
        if !pending.is_empty() {
            let names = Vec::from_iter(pending.iter().map(|it| it.name())).join(" ");
            tags.extend(Element::filled("Tag", [("Key", PENDING_TAG), ("Value", &names)]));
        }
        if tags.is_empty() {
            return self.remove(Setting::Tagging, permit).await;
        }
        let root = Element::branch("Tagging", [Element::branch("TagSet", tags)]);
        match self.put(Setting::Tagging, &SettingDocument::Xml(root), permit).await {
            // Without the tag, a later run only names the settings that this one fails to copy.
            Err(fault) if stored.is_empty() && fault.kind != FaultKind::Passing => Ok(()),
            outcome => outcome,
        }
    }
}

fn pending_in(tags: &[Element]) -> BTreeSet<Setting> {
    let names =
        tags.iter().find(|tag| tag.at("Key") == PENDING_TAG).map_or("", |tag| tag.at("Value"));
    Setting::ALL.into_iter().filter(|it| names.split(' ').any(|name| name == it.name())).collect()
}
