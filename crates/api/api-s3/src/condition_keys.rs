//! The condition keys of S3, read from a request only when a policy names them.
//!
//! A key exists only for the operations that use its value, and the parser of that operation gives the value. So an ignored parameter or a
//! second spelling satisfies no condition. A value that the parser refuses is absent: the operation then fails anyway.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};

use front::signature::{Means, VendorHeader};
use objects::{EtagCondition, Retention, Tags, VersionName};
use tenancy::policy::{ConditionKey, ConditionKeys, KeyValues};
use types::{UnixMillis, limits};

use crate::call::CallHead;
use crate::copy_source;
use crate::dates::iso8601_millis;
use crate::features::{encryption, lock, tags, version};
use crate::headers::{latin1_text, only_header, write_conditions};
use crate::ops::Operation;
use crate::request_checks::Credential;

const DAY_MS: u64 = 24 * 3600 * 1000;
const OBJECT_TAG: &str = "s3:requestobjecttag/";
const OBJECT_TAG_KEYS: &str = "s3:requestobjecttagkeys";
const KEY_ID: &str = "s3:x-amz-server-side-encryption-aws-kms-key-id";
const INVENTORY_FIELDS: &str = "s3:inventoryaccessibleoptionalfields";
const LOCK_PREFIX: &str = "s3:object-lock-";
const LOCK_MODE: &str = "s3:object-lock-mode";
const LOCK_UNTIL: &str = "s3:object-lock-retain-until-date";
const LOCK_DAYS: &str = "s3:object-lock-remaining-retention-days";
const LOCK_HOLD: &str = "s3:object-lock-legal-hold";

/// The keys `s3:HEADER` of the headers that set an ACL.
const ACL_KEYS: [&str; 6] = [
    "s3:x-amz-acl",
    "s3:x-amz-grant-full-control",
    "s3:x-amz-grant-read",
    "s3:x-amz-grant-read-acp",
    "s3:x-amz-grant-write",
    "s3:x-amz-grant-write-acp",
];
/// The keys `s3:HEADER` of the other headers that describe a new object.
const OBJECT_KEYS: [&str; 5] = [
    "s3:x-amz-server-side-encryption",
    KEY_ID,
    "s3:x-amz-server-side-encryption-customer-algorithm",
    "s3:x-amz-storage-class",
    "s3:x-amz-website-redirect-location",
];

/// The kind and the time of a verified signature or bearer token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SignatureFacts {
    /// `s3:authType`: `REST-HEADER`, `REST-QUERY-STRING` or `POST`.
    pub(crate) auth_type: &'static str,
    /// `s3:signatureversion`.
    pub(crate) scheme: AuthScheme,
    /// The time of signing of a presigned URL or a form of Version 4.
    pub(crate) signed_at: Option<UnixMillis>,
}

/// The way in which a request has proved its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AuthScheme {
    Version2,
    Version4,
    Bearer,
}

impl AuthScheme {
    /// Its name in the `Authorization` header, and in policies.
    fn name(self) -> &'static str {
        match self {
            Self::Version2 => "AWS",
            Self::Version4 => "AWS4-HMAC-SHA256",
            Self::Bearer => "Bearer",
        }
    }
}

impl SignatureFacts {
    pub(crate) fn of(credential: &Credential) -> Option<Self> {
        let claim = match credential {
            Credential::Anonymous => return None,
            Credential::Token(_) => {
                return Some(Self {
                    auth_type: "REST-HEADER",
                    scheme: AuthScheme::Bearer,
                    signed_at: None,
                });
            }
            Credential::Signature(claim) => claim,
        };
        let is_presigned = matches!(claim.means(), Means::Query | Means::QueryOfVersion2);
        Some(Self {
            auth_type: if is_presigned { "REST-QUERY-STRING" } else { "REST-HEADER" },
            scheme: if claim.means().is_version_2() {
                AuthScheme::Version2
            } else {
                AuthScheme::Version4
            },
            signed_at: claim.presigned_at(),
        })
    }
}

/// The part of a request that a decision is about.
#[derive(Clone, Copy)]
pub(crate) enum KeyScope<'a> {
    /// The operation on its target.
    Operation,
    /// The source of a copy, or this version of it.
    Source(Option<VersionName>),
    /// One delete, with its version and its ETag condition.
    Deletion(Option<VersionName>, Option<&'a EtagCondition>),
    /// A listing of this prefix, which the request does not make.
    Listing(&'a str),
    /// The operation on its target, as if it set this retention.
    Retaining(Retention),
}

/// The condition keys of one decision.
pub(crate) struct RequestKeys<'a> {
    head: &'a CallHead,
    region: &'a str,
    scope: KeyScope<'a>,
    /// The keys from the request's document or upload, once the operation has read that.
    late: Option<&'a KeyValues>,
    needs_late: AtomicBool,
}

impl<'a> RequestKeys<'a> {
    pub(crate) fn new(
        head: &'a CallHead,
        region: &'a str,
        scope: KeyScope<'a>,
        late: Option<&'a KeyValues>,
    ) -> Self {
        Self { head, region, scope, late, needs_late: AtomicBool::new(false) }
    }

    /// Whether a decision has read a key that only the request's document or upload can give.
    pub(crate) fn needs_late_keys(&self) -> bool {
        self.needs_late.load(Ordering::Relaxed)
    }

    /// The access log's flag for the bucket that the decision is about.
    pub(crate) fn acl_use(&self) -> Option<&'a tenancy::AclUse> {
        let uses = self.head.acl_uses.as_ref()?;
        Some(if matches!(self.scope, KeyScope::Source(_)) { &uses.source } else { &uses.target })
    }

    /// The keys of the connection and the signature.
    fn of_request(&self, key: &str) -> Option<Cow<'a, str>> {
        let CallHead { headers, signature, context, .. } = self.head;
        let text = |name| headers.get(name).map(|value| latin1_text(value.as_bytes()).into());
        match key {
            "aws:referer" => text("referer"),
            "aws:useragent" => text("user-agent"),
            "s3:tlsversion" => context.tls_version.map(|version| version.number().into()),
            "s3:authtype" => signature.map(|facts| facts.auth_type.into()),
            "s3:signatureversion" => signature.map(|facts| facts.scheme.name().into()),
            "s3:signatureage" => {
                let signed_at = (*signature)?.signed_at?;
                Some(context.time.0.saturating_sub(signed_at.0).to_string().into())
            }
            // Without the header nothing protects the body, so a policy that denies unsigned bodies must match.
            "s3:x-amz-content-sha256" => {
                Some(self.header(key).unwrap_or(Cow::Borrowed("UNSIGNED-PAYLOAD")))
            }
            _ => None,
        }
    }

    fn of_operation(&self, key: &ConditionKey) -> Vec<Cow<'a, str>> {
        let (operation, name) = (self.head.operation, key.lower());
        if is_late(self.head, name) {
            self.needs_late.store(true, Ordering::Relaxed);
            return self.late.map(|late| late.values(key)).unwrap_or_default();
        }
        if is_of_tags(name) && describes_object(operation) {
            return owned(
                of_object_tags(&tags::requested(self.head).unwrap_or_default()).values(key),
            );
        }
        if name.starts_with(LOCK_PREFIX) && describes_object(operation) {
            let asked = lock::of_headers(self.head).unwrap_or_default();
            let keys = of_lock(asked.retention, asked.legal_hold, self.head.context.time);
            return owned(keys.values(key));
        }
        self.of_query(name).or_else(|| self.of_headers(name)).into_iter().collect()
    }

    /// A key id has many spellings; policies name the key by its ARN. Only the owner's tenant may leave the account out.
    fn key_arn(&self) -> Option<Cow<'a, str>> {
        let id = self.header(KEY_ID)?;
        let caller = self.head.principal.as_ref().map(|principal| principal.account);
        let account = encryption::account_in(&id).or(caller)?;
        encryption::key_arn(self.region, account, &id).map(Cow::Owned)
    }

    /// The keys of CreateMultipartUpload that the upload's parts and its completion inherit, with their values.
    pub(crate) fn of_upload(&self) -> Vec<(String, String)> {
        let tags = tags::requested(self.head).unwrap_or_default();
        let tag_keys = tags.keys().map(|key| format!("{OBJECT_TAG}{key}"));
        let others = [OBJECT_TAG_KEYS, LOCK_MODE, LOCK_UNTIL, LOCK_DAYS, LOCK_HOLD];
        let fixed = ACL_KEYS.into_iter().chain(OBJECT_KEYS).chain(others).map(str::to_owned);
        let mut pairs = Vec::new();
        for key in fixed.chain(tag_keys) {
            let values = self.of_operation(&ConditionKey::new(&key)).into_iter();
            pairs.extend(values.map(|value| (key.clone(), value.into_owned())));
        }
        pairs
    }

    fn of_query(&self, key: &str) -> Option<Cow<'a, str>> {
        use Operation as Op;
        let query = &self.head.query;
        let is_listing = matches!(
            self.head.operation,
            Op::ListObjects | Op::ListObjectsV2 | Op::ListObjectVersions
        );
        match key {
            "s3:prefix" if is_listing || self.head.operation == Op::ListenBucketNotification => {
                Some(query.get("prefix").unwrap_or_default().into())
            }
            "s3:delimiter" if is_listing => query.nonempty("delimiter").map(Cow::Borrowed),
            "s3:max-keys" if is_listing => {
                let most = limits::LIST_PAGE_MAX_KEYS;
                let asked = query.nonempty("max-keys").map_or(Ok(most), str::parse).ok()?;
                Some(asked.min(most).to_string().into())
            }
            "s3:functionname" if self.head.operation == Op::GetObjectThroughFunction => {
                object_functions::ObjectFunction::name_in(query.get("lambdaArn")?)
                    .map(Cow::Borrowed)
            }
            // Routing has refused the parameter for every operation that does not use it.
            "s3:versionid" => Some(
                version::text(version::parse("versionId", query.get("versionId")?).ok()?).into(),
            ),
            _ => None,
        }
    }

    fn of_headers(&self, key: &str) -> Option<Cow<'a, str>> {
        use Operation as Op;
        let operation = self.head.operation;
        let creates =
            matches!(operation, Op::PutObject | Op::CopyObject | Op::CompleteMultipartUpload);
        let sets_acl = matches!(operation, Op::CreateBucket | Op::PutBucketAcl | Op::PutObjectAcl);
        let conditions = || write_conditions(&self.head.headers).ok();
        match key {
            "s3:x-amz-copy-source" if matches!(operation, Op::CopyObject | Op::UploadPartCopy) => {
                let ((bucket, key), _) = copy_source::read(&self.head.headers).ok()?;
                Some([bucket.as_str(), "/", key.as_str()].concat().into())
            }
            "s3:x-amz-metadata-directive" if operation == Op::CopyObject => self.header(key),
            "s3:x-amz-object-ownership" if operation == Op::CreateBucket => self.header(key),
            "s3:if-match" if creates => conditions()?.if_match.as_ref().map(etags),
            // Policies take this key as proof that nothing is overwritten, which a list of ETags does not ensure.
            "s3:if-none-match" if creates => {
                (conditions()?.if_none_match? == EtagCondition::Any).then(|| "*".into())
            }
            // Forms and archives apply no condition, so they have neither of the keys above.
            "s3:objectcreationoperation"
                if creates || matches!(operation, Op::PostObject | Op::PutArchive) =>
            {
                Some("true".into())
            }
            "s3:objectcreationoperation"
                if matches!(
                    operation,
                    Op::CreateMultipartUpload | Op::UploadPart | Op::UploadPartCopy
                ) =>
            {
                Some("false".into())
            }
            _ if ACL_KEYS.contains(&key) && (sets_acl || describes_object(operation)) => {
                self.header(key)
            }
            KEY_ID if describes_object(operation) => self.key_arn(),
            _ if OBJECT_KEYS.contains(&key) && describes_object(operation) => self.header(key),
            _ => None,
        }
    }

    /// The header of the key `s3:HEADER`. Operations treat an empty one as absent, or refuse it.
    fn header(&self, key: &str) -> Option<Cow<'a, str>> {
        let text = only_header(&self.head.headers, key.strip_prefix("s3:")?).ok()??;
        (!text.is_empty()).then_some(Cow::Borrowed(text))
    }
}

impl ConditionKeys for RequestKeys<'_> {
    fn values(&self, key: &ConditionKey) -> Vec<Cow<'_, str>> {
        if let Some(value) = self.of_request(key.lower()) {
            return vec![value];
        }
        match (self.scope, key.lower()) {
            (KeyScope::Retaining(retention), LOCK_MODE | LOCK_UNTIL | LOCK_DAYS) => {
                owned(of_lock(Some(retention), None, self.head.context.time).values(key))
            }
            (KeyScope::Operation | KeyScope::Retaining(_), _) => self.of_operation(key),
            (KeyScope::Source(Some(name)) | KeyScope::Deletion(Some(name), _), "s3:versionid") => {
                vec![version::text(name).into()]
            }
            (KeyScope::Deletion(_, Some(condition)), "s3:if-match") => vec![etags(condition)],
            (KeyScope::Listing(prefix), "s3:prefix") => vec![prefix.into()],
            _ => Vec::new(),
        }
    }

    fn is_open(&self, key: &ConditionKey) -> bool {
        key.lower() == "s3:versionid"
            && self.head.headers.contains_key(VendorHeader::SnapshotVersion.name())
    }
}

fn etags(condition: &EtagCondition) -> Cow<'static, str> {
    match condition {
        EtagCondition::Any => "*".into(),
        EtagCondition::OneOf(etags) => etags.join(",").into(),
    }
}

fn owned<'a>(values: Vec<Cow<'_, str>>) -> Vec<Cow<'a, str>> {
    values.into_iter().map(|value| Cow::Owned(value.into_owned())).collect()
}

/// Whether the headers of the operation describe a new object.
fn describes_object(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::PutObject
            | Operation::PostObject
            | Operation::PutArchive
            | Operation::CopyObject
            | Operation::CreateMultipartUpload
    )
}

fn is_of_tags(key: &str) -> bool {
    key.starts_with(OBJECT_TAG) || key == OBJECT_TAG_KEYS
}

/// Whether the value of `key` is in the operation's document, in the upload that it continues, or in the source that it copies.
fn is_late(head: &CallHead, key: &str) -> bool {
    use Operation as Op;
    let is_of_resource_tags = key.starts_with("aws:requesttag/") || key == "aws:tagkeys";
    match head.operation {
        // The copy of a replica takes its tags from the header, whatever the directive says.
        Op::CopyObject => is_of_tags(key) && !tags::is_replaced(head) && !head.is_replica(),
        Op::PutBucketInventoryConfiguration => key == INVENTORY_FIELDS,
        Op::PutObjectTagging => is_of_tags(key),
        Op::PutObjectRetention | Op::PutObjectLegalHold => key.starts_with(LOCK_PREFIX),
        Op::CreateBucket => is_of_resource_tags || key == "s3:locationconstraint",
        Op::TagResource | Op::UntagResource => is_of_resource_tags,
        Op::UploadPart | Op::UploadPartCopy | Op::CompleteMultipartUpload => {
            ACL_KEYS.contains(&key)
                || OBJECT_KEYS.contains(&key)
                || is_of_tags(key)
                || key.starts_with(LOCK_PREFIX)
        }
        _ => false,
    }
}

/// The keys of an object's new tags.
pub(crate) fn of_object_tags(tags: &Tags) -> KeyValues {
    of_tags(tags, OBJECT_TAG, OBJECT_TAG_KEYS)
}

/// The keys of a bucket's new tags.
pub(crate) fn of_bucket_tags(tags: &Tags) -> KeyValues {
    of_tags(tags, "aws:requesttag/", "aws:tagkeys")
}

/// The key of an inventory's optional fields.
pub(crate) fn of_inventory(fields: &[String]) -> KeyValues {
    let mut keys = KeyValues::new();
    for field in fields {
        keys.push(INVENTORY_FIELDS, field);
    }
    keys
}

fn of_tags(tags: &Tags, prefix: &str, list: &str) -> KeyValues {
    let mut keys = KeyValues::new();
    for (key, value) in tags {
        keys.push(&format!("{prefix}{key}"), value);
        keys.push(list, key);
    }
    keys
}

/// The keys of a new retention and legal hold. A begun day counts as a whole one.
pub(crate) fn of_lock(
    retention: Option<Retention>,
    hold: Option<bool>,
    now: UnixMillis,
) -> KeyValues {
    let mut keys = KeyValues::new();
    if let Some(retention) = retention {
        keys.push(LOCK_MODE, lock::mode_name(retention.mode));
        keys.push(LOCK_UNTIL, iso8601_millis(retention.until));
        keys.push(LOCK_DAYS, retention.until.0.saturating_sub(now.0).div_ceil(DAY_MS).to_string());
    }
    if let Some(is_on) = hold {
        keys.push(LOCK_HOLD, lock::hold_name(is_on));
    }
    keys
}
