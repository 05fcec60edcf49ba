//! A target in memory that treats locks as MinIO does, and has the quirks that a test gives it.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, HeaderName, StatusCode};
use object_records::object::Object;
use objects::{ObjectLock, RetentionMode, Tags};
use parking_lot::Mutex;
use s3_client::{RemotePage, S3Error, UploadReceipt, VersionQuery};

use crate::fault::SendError;
use crate::store::*;

/// It has one version of each key.
#[derive(Default)]
pub(super) struct MemoryTarget {
    pub(super) copies: Mutex<BTreeMap<String, Object>>,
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

impl MemoryTarget {
    fn has(&self, quirk: Quirk) -> bool {
        *self.quirk.lock() == Some(quirk)
    }

    pub(super) fn copy(&self, key: &str) -> Option<Object> {
        self.copies.lock().get(key).cloned()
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
            add("x-amz-version-id", copy.lineage.name(copy.version).to_string());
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
        let described = self.copy(place.key).map(|copy| StoredHeaders(self.describe(&copy)));
        Ok(described.map_or(HeadAnswer::Absent(None), HeadAnswer::Object))
    }

    /// The tests write each key as its bytes.
    async fn read(&self, place: CopyPlace<'_>, span: ReadSpan) -> Result<Download, S3Error> {
        let mut bytes = Bytes::from(place.key.to_owned());
        if let ReadSpan::Range(range) = span {
            bytes = bytes.slice(range.start as usize..range.end as usize);
        }
        Ok(Download { len: Some(bytes.len() as u64), bytes: stream::iter([Ok(bytes)]).boxed() })
    }

    async fn tags(&self, place: CopyPlace<'_>) -> Result<Tags, S3Error> {
        self.copy(place.key).map(|copy| copy.tags).ok_or_else(denied)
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
        self.copies.lock().insert(upload.write.key.to_owned(), copy);
        Ok(Some(UploadReceipt { headers, sent_etag: etag.clone(), etag, dropped: Vec::new() }))
    }

    async fn change(&self, place: CopyPlace<'_>, change: SettingChange<'_>) -> Result<(), S3Error> {
        let mut copies = self.copies.lock();
        let copy = copies.get_mut(place.key).ok_or_else(denied)?;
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

    async fn replace_settings(
        &self,
        write: VersionWrite<'_>,
        object: &Object,
    ) -> Result<(), S3Error> {
        let mut copies = self.copies.lock();
        let copy = copies.get_mut(write.key).ok_or_else(denied)?;
        copy.lock = object.lock;
        copy.tags = object.tags.clone();
        Ok(())
    }

    async fn remove(&self, removal: VersionRemoval<'_>) -> Result<(), S3Error> {
        if self.copy(removal.key).is_some_and(|copy| is_locked(copy.lock)) {
            return Err(denied());
        }
        self.copies.lock().remove(removal.key);
        Ok(())
    }

    // No test needs the rest.

    async fn list(&self, _: &VersionQuery) -> Result<RemotePage, S3Error> {
        Ok(RemotePage { versions: Vec::new(), next: None })
    }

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
