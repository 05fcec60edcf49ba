//! A target in memory that treats locks as MinIO does, and has the quirks that a test gives it.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, HeaderName, StatusCode};
use object_records::object::Object;
use object_records::replica::ReplicaState;
use object_records::version::VersionNaming;
use objects::{ObjectLock, RetentionMode, Tags};
use parking_lot::Mutex;
use s3_client::{RemotePage, RemoteVersion, S3Error, UploadReceipt, VersionQuery};

use crate::fault::SendError;
use crate::store::*;

#[derive(Default)]
pub(super) struct MemoryTarget {
    /// The versions of each key, oldest first. A request with one of our ids means the latest.
    copies: Mutex<BTreeMap<String, Vec<Object>>>,
    pub(super) quirk: Mutex<Option<Quirk>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Quirk {
    /// It accepts locks, and stores none.
    IgnoresLocks,
    /// It accepts tags, and keeps the former ones.
    IgnoresTags,
    /// Its versioning excludes the keys of the test.
    GivesNoIds,
    DropsMetadata,
    /// It denies the reads of objects.
    HidesCopies,
    /// It describes its objects, and its drives have lost their bytes.
    HasNoBytes,
    /// It says that its drives have lost bytes of each object.
    ReportsLoss,
}

fn denied() -> S3Error {
    S3Error::Refused {
        status: StatusCode::FORBIDDEN,
        code: "AccessDenied".to_owned(),
        message: String::new(),
        region: None,
        retry_after: None,
    }
}

/// No test waits for a retention to end.
pub(super) fn is_locked(lock: ObjectLock) -> bool {
    lock.retention.is_some() || lock.legal_hold == Some(true)
}

fn id_of(copy: &Object) -> String {
    copy.lineage.name(copy.version).to_string()
}

impl MemoryTarget {
    fn has(&self, quirk: Quirk) -> bool {
        *self.quirk.lock() == Some(quirk)
    }

    pub(super) fn copy(&self, key: &str) -> Option<Object> {
        self.versions(key).pop()
    }

    pub(super) fn keep(&self, key: &str, copy: Object) {
        self.copies.lock().entry(key.to_owned()).or_default().push(copy);
    }

    /// Oldest first.
    pub(super) fn versions(&self, key: &str) -> Vec<Object> {
        self.copies.lock().get(key).cloned().unwrap_or_default()
    }

    /// Gives the latest copy the id `null`, as if it were older than the target's versioning.
    pub(super) fn forget_id(&self, key: &str) {
        let mut copies = self.copies.lock();
        let copy = copies.get_mut(key).and_then(|all| all.last_mut()).expect("a copy");
        copy.lineage.naming = VersionNaming::Null;
    }

    fn with_copy<T>(
        &self,
        place: CopyPlace<'_>,
        work: impl FnOnce(&mut Object) -> T,
    ) -> Result<T, S3Error> {
        let is_meant = |copy: &&mut Object| match place.name {
            CopyName::Ours(_) => true,
            CopyName::Theirs(id) => id_of(copy) == id,
        };
        let mut copies = self.copies.lock();
        let copy = copies.get_mut(place.key).and_then(|all| all.iter_mut().rfind(is_meant));
        copy.map(work).ok_or_else(denied)
    }

    fn apply(&self, change: SettingChange<'_>, copy: &mut Object) -> Result<(), S3Error> {
        match change {
            SettingChange::Tags(_) if self.has(Quirk::IgnoresTags) => {}
            SettingChange::Tags(tags) => copy.tags = tags.clone(),
            _ if self.has(Quirk::IgnoresLocks) => {}
            SettingChange::Hold => copy.lock.legal_hold = Some(true),
            SettingChange::Retention { retention, bypasses_governance } => {
                let is_refused = copy.lock.retention.is_some_and(|old| {
                    let is_extension = old.mode == retention.mode && old.until <= retention.until;
                    !is_extension && (old.mode == RetentionMode::Compliance || !bypasses_governance)
                });
                if is_refused {
                    return Err(denied());
                }
                copy.lock.retention = Some(retention);
            }
        }
        Ok(())
    }

    fn describe(&self, copy: &Object) -> HeaderMap {
        let mut fields = vec![
            ("content-length".to_owned(), copy.len.to_string()),
            ("etag".to_owned(), copy.etag.to_text()),
            ("last-modified".to_owned(), http_date(copy)),
            ("x-amz-tagging-count".to_owned(), copy.tags.len().to_string()),
        ];
        let mut add = |name: &str, value: String| fields.push((name.to_owned(), value));
        if !self.has(Quirk::GivesNoIds) {
            add("x-amz-version-id", id_of(copy));
        }
        if self.has(Quirk::ReportsLoss) {
            add(ReplicaState::HEADER, ReplicaState::Lost.as_str().to_owned());
        }
        if let Some(kind) = &copy.headers.content_type {
            add("content-type", kind.clone());
        }
        for (name, value) in &copy.headers.user {
            add(&format!("x-amz-meta-{name}"), value.clone());
        }
        if let Some(retention) = copy.lock.retention {
            add("x-amz-object-lock-mode", wire::mode_name(retention.mode).to_owned());
            let until = retention.until.to_rfc3339_millis().expect("a date");
            add("x-amz-object-lock-retain-until-date", until);
        }
        if copy.lock.legal_hold == Some(true) {
            add("x-amz-object-lock-legal-hold", "ON".to_owned());
        }
        let header = |(name, value): (String, String)| {
            (HeaderName::try_from(name).expect("a name"), value.parse().expect("a value"))
        };
        fields.into_iter().map(header).collect()
    }
}

fn http_date(copy: &Object) -> String {
    let date = time::OffsetDateTime::from_unix_timestamp(copy.last_modified.seconds() as i64);
    let format = time::format_description::well_known::Rfc2822;
    date.expect("a date").format(&format).expect("a date")
}

#[async_trait::async_trait]
impl TargetStore for MemoryTarget {
    async fn versioning(&self) -> Result<TargetVersioning, S3Error> {
        Ok(if self.has(Quirk::GivesNoIds) {
            TargetVersioning::Partial
        } else {
            TargetVersioning::On
        })
    }

    async fn may_have_lock(&self) -> Result<bool, S3Error> {
        Ok(true)
    }

    async fn confuses(&self, _: &str) -> Result<bool, S3Error> {
        Ok(false)
    }

    async fn head(&self, place: CopyPlace<'_>, _: HeadQuestion) -> Result<HeadAnswer, S3Error> {
        if self.has(Quirk::HidesCopies) {
            return Err(denied());
        }
        let described = self.with_copy(place, |copy| StoredHeaders(self.describe(copy)));
        Ok(described.map_or(HeadAnswer::Absent(None), HeadAnswer::Object))
    }

    /// The tests write each key as its bytes.
    async fn read(&self, place: CopyPlace<'_>, span: ReadSpan) -> Result<Download, S3Error> {
        if self.has(Quirk::HasNoBytes) {
            return Ok(Download { len: None, bytes: stream::empty().boxed() });
        }
        let mut bytes = Bytes::from(place.key.to_owned());
        if let ReadSpan::Range(range) = span {
            bytes = bytes.slice(range.start as usize..range.end as usize);
        }
        Ok(Download { len: Some(bytes.len() as u64), bytes: stream::iter([Ok(bytes)]).boxed() })
    }

    async fn tags(&self, place: CopyPlace<'_>) -> Result<Tags, S3Error> {
        self.with_copy(place, |copy| copy.tags.clone())
    }

    async fn require_visible_lock(&self, _: CopyPlace<'_>) -> Result<(), S3Error> {
        Ok(())
    }

    async fn upload(&self, upload: VersionUpload<'_>) -> Result<Option<UploadReceipt>, SendError> {
        let mut copy = upload.object.clone();
        if self.has(Quirk::IgnoresLocks) {
            copy.lock = ObjectLock::default();
        }
        if self.has(Quirk::DropsMetadata) {
            copy.headers.user.clear();
        }
        let etag = copy.etag.to_text();
        let headers = self.describe(&copy);
        self.keep(upload.write.key, copy);
        Ok(Some(UploadReceipt { headers, sent_etag: etag.clone(), etag, dropped: Vec::new() }))
    }

    async fn change(&self, place: CopyPlace<'_>, change: SettingChange<'_>) -> Result<(), S3Error> {
        self.with_copy(place, |copy| self.apply(change, copy))?
    }

    async fn replace_settings(
        &self,
        write: VersionWrite<'_>,
        object: &Object,
    ) -> Result<(), S3Error> {
        self.with_copy(CopyPlace::ours(write.key, write.version.name()), |copy| {
            copy.lock = object.lock;
            copy.tags = object.tags.clone();
        })
    }

    async fn remove(&self, removal: VersionRemoval<'_>) -> Result<(), S3Error> {
        if self.copy(removal.key).is_some_and(|copy| is_locked(copy.lock)) {
            return Err(denied());
        }
        self.copies.lock().remove(removal.key);
        Ok(())
    }

    /// The tests list only the versions of one key.
    async fn list(&self, query: &VersionQuery) -> Result<RemotePage, S3Error> {
        let listed = |(age, copy): (usize, &Object)| RemoteVersion {
            key: query.prefix.clone(),
            version_id: id_of(copy),
            is_latest: age == 0,
            etag: copy.etag.to_text(),
            size: copy.len,
            ..RemoteVersion::default()
        };
        let versions = self.versions(&query.prefix).iter().rev().enumerate().map(listed).collect();
        Ok(RemotePage { versions, next: None })
    }

    // No test needs the rest.

    async fn refill(
        &self,
        _: VersionWrite<'_>,
        _: VersionBytes<'_>,
        _: Range<u64>,
    ) -> Result<(), SendError> {
        Err(denied().into())
    }

    async fn mark(&self, _: VersionWrite<'_>) -> Result<StoredHeaders, S3Error> {
        Err(denied())
    }

    async fn delete_current(&self, _: &str) -> Result<StoredHeaders, S3Error> {
        Err(denied())
    }
}
