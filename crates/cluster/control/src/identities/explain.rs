//! Decides a request that an operator describes, and says which statement decided.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::identity::{self, Entity, Group, PolicySet, Role, User};
use tenancy::policy::{Decision, KeyValues};
use tenancy::{ExplainedCaller, Refusal, RequestContext, action};
use types::{AccountId, UnixMillis};

use super::{IdentityError, IdentityResult, TenantScope, actions, warnings};

/// Beginnings of the condition keys that come from the caller, the resource or the stored object.
const DERIVED_KEYS: [&str; 9] = [
    "aws:principal",
    "aws:username",
    "aws:userid",
    "aws:tokenissuetime",
    "aws:resourceaccount",
    "s3:resourceaccount",
    "s3:existingobjecttag/",
    "aws:federatedprovider",
    "aws:sourceidentity",
];

tenant_operations! {
    /// Says whether a request would be allowed, and which statement decides. It changes nothing.
    ExplainRequest("explain") -> ExplainedRequest {
        /// The name of a user or role, `user/NAME`, `role/NAME`, `root`, `anonymous`, or the ARN of a user, role or root.
        caller: String,
        /// The action, such as `s3:GetObject`.
        action: String,
        /// An ARN, `s3://BUCKET/KEY` or `BUCKET/KEY`; for an action of DynamoDB, also the name of a table.
        resource: String,
        /// The values of the request's condition keys, such as `aws:SourceIp`.
        #[serde(default)]
        context: BTreeMap<String, Vec<String>>,
    }
}

/// The decision on a described request.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ExplainedRequest {
    /// The answer.
    pub decision: ExplainedDecision,
    /// The statement or rule that decided.
    pub reason: String,
    /// The caller's ARN, or `anonymous`.
    pub caller: String,
    /// The action.
    pub action: String,
    /// The resource's ARN.
    pub resource: String,
    /// Unknown actions and condition keys in the request and in its policies, and ignored arguments.
    pub warnings: Vec<String>,
}

/// The answer to a described request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ExplainedDecision {
    /// The request is allowed.
    Allow,
    /// The request is denied.
    Deny,
    /// The tags or the ACL of the stored object decide.
    DependsOnObject,
}

impl ExplainRequest {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<ExplainedRequest> {
        let action = action_name(self.action.trim())?;
        let mut warnings: Vec<_> = actions::warning(&action).into_iter().collect();
        let FoundCaller { caller, arn, scope, policies } =
            Box::pin(find_caller(scope, self.caller.trim())).await?;
        let gate = &scope.control.gate;
        let resource = resource_arn(&self.resource, &action, gate.region(), scope.account)?;
        warnings.extend(mismatch(&action, &resource));
        let now = scope.control.runtime.clock.now();
        let (context, keys) = circumstances(&self.context, now, &mut warnings)?;
        for (holder, set) in &policies {
            for (name, text) in scope.documents(holder, set).await? {
                let found = warnings::of_policy(&text, gate.region());
                warnings.extend(found.iter().map(|it| format!("{name}: {it}")));
            }
        }
        let explained =
            Box::pin(gate.explain(&caller, (&action, &resource), &context, &keys)).await;
        let (decision, reason) = match explained {
            Ok(it) => {
                let keys = it.unsupplied_keys.iter();
                warnings
                    .extend(keys.map(|(name, key)| format!("{name}: {}", warnings::of_key(key))));
                warnings.extend(
                    it.unversioned_denial
                        .map(|by| format!("{by} denies it for an unversioned object")),
                );
                (it.decision, it.reason)
            }
            Err(Refusal::AccessDenied) => {
                (Decision::Deny, "the resource has no owner that could allow it".to_owned())
            }
            Err(Refusal::NoSuchBucket) => {
                return Err(IdentityError::Unknown(format!(
                    "the bucket of {resource} does not exist: create it first, because its owner and its policy take part in the decision"
                )));
            }
            Err(Refusal::NotPrimary(refusal)) => (Decision::Deny, refusal.to_string()),
            Err(Refusal::Kv(error)) => return Err(error.into()),
        };
        let decision = match decision {
            Decision::Allow => ExplainedDecision::Allow,
            Decision::Deny => ExplainedDecision::Deny,
            Decision::NeedsObject => ExplainedDecision::DependsOnObject,
        };
        Ok(ExplainedRequest { decision, reason, caller: arn, action, resource, warnings })
    }
}

/// The caller of a described request, in its own tenant.
struct FoundCaller<'a> {
    caller: ExplainedCaller,
    arn: String,
    scope: TenantScope<'a>,
    /// The policies of the user, its groups or the role, after the name of their holder.
    policies: Vec<(String, PolicySet)>,
}

async fn find_caller<'a>(
    mut scope: TenantScope<'a>,
    text: &str,
) -> IdentityResult<FoundCaller<'a>> {
    let mut path = text;
    if let ["arn", _, "iam" | "sts", "", account, rest] =
        text.splitn(6, ':').collect::<Vec<_>>()[..]
    {
        (scope, path) = (TenantScope::open(scope.control, Some(account)).await?, rest);
    }
    let (kv, account) = (&*scope.control.kv, scope.account);
    let found =
        |caller, arn, policies| Ok(FoundCaller { caller, arn, scope: scope.clone(), policies });
    let lower = path.to_ascii_lowercase();
    let (kind, name) = match lower.split('/').collect::<Vec<_>>()[..] {
        ["anonymous"] => return found(ExplainedCaller::Anonymous, lower.clone(), Vec::new()),
        ["root"] => {
            let arn = format!("arn:aws:iam::{account}:root");
            return found(ExplainedCaller::Root(account), arn, Vec::new());
        }
        ["assumed-role", name, _] => ("role", name),
        [kind, .., name] => (kind, name),
        _ => ("", lower.as_str()),
    };
    if matches!(kind, "" | "user")
        && let Some(user) = identity::find_named::<User>(kv, account, name).await?
    {
        let mut own = user.policies.clone();
        own.attached.extend(user.boundary.clone());
        let mut policies = vec![(format!("user {}", user.head.name), own)];
        for id in &user.groups {
            let group = identity::find::<Group>(kv, account, id).await?;
            policies.extend(group.map(|it| (format!("group {}", it.head.name), it.policies)));
        }
        let caller = ExplainedCaller::User(account, user.head.id.clone());
        return found(caller, user.arn(account), policies);
    }
    if matches!(kind, "" | "role")
        && let Some(role) = identity::find_named::<Role>(kv, account, name).await?
    {
        let mut own = role.policies.clone();
        own.attached.extend(role.boundary.clone());
        let caller = ExplainedCaller::Role(account, role.head.id.clone());
        return found(caller, role.arn(account), vec![(format!("role {}", role.head.name), own)]);
    }
    Err(IdentityError::Unknown(format!(
        "tenant {account} has no user or role {text:?}: give --tenant, a name from `undercroft user list` or `undercroft role list`, \
         root, or anonymous"
    )))
}

/// The action as the catalogue spells it; any other `service:Action` as it is.
///
/// # Errors
/// The text names no single action.
pub(crate) fn action_name(text: &str) -> IdentityResult<String> {
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    match (action::find(text), text.split_once(':')) {
        (Some(known), _) => Ok(known.name.to_owned()),
        (None, Some((service, name))) if is_word(service) && is_word(name) && text.len() <= 128 => {
            Ok(text.to_owned())
        }
        _ => Err(IdentityError::Invalid(format!(
            "{text:?} is no action: give one action with its service and without wildcards, such as {}",
            actions::nearest(text).unwrap_or("s3:GetObject")
        ))),
    }
}

/// The spelling of an action. Refuses one that no request to this server needs, such as the name of an operation.
///
/// # Errors
/// The message names the nearest action.
pub fn known_action_name(text: &str) -> IdentityResult<String> {
    action::find(text).map(|known| known.name.to_owned()).ok_or_else(|| {
        let nearest = actions::nearest(text).unwrap_or("s3:GetObject");
        IdentityError::Invalid(format!(
            "no request needs {text:?}: give an action such as {nearest}"
        ))
    })
}

/// The ARN of a resource as people type it, such as `s3://BUCKET/KEY` or a table's name.
///
/// # Errors
/// The text names no resource of the action's service.
pub fn resource_arn(
    text: &str,
    action: &str,
    region: &str,
    account: AccountId,
) -> IdentityResult<String> {
    let service = action.split(':').next().unwrap_or_default().to_ascii_lowercase();
    let after = |prefix: &str| {
        let (start, rest) = text.split_at_checked(prefix.len())?;
        start.eq_ignore_ascii_case(prefix).then_some(rest)
    };
    let object = |path: &str| {
        // A slash right behind the bucket names no object.
        let bucket = path.strip_suffix('/').filter(|bucket| !bucket.contains('/'));
        format!("arn:aws:s3:::{}", bucket.unwrap_or(path))
    };
    let is_arn = after("arn:").is_some();
    match (after("s3://"), service.as_str()) {
        _ if text == "*" || (text.starts_with("arn:aws:") && text.split(':').count() >= 6) => {
            Ok(text.to_owned())
        }
        (Some(path), _) if !path.is_empty() => Ok(object(path)),
        (None, "s3") if !is_arn && !text.is_empty() => Ok(object(text)),
        (None, "dynamodb") if !is_arn && !text.is_empty() => {
            let table = after("table/").unwrap_or(text);
            Ok(format!("arn:aws:dynamodb:{region}:{account}:table/{table}"))
        }
        (None, "iam" | "sts") if !is_arn && text.contains('/') => {
            Ok(format!("arn:aws:iam::{account}:{text}"))
        }
        _ => Err(IdentityError::Invalid(format!(
            "{text:?} is no resource of {action}: give an ARN such as arn:aws:s3:::BUCKET/KEY, or s3://BUCKET/KEY, a table's name, \
             user/NAME, role/NAME, or *"
        ))),
    }
}

/// Warns when an action on objects targets a bucket, or an action on buckets an object. No real request does that.
pub fn mismatch(action: &str, resource: &str) -> Option<String> {
    let path = resource.strip_prefix("arn:aws:s3:::").filter(|path| *path != "*")?;
    let is_on_bucket = action.contains("Bucket");
    let is_on_object = !is_on_bucket && action.contains("Object");
    action::find(action)?;
    match path.split_once('/') {
        Some((bucket, _)) if is_on_bucket => Some(format!(
            "{action} acts on a bucket: name only {bucket}, and give the prefix of a listing as the condition key s3:prefix"
        )),
        None if is_on_object => {
            Some(format!("{action} acts on an object: name one, as in {path}/KEY"))
        }
        _ => None,
    }
}

/// Divides the given condition keys into those of the context and those that a face would supply.
fn circumstances(
    given: &BTreeMap<String, Vec<String>>,
    now: UnixMillis,
    warnings: &mut Vec<String>,
) -> IdentityResult<(RequestContext, KeyValues)> {
    let (mut context, mut keys) = (RequestContext::at(now), KeyValues::new());
    for (key, values) in given {
        let wrong = |form: &str| IdentityError::Invalid(format!("{key} takes {form}"));
        let single = match &values[..] {
            [value] => value.trim().to_ascii_lowercase(),
            _ => String::new(),
        };
        match key.to_ascii_lowercase().as_str() {
            "aws:sourceip" => {
                let address: std::net::IpAddr =
                    single.parse().map_err(|_| wrong("one address, such as 10.0.0.7"))?;
                context.source = Some(address.to_canonical());
            }
            "aws:securetransport" => {
                context.is_secure = single.parse().map_err(|_| wrong("true or false"))?;
            }
            "aws:epochtime" => {
                let ms = single.parse::<u32>().map(|seconds| u64::from(seconds) * 1000);
                context.time = UnixMillis(ms.map_err(|_| wrong("the seconds since 1970"))?);
            }
            "aws:currenttime" => {
                return Err(wrong("no value here: give aws:EpochTime, which sets it"));
            }
            lower if DERIVED_KEYS.iter().any(|start| lower.starts_with(start)) => {
                warnings.push(format!(
                    "{key} was ignored: it comes from the caller, the resource or the stored object"
                ))
            }
            lower if !lower.contains(':') => {
                return Err(wrong("its service in front, as in aws:SourceIp or s3:prefix"));
            }
            _ => values.iter().for_each(|value| keys.push(key, value.clone())),
        }
    }
    Ok((context, keys))
}

#[cfg(test)]
mod tests {
    use tenancy::policy::{ConditionKey, ConditionKeys as _};

    use super::*;

    #[test]
    fn every_spelling_of_a_resource_gives_its_arn() {
        let account = AccountId::new(7).expect("an account");
        let arn = |text, action| resource_arn(text, action, "eu-1", account).ok();
        for text in ["arn:aws:s3:::b/k/", "s3://b/k/", "S3://b/k/", "b/k/"] {
            assert_eq!(arn(text, "s3:GetObject").as_deref(), Some("arn:aws:s3:::b/k/"), "{text}");
        }
        for text in ["s3://b", "s3://b/", "b/", "b"] {
            assert_eq!(arn(text, "s3:ListBucket").as_deref(), Some("arn:aws:s3:::b"), "{text}");
        }
        let table = "arn:aws:dynamodb:eu-1:000000000007:table/t";
        for text in [table, "t", "table/t"] {
            assert_eq!(arn(text, "dynamodb:GetItem").as_deref(), Some(table), "{text}");
        }
        let role = arn("role/r", "sts:AssumeRole");
        assert_eq!(role.as_deref(), Some("arn:aws:iam::000000000007:role/r"));
        for text in ["", "s3://", "arn:aws:s3:b", "ARN:AWS:S3:::b"] {
            assert_eq!(arn(text, "s3:GetObject"), None, "{text}");
        }
    }

    #[test]
    fn an_action_on_the_wrong_kind_of_resource_is_noticed() {
        let is_wrong = |action, path| mismatch(action, &format!("arn:aws:s3:::{path}")).is_some();
        assert!(is_wrong("s3:PutObject", "b") && is_wrong("s3:ListBucket", "b/k"));
        assert!(!is_wrong("s3:PutObject", "b/k") && !is_wrong("s3:ListAllMyBuckets", "*"));
        assert!(!is_wrong("s3:GetBucketObjectLockConfiguration", "b"));
    }

    #[test]
    fn an_action_is_one_name_in_any_case() {
        assert_eq!(action_name("S3:getobject").expect("known"), "s3:GetObject");
        assert_eq!(action_name("kms:Decrypt").expect("well formed"), "kms:Decrypt");
        for wrong in ["", "s3:", "s3:Get*", "s3:a:b"] {
            assert!(action_name(wrong).is_err(), "{wrong}");
        }
        let message = action_name("PutObject").expect_err("no service").to_string();
        assert!(message.ends_with("s3:PutObject"), "{message}");
    }

    #[test]
    fn address_transport_and_time_go_into_the_context() {
        let mut warnings = Vec::new();
        let mut divide = |pairs: &[(&str, &str)]| {
            let given =
                pairs.iter().map(|&(key, value)| (key.into(), vec![value.into()])).collect();
            circumstances(&given, UnixMillis(1), &mut warnings)
        };
        let (context, keys) = divide(&[
            ("AWS:SourceIP", "::ffff:10.0.0.7"),
            ("aws:SecureTransport", "True"),
            ("aws:EpochTime", "5"),
            ("s3:prefix", "Logs/"),
            ("aws:username", "bob"),
        ])
        .expect("valid");
        assert_eq!(context.source, Some([10, 0, 0, 7].into()));
        assert_eq!((context.is_secure, context.time), (true, UnixMillis(5000)));
        assert_eq!(keys.values(&ConditionKey::new("s3:prefix")), ["Logs/"]);
        for wrong in [("aws:SourceIp", "10.0.0.0/8"), ("aws:SecureTransport", "1"), ("prefix", "")]
        {
            assert!(divide(&[wrong]).is_err(), "{wrong:?}");
        }
        assert!(matches!(&warnings[..], [only] if only.starts_with("aws:username")));
    }
}
