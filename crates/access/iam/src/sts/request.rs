//! The parameters of a session, and AWS's limits for them.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use tenancy::policy::{KeyValues, Policy, PolicyKind};

use super::StsError;

pub(super) const HOUR_SECONDS: u32 = 3600;
const DURATION_MIN_SECONDS: u32 = 900;
const POLICY_MAX_CHARS: usize = 2048;
const POLICY_ARNS_MAX: usize = 10;
const ARN_MAX_BYTES: usize = 2048;
const TAGS_MAX: usize = 50;

/// The parameters that all sessions have.
#[derive(Clone, Debug, Default)]
pub struct SessionRequest {
    /// `None` asks for the operation's default.
    pub duration_seconds: Option<u32>,
    /// The inline session policy.
    pub policy: Option<String>,
    /// The managed session policies.
    pub policy_arns: Vec<String>,
    /// Set only by the console. A role's login lasts as long as the role allows.
    pub is_login: bool,
}

impl SessionRequest {
    /// Whether it has any session policy.
    pub fn is_narrowed(&self) -> bool {
        self.policy.is_some() || !self.policy_arns.is_empty()
    }

    /// Validates all parameters, and returns the duration in seconds.
    pub(super) fn validate(&self, default_seconds: u32, max_seconds: u32) -> Result<u32, StsError> {
        let seconds = self.duration_seconds.unwrap_or(default_seconds);
        require((DURATION_MIN_SECONDS..=max_seconds).contains(&seconds), || {
            format!("DurationSeconds must be between {DURATION_MIN_SECONDS} and {max_seconds}")
        })?;
        let arns = &self.policy_arns;
        require(
            arns.len() <= POLICY_ARNS_MAX && arns.iter().all(|it| it.len() <= ARN_MAX_BYTES),
            || {
                format!(
                    "PolicyArns takes at most {POLICY_ARNS_MAX} ARNs of {ARN_MAX_BYTES} characters"
                )
            },
        )?;
        if let Some(policy) = &self.policy {
            require(policy.chars().count() <= POLICY_MAX_CHARS, || {
                format!("Policy must have at most {POLICY_MAX_CHARS} characters")
            })?;
            Policy::parse(policy, PolicyKind::Identity)?;
        }
        Ok(seconds)
    }
}

/// The tags of a session.
#[derive(Clone, Debug, Default)]
pub struct SessionTags {
    /// Pairs of key and value.
    pub pairs: Vec<(String, String)>,
    /// The keys of the tags that pass to chained sessions.
    pub transitive_keys: Vec<String>,
}

impl SessionTags {
    pub(super) fn validate(&self) -> Result<(), StsError> {
        require(self.pairs.len().max(self.transitive_keys.len()) <= TAGS_MAX, || {
            format!("A session has at most {TAGS_MAX} tags")
        })?;
        let is_text = |text: &str, chars: RangeInclusive<usize>| {
            chars.contains(&text.chars().count())
                && text.chars().all(|it| it.is_alphanumeric() || " _.:/=+-@".contains(it))
        };
        let mut keys = HashSet::new();
        for (key, value) in &self.pairs {
            let lower = key.to_lowercase();
            require(
                is_text(key, 1..=128) && is_text(value, 0..=256) && !lower.starts_with("aws:"),
                || {
                    "A tag has a key of 1 to 128 and a value of up to 256 letters, digits, spaces and _.:/=+-@, \
                 and its key does not begin with aws:"
                    .to_owned()
                },
            )?;
            require(keys.insert(lower), || {
                format!(
                    "The tag key {key} is repeated, or inherited from the calling session; keys ignore case"
                )
            })?;
        }
        require(self.transitive_keys.iter().all(|key| keys.contains(&key.to_lowercase())), || {
            "Each of TransitiveTagKeys must be the key of a tag in the request".to_owned()
        })
    }

    pub(super) fn condition_keys(&self) -> KeyValues {
        let mut keys = KeyValues::new();
        for (key, value) in &self.pairs {
            keys.push(&format!("aws:RequestTag/{key}"), value);
            keys.push("aws:TagKeys", key);
        }
        self.transitive_keys.iter().for_each(|key| keys.push("sts:TransitiveTagKeys", key));
        keys
    }
}

/// The parameters of a role's session.
#[derive(Clone, Debug, Default)]
pub struct RoleRequest {
    /// The role; AssumeRole without one narrows the caller's own rights.
    pub role_arn: Option<String>,
    /// The last part of the session's ARN.
    pub session_name: Option<String>,
    /// `sts:ExternalId`.
    pub external_id: Option<String>,
    /// `aws:SourceIdentity`, which chained sessions keep.
    pub source_identity: Option<String>,
    /// The session's tags.
    pub tags: SessionTags,
    /// Its duration and policies.
    pub session: SessionRequest,
}

/// Checks a name of ASCII letters, digits, `_+=,.@-` and `more`.
pub(super) fn check_name(
    parameter: &str,
    name: &str,
    max_chars: usize,
    more: &str,
) -> Result<(), StsError> {
    let is_allowed =
        |it: char| it.is_ascii_alphanumeric() || "_+=,.@-".contains(it) || more.contains(it);
    require((2..=max_chars).contains(&name.len()) && name.chars().all(is_allowed), || {
        format!("{parameter} must have 2 to {max_chars} letters, digits and _+=,.@-{more}")
    })
}

pub(super) fn require(holds: bool, message: impl FnOnce() -> String) -> Result<(), StsError> {
    if holds { Ok(()) } else { Err(StsError::Validation(message())) }
}
