//! The JSON of an event (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/notification-content-structure.html>).

use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use feed::FeedEntry;
use object_records::change::ObjectChange;
use object_records::replica::ChangeCause;
use object_records::version::VersionName;
use serde_json::{Value, json};
use types::{AccountId, UnixMillis, VersionId, percent};

/// The facts that all events of one bucket share.
pub(crate) struct EventSource {
    pub(crate) region: Arc<str>,
    pub(crate) bucket: String,
    pub(crate) tenant: AccountId,
    pub(crate) epoch: u64,
}

/// The receiver of a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MessageForm {
    Aws,
    /// MinIO's names begin with `s3:`, and its messages repeat the name and the key, and have the content type.
    Minio,
    /// As MinIO's, with plain keys.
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
        let is_of_first_version =
            change.kind.is_creation() || change.kind.name().starts_with("ObjectRemoved");
        let mut record = json!({
            "eventVersion": if is_of_first_version { "2.1" } else { "2.3" },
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
        let mut object = json!({ "key": key, "sequencer": entry.cursor.sequencer(self.epoch) });
        if let Some((len, etag)) = change.content {
            (object["size"], object["eTag"]) = (len.into(), etag.to_text().into());
        }
        if form != MessageForm::Aws && !change.content_type.is_empty() {
            object["contentType"] = change.content_type.as_str().into();
        }
        if let Some(version) = change.version {
            object["versionId"] = version.to_string().into();
        }
        object
    }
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
