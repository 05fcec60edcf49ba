//! The source of each condition key, and the values of the global keys.

use std::borrow::Cow;

use types::UnixMillis;

use super::context::VERSION_ID;
use super::effort::Effort;
use super::{AccessRequest, ConditionKey, ObjectFacts, ObjectState, SubjectKind, supplied};

/// The [`Effort`] of finding one value.
const VALUE_STEPS: usize = 128;
const PRINCIPAL_TAG: &str = "aws:principaltag/";
const EXISTING_OBJECT_TAG: &str = "s3:existingobjecttag/";
/// Prefixes of keys that describe the caller. Only its session can supply them.
const CLAIMS: [&str; 4] =
    ["aws:principal", "aws:sourceidentity", "aws:federatedprovider", "aws:multifactorauth"];

/// The knowledge that a key needs. Each level includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KnowledgeLevel {
    /// The subject, the connection and the owner.
    #[default]
    Caller,
    /// The keys of the face.
    Request,
    /// The stored object.
    Object,
}

type GlobalValue = for<'a> fn(&AccessRequest<'a>) -> Option<Cow<'a, str>>;

#[derive(Clone, Copy, Debug)]
enum KeySource {
    Global(GlobalValue),
    PrincipalTag,
    Claim,
    ObjectTag,
    Face,
}

/// A condition key whose source was chosen when the policy was parsed.
#[derive(Clone, Debug)]
pub(super) struct PolicyKey {
    pub(super) name: ConditionKey,
    source: KeySource,
}

impl PolicyKey {
    pub(super) fn new(spelled: &str) -> Self {
        let name = ConditionKey::new(spelled);
        let lower = name.lower();
        let source = match global(lower) {
            Some(value) => KeySource::Global(value),
            None if lower.starts_with(PRINCIPAL_TAG) => KeySource::PrincipalTag,
            None if lower.starts_with(EXISTING_OBJECT_TAG) => KeySource::ObjectTag,
            None if CLAIMS.iter().any(|prefix| lower.starts_with(prefix)) => KeySource::Claim,
            None => KeySource::Face,
        };
        Self { name, source }
    }

    pub(super) fn needs(&self) -> KnowledgeLevel {
        match self.source {
            KeySource::Face => KnowledgeLevel::Request,
            KeySource::ObjectTag => KnowledgeLevel::Object,
            _ => KnowledgeLevel::Caller,
        }
    }

    /// The key's values in this request; none when it is absent.
    pub(super) fn values<'a>(
        &self,
        request: &AccessRequest<'a>,
        effort: &Effort,
    ) -> Vec<Cow<'a, str>> {
        if effort.is_exhausted() {
            return Vec::new();
        }
        let values = request.keys.assumed(&self.name).unwrap_or_else(|| self.look_up(request));
        effort.spend(values.iter().fold(VALUE_STEPS, |sum, value| sum + VALUE_STEPS + value.len()));
        values
    }

    /// A value with the same meaning. A request may spell a version's id as 32 digits or as a UUID, and must not escape
    /// a Deny by that choice.
    pub(super) fn other_spelling(&self, value: &str) -> Option<String> {
        if self.name.lower() != VERSION_ID || !value.is_ascii() {
            return None;
        }
        match value.len() {
            32 => Some([0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &value[group]).join("-")),
            36 => Some(value.replace('-', "")),
            _ => None,
        }
    }

    /// Whether any request to this server can have the key.
    pub(super) fn is_supplied(&self) -> bool {
        !matches!(self.source, KeySource::Claim | KeySource::Face)
            || supplied::contains(self.name.lower())
    }

    fn look_up<'a>(&self, request: &AccessRequest<'a>) -> Vec<Cow<'a, str>> {
        let subject = request.subject;
        let claims = || named(&subject.claims, |key| key.eq_ignore_ascii_case(self.name.lower()));
        match (self.source, request.object) {
            (KeySource::Global(value), _) => Vec::from_iter(value(request)),
            (KeySource::PrincipalTag, _) => {
                let wanted = self.name.after(PRINCIPAL_TAG).unwrap_or_default();
                named(&subject.tags, |key| same_ignoring_case(key, wanted))
            }
            (KeySource::Claim, _) => claims(),
            (KeySource::ObjectTag, ObjectState::Read(object)) => {
                named(object.tags, |key| Some(key) == self.name.after(EXISTING_OBJECT_TAG))
            }
            (KeySource::ObjectTag, _) => Vec::new(),
            (KeySource::Face, ObjectState::Read(ObjectFacts { version: Some(version), .. }))
                if self.name.lower() == VERSION_ID =>
            {
                vec![version.into()]
            }
            (KeySource::Face, _) => {
                let values = request.keys.values(&self.name);
                if values.is_empty() { claims() } else { values }
            }
        }
    }
}

pub(super) fn same_ignoring_case(a: &str, b: &str) -> bool {
    a.chars().flat_map(char::to_lowercase).eq(b.chars().flat_map(char::to_lowercase))
}

fn named(pairs: &[(String, String)], is_wanted: impl Fn(&str) -> bool) -> Vec<Cow<'_, str>> {
    pairs.iter().filter(|(key, _)| is_wanted(key)).map(|(_, value)| value.as_str().into()).collect()
}

fn global(lower: &str) -> Option<GlobalValue> {
    Some(match lower {
        "aws:sourceip" => |it| Some(it.context.source?.to_canonical().to_string().into()),
        "aws:securetransport" => |it| Some(boolean(it.context.is_secure)),
        "aws:requestedregion" => |it| Some(it.region.into()),
        "aws:currenttime" => |it| date(it.context.time.seconds() * 1000),
        "aws:epochtime" => |it| Some(it.context.time.seconds().to_string().into()),
        "aws:tokenissuetime" => |it| date(it.subject.token_issued_at?.0),
        "aws:multifactorauthpresent" => |it| it.subject.token_issued_at.map(|_| boolean(false)),
        "aws:resourceaccount" | "s3:resourceaccount" => |it| Some(it.owner.to_string().into()),
        "aws:userid" => |it| Some(it.subject.user_id().into()),
        "aws:username" => |it| match &it.subject.kind {
            SubjectKind::User(user) => Some(user.name.as_str().into()),
            _ => None,
        },
        "aws:principalarn" => |it| match &it.subject.kind {
            SubjectKind::User(entity) | SubjectKind::RoleSession { role: entity, .. } => {
                Some(entity.arn.as_str().into())
            }
            _ => it.subject.account.map(|_| it.subject.to_string().into()),
        },
        "aws:principalaccount" => |it| match it.subject.kind {
            SubjectKind::Anonymous => Some("anonymous".into()),
            _ => Some(it.subject.account?.to_string().into()),
        },
        "aws:principaltype" => |it| principal_type(&it.subject.kind).map(Cow::from),
        "aws:principalisawsservice" => |it| match it.subject.kind {
            SubjectKind::Service(_) => Some(boolean(true)),
            _ => it.subject.account.map(|_| boolean(false)),
        },
        "aws:principalservicename" | "aws:principalservicenameslist" => {
            |it| match it.subject.kind {
                SubjectKind::Service(name) => Some(name.into()),
                _ => None,
            }
        }
        "aws:viaawsservice" => |it| it.subject.account.map(|_| boolean(false)),
        _ => return None,
    })
}

fn principal_type(kind: &SubjectKind) -> Option<&'static str> {
    match kind {
        SubjectKind::Anonymous => Some("Anonymous"),
        SubjectKind::Root => Some("Account"),
        SubjectKind::User(_) => Some("User"),
        SubjectKind::RoleSession { .. } => Some("AssumedRole"),
        SubjectKind::Federated { .. } => Some("FederatedUser"),
        SubjectKind::Service(_) | SubjectKind::WebIdentity(_) => None,
    }
}

fn boolean(value: bool) -> Cow<'static, str> {
    Cow::Borrowed(if value { "true" } else { "false" })
}

fn date(unix_millis: u64) -> Option<Cow<'static, str>> {
    UnixMillis(unix_millis).to_rfc3339().map(Cow::Owned)
}
