//! The JSON of an event (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/notification-content-structure.html>).

use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use bucket_rules::ChangeKind;
use feed::FeedEntry;
use object_records::ObjectHeaders;
use object_records::change::{ChangeDetails, ObjectChange};
use object_records::replica::ChangeCause;
use object_records::version::VersionName;
use serde_json::{Map, Value, json};
use types::{AccountId, UnixMillis, VersionId, percent};

/// The type that a read reports for an object without one.
const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";

/// The facts that all events of one bucket share.
pub(crate) struct EventSource {
    pub(crate) region: Arc<str>,
    pub(crate) bucket: String,
    pub(crate) tenant: AccountId,
    pub(crate) epochs: feed::SequencerEpochs,
}

/// The receiver of a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MessageForm {
    Aws,
    /// MinIO's names begin with `s3:`, and its messages repeat the name and the key, and have the object's headers.
    Minio,
    /// As MinIO's, with plain keys. It has no metadata, because the permission to watch is only one to list.
    Watch,
}

impl EventSource {
    /// A UUID that stays the same when the event is sent again.
    pub(crate) fn id_of(&self, entry: &FeedEntry, consumer: &str) -> String {
        let (mut hash, position) = (Context::new(&SHA256), entry.cursor.sequencer(0));
        for part in
            [self.bucket.as_bytes(), consumer.as_bytes(), position.as_bytes(), &entry.payload]
        {
            hash.update(part);
            hash.update(&[0]);
        }
        hash.update(&entry.time.0.to_be_bytes());
        uuid(hash.finish().as_ref().first_chunk().map_or(0, |bytes| u128::from_be_bytes(*bytes)))
    }

    pub(crate) fn message(
        &self,
        entry: &FeedEntry,
        change: &ObjectChange,
        rule: &str,
        form: MessageForm,
    ) -> String {
        let prefix = if form == MessageForm::Aws { "" } else { "s3:" };
        let name = format!("{prefix}{}", change.kind.name());
        let request = &change.request;
        let principal = match request.access_key.as_str() {
            _ if change.cause == ChangeCause::Lifecycle || request.id == 0 => "s3.amazonaws.com",
            "" => "Anonymous",
            key => key,
        };
        let client = request.client.map_or_else(|| principal.to_owned(), |it| it.to_string());
        let mut record = json!({
            "eventVersion": event_version(change.kind),
            "eventSource": "aws:s3",
            "awsRegion": &*self.region,
            "eventTime": iso_time(entry.time),
            "eventName": name,
            "userIdentity": { "principalId": principal },
            "requestParameters": { "sourceIPAddress": client },
            "responseElements": { "x-amz-request-id": format!("{:016X}", request.id), "x-amz-id-2": "" },
            "s3": {
                "s3SchemaVersion": "1.0",
                "configurationId": rule,
                "bucket": {
                    "name": self.bucket,
                    "ownerIdentity": { "principalId": self.tenant.to_string() },
                    "arn": format!("arn:aws:s3:::{}", self.bucket),
                },
                "object": self.object(entry, change, form),
            },
        });
        if let Some((field, data)) = change.details.as_ref().and_then(event_data) {
            record[field] = data;
        }
        if form == MessageForm::Aws {
            return json!({ "Records": [record] }).to_string();
        }
        record["source"] = json!({ "host": client, "port": "", "userAgent": "" });
        let key = format!("{}/{}", self.bucket, change.key);
        json!({ "EventName": name, "Key": key, "Records": [record] }).to_string()
    }

    fn object(&self, entry: &FeedEntry, change: &ObjectChange, form: MessageForm) -> Value {
        let encoded = |set| percent::encode(&change.key, set).to_string().replace("%20", "+");
        let key = match form {
            MessageForm::Aws => encoded(percent::PATH),
            MessageForm::Minio => encoded(percent::COMPONENT),
            MessageForm::Watch => change.key.clone(),
        };
        let sequencer = entry.cursor.sequencer(self.epochs.of(entry.cursor.revision()));
        let mut object = json!({ "key": key, "sequencer": sequencer });
        if let Some((len, etag)) = change.content {
            (object["size"], object["eTag"]) = (len.into(), etag.to_text().into());
        }
        if form != MessageForm::Aws && change.content.is_some() {
            object["contentType"] = content_type(change).into();
        }
        if let (MessageForm::Minio, Some(ChangeDetails::Created(headers))) = (form, &change.details)
        {
            object["userMetadata"] = user_metadata(headers, content_type(change)).into();
        }
        if let Some(version) = change.version {
            object["versionId"] = version.to_string().into();
        }
        object
    }
}

fn event_version(kind: ChangeKind) -> &'static str {
    match kind {
        _ if kind.is_creation() => "2.1",
        ChangeKind::Removed
        | ChangeKind::Marked
        | ChangeKind::RestoreBegun
        | ChangeKind::Restored => "2.1",
        ChangeKind::Replicated | ChangeKind::ReplicationFailed => "2.2",
        _ => "2.3",
    }
}

/// The field that AWS adds to the record of such a change, and its value.
fn event_data(details: &ChangeDetails) -> Option<(&'static str, Value)> {
    match details {
        ChangeDetails::Created(_) => None,
        ChangeDetails::Restored { class, until } => {
            let data = json!({
                "lifecycleRestorationExpiryTime": iso_time(*until),
                "lifecycleRestoreStorageClass": class,
            });
            Some(("glacierEventData", json!({ "restoreEventData": data })))
        }
        ChangeDetails::Transitioned { class } => {
            let data = json!({ "destinationStorageClass": class });
            Some(("lifecycleEventData", json!({ "transitionEventData": data })))
        }
        ChangeDetails::Replication(note) => {
            let mut data = json!({
                "replicationRuleId": note.rule,
                "destinationBucket": format!("arn:aws:s3:::{}", note.destination),
                "s3Operation": "OBJECT_PUT",
                "requestTime": iso_time(UnixMillis(note.written_at_ms)),
            });
            if let Some(reason) = &note.failure {
                data["failureReason"] = reason.as_str().into();
            }
            Some(("replicationEventData", data))
        }
    }
}

fn content_type(change: &ObjectChange) -> String {
    match change.content_type.as_str() {
        "" => DEFAULT_CONTENT_TYPE.to_owned(),
        stored => header_text(stored),
    }
}

/// MinIO spells the standard headers in lower case, and the user's as `X-Amz-Meta-My-Key`.
fn user_metadata(headers: &ObjectHeaders, content_type: String) -> Map<String, Value> {
    let mut all = Map::from_iter([("content-type".to_owned(), content_type.into())]);
    for (name, value) in [
        ("cache-control", &headers.cache_control),
        ("content-disposition", &headers.content_disposition),
        ("content-encoding", &headers.content_encoding),
        ("content-language", &headers.content_language),
    ] {
        if let Some(value) = value {
            all.insert(name.to_owned(), header_text(value).into());
        }
    }
    for (name, value) in &headers.user {
        let mut spelled = "X-Amz-Meta-".to_owned();
        for letter in name.chars() {
            spelled.push(if spelled.ends_with('-') { letter.to_ascii_uppercase() } else { letter });
        }
        all.insert(spelled, value.as_str().into());
    }
    all
}

/// A standard header is stored with a character for each of its bytes, which most clients mean as UTF-8.
fn header_text(stored: &str) -> String {
    let bytes: Option<Vec<u8>> = stored.chars().map(|letter| u8::try_from(letter).ok()).collect();
    bytes.and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_else(|| stored.to_owned())
}

/// The message that a queue gets when a bucket's rules name it.
pub(crate) fn test_event(bucket: &str, now: UnixMillis, request: u64) -> String {
    let event = json!({
        "Service": "Amazon S3",
        "Event": "s3:TestEvent",
        "Time": iso_time(now),
        "Bucket": bucket,
        "RequestId": format!("{request:016X}"),
        "HostId": "",
    });
    event.to_string()
}

pub(crate) fn uuid(number: u128) -> String {
    VersionName::Uuid(VersionId::new(number)).to_string()
}

fn iso_time(at: UnixMillis) -> String {
    at.to_rfc3339_millis().unwrap_or_default()
}
