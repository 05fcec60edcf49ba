//! The circumstances of a request, on which a decision may depend.

use std::borrow::Cow;
use std::collections::HashSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{AccountId, UnixMillis};

const REQUEST_OBJECT_TAG: &str = "s3:requestobjecttag/";
pub(super) const VERSION_ID: &str = "s3:versionid";

/// What the gate knows about a request besides its caller, action and resource. The default is a call from within the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestContext {
    /// The client's address, behind any trusted proxies (`aws:SourceIp`).
    pub source: Option<IpAddr>,
    /// Whether the client used TLS (`aws:SecureTransport`).
    pub is_secure: bool,
    /// The client's version of TLS (`s3:TlsVersion`); unknown behind a proxy.
    pub tls_version: Option<TlsVersion>,
    /// When the request arrived (`aws:CurrentTime`).
    pub time: UnixMillis,
    /// The caller's own condition (`x-amz-expected-bucket-owner`): the gate denies access to a resource of any other account.
    pub expected_owner: Option<AccountId>,
    /// The request's id, for the audit log. Replies spell it as 16 hexadecimal capitals.
    pub request_id: Option<u64>,
}

/// A version of TLS that the server accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TlsVersion {
    /// TLS 1.2.
    Tls12,
    /// TLS 1.3.
    Tls13,
}

impl TlsVersion {
    /// `1.2` or `1.3`.
    pub fn number(self) -> &'static str {
        match self {
            Self::Tls12 => "1.2",
            Self::Tls13 => "1.3",
        }
    }
}

impl RequestContext {
    /// For a request that arrived at `time` from an unknown address, without TLS.
    pub fn at(time: UnixMillis) -> Self {
        Self { time, ..Self::default() }
    }

    /// The same context with another expected owner.
    #[must_use]
    pub fn expecting(self, expected_owner: Option<AccountId>) -> Self {
        Self { expected_owner, ..self }
    }
}

/// A condition key as a policy spells it. Names compare without regard to case; the key of a tag keeps its case.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConditionKey {
    spelled: String,
    lower: String,
}

impl ConditionKey {
    /// From a policy's text.
    pub fn new(spelled: &str) -> Self {
        Self { spelled: spelled.to_owned(), lower: spelled.to_ascii_lowercase() }
    }

    /// The whole key as the policy spells it.
    pub fn spelled(&self) -> &str {
        &self.spelled
    }

    /// The whole key in lower case, such as `s3:x-amz-acl`.
    pub fn lower(&self) -> &str {
        &self.lower
    }

    /// The rest after a lower-case `prefix` such as `s3:requestobjecttag/`, as the policy spells it.
    pub fn after(&self, prefix: &str) -> Option<&str> {
        self.spelled.get(prefix.len()..).filter(|_| self.lower.starts_with(prefix))
    }
}

/// The condition keys that a face reads from its request. A decision asks only for those that a policy names.
pub trait ConditionKeys: Sync {
    /// The values of `key`; none when the request does not have it.
    fn values(&self, key: &ConditionKey) -> Vec<Cow<'_, str>>;

    /// Values that replace those of any key, even a global one. No real request has them.
    fn assumed(&self, _key: &ConditionKey) -> Option<Vec<Cow<'_, str>>> {
        None
    }

    /// Whether only the stored object gives `key` its value, like the version that a snapshot sees. A decision treats
    /// such a key as it treats the object's tags.
    fn is_open(&self, _key: &ConditionKey) -> bool {
        false
    }
}

/// Condition keys of which some are [open](ConditionKeys::is_open).
pub struct OpenKeys<'a> {
    known: &'a dyn ConditionKeys,
    /// The start of the open keys' names, in lower case.
    prefix: &'static str,
}

impl<'a> OpenKeys<'a> {
    /// For a read of versions that the caller has not named.
    pub fn version(known: &'a dyn ConditionKeys) -> Self {
        Self { known, prefix: VERSION_ID }
    }

    /// For writes that take their tags from stored objects.
    pub(crate) fn request_tags(known: &'a dyn ConditionKeys) -> Self {
        Self { known, prefix: "s3:requestobjecttag" }
    }
}

impl ConditionKeys for OpenKeys<'_> {
    fn values(&self, key: &ConditionKey) -> Vec<Cow<'_, str>> {
        self.known.values(key)
    }

    fn is_open(&self, key: &ConditionKey) -> bool {
        key.lower.starts_with(self.prefix)
    }
}

/// The keys of an explained or simulated request.
pub(crate) struct AssumedKeys<'a>(pub(crate) &'a dyn ConditionKeys);

impl ConditionKeys for AssumedKeys<'_> {
    fn values(&self, key: &ConditionKey) -> Vec<Cow<'_, str>> {
        self.0.values(key)
    }

    fn assumed(&self, key: &ConditionKey) -> Option<Vec<Cow<'_, str>>> {
        Some(self.values(key)).filter(|values| !values.is_empty())
    }
}

/// Condition keys as pairs of name and value. A name repeats for each of its values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyValues(Vec<(ConditionKey, String)>);

impl KeyValues {
    /// No keys.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Adds one value of a key.
    pub fn push(&mut self, key: &str, value: impl Into<String>) {
        self.0.push((ConditionKey::new(key), value.into()));
    }

    /// These keys and those of `other`.
    #[must_use]
    pub fn with(mut self, other: &Self) -> Self {
        self.0.extend_from_slice(&other.0);
        self
    }

    /// Each name, as it was spelled, with one of its values.
    pub(crate) fn to_pairs(&self) -> Vec<(String, String)> {
        self.0.iter().map(|(key, value)| (key.spelled.clone(), value.clone())).collect()
    }

    /// Copies the values of the `wanted` keys from `source`.
    pub(crate) fn copy<'a>(
        source: &dyn ConditionKeys,
        wanted: impl Iterator<Item = &'a ConditionKey>,
    ) -> Self {
        let (mut copied, mut seen) = (Self::new(), HashSet::new());
        for key in wanted.filter(|key| seen.insert((key.lower(), key.after(REQUEST_OBJECT_TAG)))) {
            let values = source.values(key).into_iter();
            copied.0.extend(values.map(|value| (key.clone(), value.into_owned())));
        }
        copied
    }
}

impl ConditionKeys for KeyValues {
    fn values(&self, key: &ConditionKey) -> Vec<Cow<'_, str>> {
        // S3 tells the tags of objects apart by case; every other key ignores it.
        let tag = key.after(REQUEST_OBJECT_TAG);
        let is_same = |known: &ConditionKey| {
            known.lower == key.lower && known.after(REQUEST_OBJECT_TAG) == tag
        };
        let found = self.0.iter().filter(|(known, _)| is_same(known));
        found.map(|(_, value)| Cow::Borrowed(value.as_str())).collect()
    }
}
