//! Compares the versions of one key on both sides, and makes the target's equal.

use std::collections::HashMap;

use aws_lc_rs::digest::{self, SHA256};
use futures::TryStreamExt as _;
use http::Method;
use quick_xml::escape::escape;

use crate::copy::VersionCopy;
use crate::details::{VersionDetails, time_text};
use crate::fault::{FaultKind, MirrorResult, retry};
use crate::pass::{MirrorPass, PassMode};
use crate::report::Severity;
use crate::run::MirrorJob;
use crate::stores::{KeyAddress, ListedVersion, MirrorTarget, NULL_ID, ObjectStore, StoreKind};

const NANOS_PER_MILLI: i128 = 1_000_000;

/// One key on both sides.
pub(crate) struct KeyPair<'a> {
    pub(crate) job: &'a MirrorJob,
    pub(crate) pass: &'a MirrorPass,
    pub(crate) from: KeyAddress,
    pub(crate) to: KeyAddress,
    /// Whether the target's bucket has versioning, even if suspended.
    pub(crate) is_versioned: bool,
}

/// The number in an id of Undercroft or MinIO, in one spelling.
fn digits_of(id: &str) -> Option<String> {
    let digits = id.replace('-', "").to_ascii_lowercase();
    let is_uuid = id.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    ((is_uuid || id.len() == 32)
        && digits.len() == 32
        && digits.bytes().all(|it| it.is_ascii_hexdigit()))
    .then_some(digits)
}

/// The id under which a target of `kind` keeps the version `id` of a source of `origin`. An id that it cannot spell
/// becomes a UUID that every run derives alike.
pub(crate) fn id_in_target(id: &str, origin: StoreKind, kind: StoreKind) -> String {
    if id == NULL_ID || (origin == StoreKind::Undercroft && kind == origin) {
        return id.to_owned();
    }
    let derived = || types::hex::encode(&digest::digest(&SHA256, id.as_bytes()).as_ref()[..16]);
    let digits = digits_of(id).unwrap_or_else(derived);
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &digits[range]).join("-")
}

fn same_id(id: &str) -> String {
    digits_of(id).unwrap_or_else(|| id.to_owned())
}

fn current(mut versions: Vec<ListedVersion>) -> Vec<ListedVersion> {
    versions.truncate(1);
    versions.retain(|it| !it.is_marker);
    versions
}

impl KeyPair<'_> {
    /// Such as `photos/a.jpg (version …)`.
    pub(crate) fn name(&self, version: Option<&ListedVersion>) -> String {
        let (KeyAddress { bucket, key }, id) = (
            &self.from,
            version.map(|it| &it.id).filter(|id| !["", NULL_ID].contains(&id.as_str())),
        );
        let slash = if bucket.is_empty() { "" } else { "/" };
        format!(
            "{bucket}{slash}{key}{}",
            id.map(|id| format!(" (version {id})")).unwrap_or_default()
        )
    }

    fn note(&self, severity: Severity, cause: &str, version: &ListedVersion) {
        self.pass.findings.lock().add(severity, cause, &self.name(Some(version)));
    }

    /// Records the outcome of a step on one version.
    fn settle(&self, version: &ListedVersion, outcome: MirrorResult<()>) {
        match outcome {
            Ok(()) => self.pass.note_answer(),
            // The next pass sees what has become of it.
            Err(fault) if fault.is_gone() => {
                self.note(Severity::Changed, "it changed during the copy", version)
            }
            Err(fault) => self.pass.note_fault(&fault, &self.name(Some(version))),
        }
    }

    /// Whether the pass may mend a difference. A dry run only names it.
    fn mends(&self, cause: &str, version: &ListedVersion, is_loss: bool) -> bool {
        let (is_dry, is_kept) = (self.job.options.is_dry, is_loss && !self.job.options.deletes);
        if is_kept {
            self.note(
                Severity::Differs,
                &format!("{cause}; --delete makes the target equal"),
                version,
            );
        } else if is_dry {
            self.note(Severity::Differs, cause, version);
        }
        !is_dry && !is_kept
    }

    /// Whether the target has a version that the source's listing lacks.
    pub(crate) fn has_extras(&self, from: &[ListedVersion], to: &[ListedVersion]) -> bool {
        if !self.job.keeps_versions() {
            return from.first().is_none_or(|it| it.is_marker)
                && to.first().is_some_and(|it| !it.is_marker);
        }
        let ids = std::collections::HashSet::<_>::from_iter(
            from.iter().map(|it| same_id(&self.target_id(it))),
        );
        to.iter().any(|it| !ids.contains(&same_id(&it.id)))
    }

    fn target_id(&self, version: &ListedVersion) -> String {
        id_in_target(&version.id, self.job.source.kind(), self.job.target_kind)
    }

    pub(crate) async fn reconcile(&self, from: Vec<ListedVersion>, to: Vec<ListedVersion>) {
        let unreadable =
            Vec::from_iter(from.iter().filter_map(|it| Some((it, it.unreadable.as_ref()?))));
        unreadable
            .iter()
            .for_each(|(version, why)| self.note(why.severity(), &why.message, version));
        let is_sure = unreadable.is_empty();
        if self.job.keeps_versions() {
            return Box::pin(self.reconcile_versions(from, to, is_sure)).await;
        }
        if let Some(old) = from.get(1).or(from.first().filter(|it| it.is_marker)) {
            self.note(
                Severity::Left,
                "the target keeps no old versions and delete markers",
                &ListedVersion { id: String::new(), ..old.clone() },
            );
        }
        match (current(from).pop(), current(to).pop()) {
            (Some(version), _) if version.unreadable.is_some() => {}
            (Some(version), other) => self
                .settle(&version, Box::pin(self.reconcile_current(&version, other.as_ref())).await),
            (None, Some(extra)) if self.mends("only the target has it", &extra, true) => {
                self.settle(&extra, self.remove(None, &extra).await)
            }
            (None, _) => {}
        }
    }

    /// Without `is_sure`, the source may have versions that it cannot list.
    async fn reconcile_versions(
        &self,
        mut from: Vec<ListedVersion>,
        to: Vec<ListedVersion>,
        is_sure: bool,
    ) {
        // Dates order the versions, and a listing cuts them to milliseconds.
        let mut before = i128::MIN;
        for version in from.iter_mut().rev() {
            version.date_ns = version.date_ns.max(before.saturating_add(1));
            before = version.date_ns;
        }
        let ids = Vec::from_iter(from.iter().map(|it| self.target_id(it)));
        let mut others = HashMap::<_, _>::from_iter(
            to.iter().enumerate().map(|(place, it)| (same_id(&it.id), (place, it))),
        );
        let found = Vec::from_iter(ids.iter().map(|id| others.remove(&same_id(id))));
        if !found.iter().flatten().is_sorted_by_key(|(place, _)| *place) {
            self.pass.findings.lock().add(
                Severity::Differs,
                "its versions are in another order in the target",
                &self.name(None),
            );
        }
        for ((version, id), other) in
            from.iter().zip(&ids).zip(found).rev().filter(|((it, _), _)| it.unreadable.is_none())
        {
            if same_id(id) != same_id(&version.id) {
                self.pass.findings.lock().add_once(
                    Severity::Left,
                    "the source's version ids have another form, so the versions got new ones",
                );
            }
            self.settle(
                version,
                Box::pin(self.reconcile_version(version, id, other.map(|(_, it)| it))).await,
            );
        }
        for (_, extra) in others.into_values().filter(|_| is_sure) {
            if self.mends("only the target has it", extra, true) {
                self.settle(extra, self.remove(Some(&extra.id), extra).await);
            }
        }
    }

    async fn reconcile_version(
        &self,
        version: &ListedVersion,
        id: &str,
        other: Option<&ListedVersion>,
    ) -> MirrorResult<()> {
        let Some(other) = other else { return self.copy_missing(version, Some(id)).await };
        let facts = |it: &ListedVersion| {
            (it.is_marker, it.size, it.etag.clone(), it.date_ns / NANOS_PER_MILLI / 1000)
        };
        let cause = match facts(version) == facts(other) {
            true if version.is_marker => None,
            true => self.reconcile_details(version, other).await?,
            false => Some("its size, ETag or date differs"),
        };
        // A null version that the source has replaced is no loss. Any other difference has arisen in the target.
        let is_loss =
            id != NULL_ID || other.date_ns / NANOS_PER_MILLI > version.date_ns / NANOS_PER_MILLI;
        if cause.is_some_and(|cause| self.mends(cause, version, is_loss)) {
            if self.is_versioned {
                self.remove(Some(&other.id), other).await?;
            }
            self.copy(version, Some(id)).await?;
        }
        Ok(())
    }

    async fn reconcile_current(
        &self,
        version: &ListedVersion,
        other: Option<&ListedVersion>,
    ) -> MirrorResult<()> {
        if let MirrorTarget::Folder(folder) = &self.job.target {
            folder.path_of(&self.to)?;
            if self.to.key.ends_with('/') {
                let severity = if version.size > 0 { Severity::Left } else { Severity::Note };
                self.note(severity, "a key that ends in a slash becomes a folder, which is no object on the way back", version);
                return if self.job.options.is_dry {
                    Ok(())
                } else {
                    folder.ensure_folder(&self.to)
                };
            }
            if self.details(&*self.job.source, &self.from, version, true).await?.exceeds_file() {
                self.note(Severity::Left, "a file keeps no metadata, tags or lock", version);
            }
        }
        let Some(other) = other else { return self.copy_missing(version, None).await };
        let (date, other_date) =
            (version.date_ns / NANOS_PER_MILLI, other.date_ns / NANOS_PER_MILLI);
        let is_same = match self.job.target_kind {
            _ if version.size != other.size => false,
            StoreKind::Folder => date == other_date,
            _ if version.etag == other.etag => true,
            // Some servers list whole seconds.
            _ => {
                other_date / 1000 >= date / 1000
                    && (other_date >= date || other_date % 1000 == 0)
                    && !self.has_digests(version, other).await?
            }
        };
        let cause = if is_same {
            self.reconcile_details(version, other).await?
        } else {
            Some("its size, ETag or date differs")
        };
        let is_loss = self.job.target_kind == StoreKind::Folder && other_date > date;
        if cause.is_some_and(|cause| self.mends(cause, version, is_loss)) {
            self.copy(version, None).await?;
        }
        Ok(())
    }

    /// Whether both ETags are digests of the whole bytes, so that a difference between them counts.
    async fn has_digests(
        &self,
        version: &ListedVersion,
        other: &ListedVersion,
    ) -> MirrorResult<bool> {
        if version.etag.len() != 32 || other.etag.len() != 32 {
            return Ok(false);
        }
        let (ours, theirs) = self.both_details(version, other, false).await?;
        Ok([ours, theirs].iter().all(|it| it.encryption.as_ref().is_none_or(|it| it == "AES256")))
    }

    async fn copy_missing(&self, version: &ListedVersion, id: Option<&str>) -> MirrorResult<()> {
        if self.job.options.is_dry && !version.is_marker && self.pass.mode == PassMode::Verify {
            self.digest(&*self.job.source, &self.from, version).await?;
        }
        if self.mends("the target lacks it", version, false) {
            self.copy(version, id).await
        } else {
            Ok(())
        }
    }

    async fn copy(&self, version: &ListedVersion, id: Option<&str>) -> MirrorResult<()> {
        Box::pin(VersionCopy { pair: self, version, id }.run()).await?;
        self.note(Severity::Changed, "it was copied in the last pass", version);
        self.job.progress.add_copied(version.size);
        Ok(())
    }

    /// Removes a version, or else the current object. It bypasses no lock.
    async fn remove(&self, id: Option<&str>, version: &ListedVersion) -> MirrorResult<()> {
        match (&self.job.target, id) {
            (MirrorTarget::Folder(folder), _) => folder.remove(&self.to)?,
            (MirrorTarget::Server(server), Some(id)) => {
                drop(server.send(|| server.version(Method::DELETE, &self.to, id)).await?)
            }
            (MirrorTarget::Server(server), None) => {
                drop(server.send(|| server.object(Method::DELETE, &self.to)).await?)
            }
        }
        self.note(Severity::Changed, "it was removed in the last pass", version);
        self.job.progress.add_removed();
        Ok(())
    }

    async fn details(
        &self,
        store: &dyn ObjectStore,
        at: &KeyAddress,
        version: &ListedVersion,
        takes_listed: bool,
    ) -> MirrorResult<VersionDetails> {
        let details = match version.details.as_deref().filter(|_| takes_listed) {
            Some(listed) => listed.clone(),
            None => retry(&*self.job.clock, || store.describe(at, version)).await?,
        };
        Ok(details.unexpired_at(self.job.now_ns()))
    }

    async fn both_details(
        &self,
        version: &ListedVersion,
        other: &ListedVersion,
        takes_listed: bool,
    ) -> MirrorResult<(VersionDetails, VersionDetails)> {
        let ours = self.details(&*self.job.source, &self.from, version, takes_listed).await?;
        Ok((ours, self.details(&*self.job.target.store(), &self.to, other, takes_listed).await?))
    }

    /// Brings the tags and the lock over. Returns a difference that only a new copy can mend.
    async fn reconcile_details(
        &self,
        version: &ListedVersion,
        other: &ListedVersion,
    ) -> MirrorResult<Option<&'static str>> {
        if ![self.job.source.kind(), self.job.target_kind].contains(&StoreKind::Folder) {
            let (mut ours, mut theirs) = self.both_details(version, other, true).await?;
            // Listings spell some headers otherwise than replies do.
            if !ours.has_headers_of(&theirs) {
                (ours, theirs) = Box::pin(self.both_details(version, other, false)).await?;
                if !ours.has_headers_of(&theirs) {
                    return Ok(Some("its metadata differs"));
                }
            }
            if ours.tags != theirs.tags || !ours.has_lock_of(&theirs) {
                Box::pin(self.update(version, other, &ours, &theirs)).await?;
            }
        }
        if self.pass.mode == PassMode::Verify {
            let target = self.job.target.store();
            let both = (
                self.digest(&*self.job.source, &self.from, version),
                self.digest(&*target, &self.to, other),
            );
            let (ours, theirs) = Box::pin(futures::future::try_join(both.0, both.1)).await?;
            return Ok((ours != theirs).then_some("its bytes differ"));
        }
        Ok(None)
    }

    async fn update(
        &self,
        version: &ListedVersion,
        other: &ListedVersion,
        ours: &VersionDetails,
        theirs: &VersionDetails,
    ) -> MirrorResult<()> {
        let MirrorTarget::Server(server) = &self.job.target else { return Ok(()) };
        let mut documents = Vec::new();
        if ours.tags != theirs.tags && self.mends("its tags differ", version, false) {
            let tags = ours.tags.iter().map(|(key, value)| {
                format!("<Tag><Key>{}</Key><Value>{}</Value></Tag>", escape(key), escape(value))
            });
            documents.push((
                "tagging",
                format!("<Tagging><TagSet>{}</TagSet></Tagging>", String::from_iter(tags)),
            ));
        }
        if ours.has_hold != theirs.has_hold
            && self.mends("its legal hold differs", version, theirs.has_hold)
        {
            documents.push((
                "legal-hold",
                format!(
                    "<LegalHold><Status>{}</Status></LegalHold>",
                    if ours.has_hold { "ON" } else { "OFF" }
                ),
            ));
        }
        match (&ours.retention, &theirs.retention) {
            (ours, theirs) if ours == theirs => {}
            (Some((mode, until)), theirs) if theirs.as_ref().is_none_or(|(_, it)| it <= until) => {
                let fields = format!(
                    "<Mode>{}</Mode><RetainUntilDate>{}</RetainUntilDate>",
                    escape(mode),
                    time_text(*until)
                );
                documents.extend(
                    self.mends("its retention differs", version, false)
                        .then(|| ("retention", format!("<Retention>{fields}</Retention>"))),
                );
            }
            _ => self.note(
                Severity::Differs,
                "the target retains it longer, and a mirror shortens no lock",
                version,
            ),
        }
        for (name, document) in documents {
            server
                .send(|| {
                    server
                        .version(Method::PUT, &self.to, &other.id)
                        .query(name, "")
                        .checked_document(document.clone())
                })
                .await?;
            self.note(
                Severity::Changed,
                "its tags or its lock were brought over in the last pass",
                version,
            );
        }
        Ok(())
    }

    async fn digest(
        &self,
        store: &dyn ObjectStore,
        at: &KeyAddress,
        version: &ListedVersion,
    ) -> MirrorResult<Vec<u8>> {
        let read = || async {
            let (mut bytes, mut sum) =
                (store.read(at, version, None).await?.1, digest::Context::new(&SHA256));
            while let Some(piece) = bytes.try_next().await? {
                if let Some(limit) = &self.job.limit {
                    limit.take(piece.len()).await;
                }
                sum.update(&piece);
            }
            Ok(sum.finish().as_ref().to_vec())
        };
        retry(&*self.job.clock, read).await.map_err(|mut fault| {
            // The target's copy is not something that stays behind in the source.
            if std::ptr::eq(at, &self.to) && fault.kind == FaultKind::Impossible {
                fault.kind = FaultKind::Refused;
            }
            fault
        })
    }
}

#[cfg(test)]
mod tests {
    use super::StoreKind::{Minio, S3, Undercroft};
    use super::*;

    #[test]
    fn ids_stay_where_the_target_can_spell_them() {
        let (own, uuid) =
            ("0123456789abcdef0123456789abcdef", "01234567-89ab-cdef-0123-456789abcdef");
        assert_eq!(id_in_target(uuid, Minio, Undercroft), uuid);
        assert_eq!(id_in_target(own, Undercroft, Undercroft), own);
        assert_eq!(id_in_target(own, Undercroft, Minio), uuid);
        let derived = id_in_target("3HL4kqtJlcpXroDTDmJ+rmSpXd3dIbrHY", S3, Undercroft);
        assert!(digits_of(&derived).is_some() && derived != id_in_target("other", S3, Undercroft));
    }
}
