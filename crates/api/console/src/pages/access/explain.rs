//! "Why was this denied?": decides a described request, and shows the statement that decided if the visitor may read its policy.

use control::identities::explain::{known_action_name, mismatch, resource_arn};
use http::Method;
use iam::{EntityKind, EntityRef, ExplainedSender};
use serde_json::{Value, json};
use tenancy::policy::{Decision, KeyValues};
use tenancy::{DecisionCause, action};

use super::{documents, holders, listing};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const RESOURCE_MAX_BYTES: usize = 2048;
const S3_ARN: &str = "arn:aws:s3:::";

pub(super) async fn show(visit: &Visit) -> Outcome {
    let is_asked = ["action", "resource"].iter().all(|name| visit.query.optional(name).is_some());
    let (mut answer, mut mistake) = (None, None);
    if is_asked {
        match Box::pin(decide(visit)).await {
            Ok(found) => answer = Some(found),
            Err(problem) if problem.field.is_some() => mistake = Some(problem),
            Err(problem) => return Err(problem),
        }
    }
    let mut senders = listing::names(visit, EntityKind::User).await?.unwrap_or_default();
    senders.push("anonymous".to_owned());
    let text = |name| visit.query.text(name);
    let data = json!({
        "asked": { "who": text("who"), "action": text("action"), "resource": text("resource") },
        "senders": senders,
        "known_actions": Vec::from_iter(action::all().map(|known| known.name)),
        "answer": answer,
        "mistake": mistake,
    });
    Reply::page("access/explain.html", data)
}

fn sender<'a>(visit: &Visit, who: &'a str) -> Result<ExplainedSender<'a>, Problem> {
    Ok(match who.split_once('/') {
        Some(("role", name)) => ExplainedSender::Entity(EntityKind::Role.named(name)),
        Some(("user", name)) => ExplainedSender::Entity(EntityKind::User.named(name)),
        _ if who.is_empty() || who == visit.login()?.who.name => ExplainedSender::Actor,
        _ if who == "anonymous" => ExplainedSender::Anonymous,
        _ => ExplainedSender::Entity(EntityKind::User.named(who)),
    })
}

/// A listing acts on the bucket, and has its folder in the condition key `s3:prefix`.
fn split_listing(action: &str, mut arn: String) -> (String, KeyValues) {
    let mut keys = KeyValues::new();
    if matches!(action, "s3:ListBucket" | "s3:ListBucketVersions")
        && let Some(slash) = arn.find('/')
    {
        keys.push("s3:prefix", &arn[slash + 1..]);
        arn.truncate(slash);
    }
    (arn, keys)
}

async fn decide(visit: &Visit) -> Result<Value, Problem> {
    let ((iam, actor), query) = (visit.iam()?, &visit.query);
    let action = known_action_name(query.required("action")?);
    let action = action.map_err(|error| Problem::invalid(error).at("action"))?;
    let (typed, region) = (query.required("resource")?, visit.config.control.gate.region());
    if typed.len() > RESOURCE_MAX_BYTES {
        return Err(Problem::invalid("No resource has so long a name.").at("resource"));
    }
    let arn = resource_arn(typed, &action, region, actor.account());
    let arn = arn.map_err(|error| Problem::invalid(error).at("resource"))?;
    let (arn, keys) = split_listing(&action, arn);
    let sender = sender(visit, query.text("who").trim())?;
    let explained = iam.explain(&actor, sender, (&action, &arn), &keys).await;
    let explained = explained.map_err(|error| match Problem::from(error) {
        problem if problem.is_denied() => {
            let message =
                "To ask about another user or a role, you need iam:SimulatePrincipalPolicy on it.";
            Problem::invalid(message).at("who")
        }
        problem => problem.at("who"),
    })?;
    let foreign = "This tenant has no such resource. For another tenant's, ask its owner: both sides must allow the request.";
    let explained = explained.ok_or_else(|| Problem::invalid(foreign).at("resource"))?;
    let mut warnings = Vec::from_iter(mismatch(&action, &arn));
    if explained.unversioned_denial.is_some() {
        warnings.push("A statement denies this if the object has no version id.".to_owned());
    }
    let (name, page) = match sender {
        ExplainedSender::Actor => (visit.login()?.who.name.clone(), None),
        ExplainedSender::Anonymous => ("A request without a key".to_owned(), None),
        ExplainedSender::Entity(entity) => (entity.name.to_owned(), page_of(entity)),
    };
    Ok(json!({
        "decision": match explained.decision {
            Decision::Allow => "allow",
            Decision::Deny => "deny",
            Decision::NeedsObject => "depends",
        },
        "sender": name,
        "sender_page": page.as_ref().map(Link::as_str),
        "action": action,
        "arn": arn,
        "cause": describe(visit, explained.cause, &action, &arn).await?,
        "warnings": warnings,
    }))
}

/// Roles have no page.
fn page_of(holder: EntityRef<'_>) -> Option<Link> {
    (holder.kind != EntityKind::Role).then(|| holders::link(holder))
}

async fn describe(
    visit: &Visit,
    cause: DecisionCause,
    action: &str,
    arn: &str,
) -> Result<Value, Problem> {
    Ok(match cause {
        DecisionCause::Root => json!({ "kind": "root" }),
        DecisionCause::Acl => json!({ "kind": "acl" }),
        DecisionCause::Rule(rule) => json!({ "kind": "rule", "rule": rule }),
        DecisionCause::NoAllow(layer) => {
            let (action, arn) = (json!(action), json!(arn));
            let allow = format!(r#"{{"Effect":"Allow","Action":{action},"Resource":{arn}}}"#);
            json!({ "kind": "missing", "layer": layer, "statement": documents::indented(&allow) })
        }
        DecisionCause::Statement(policy, index) => {
            let source = PolicySource::parse(&policy, arn);
            let text = source.read(visit).await.unless_denied()?.flatten();
            let shown = text.and_then(|text| documents::statement(&text, index)).map(|statement| {
                let (name, page) = source.title();
                let page = page.as_ref().map(Link::as_str);
                json!({ "name": name, "page": page, "number": index + 1, "statement": statement })
            });
            json!({ "kind": "statement", "source": source.kind(), "policy": shown })
        }
    })
}

/// The place of a policy that the gate has named.
#[derive(Debug, PartialEq, Eq)]
enum PolicySource<'a> {
    Managed(&'a str),
    Inline(EntityRef<'a>, &'a str),
    Bucket(&'a str),
    /// The ARN of the table.
    Table(&'a str),
    /// A policy that the console cannot read, such as the operator's limit. Its name is no user's text.
    Other(&'a str),
}

impl<'a> PolicySource<'a> {
    fn parse(policy: &'a str, resource: &'a str) -> Self {
        let kinds = [EntityKind::User, EntityKind::Group, EntityKind::Role];
        match Vec::from_iter(policy.split(' '))[..] {
            [arn] => Self::Managed(arn),
            ["inline", "policy", name, "of", word, holder] => {
                let kind = kinds.into_iter().find(|kind| kind.word() == word);
                Self::Inline(kind.unwrap_or(EntityKind::User).named(holder), name)
            }
            ["the", "bucket", "policy"] => {
                let path = resource.strip_prefix(S3_ARN).unwrap_or(resource);
                Self::Bucket(path.split('/').next().unwrap_or(path))
            }
            ["the", "table's", "policy"] => {
                let end = resource.match_indices('/').nth(1).map_or(resource.len(), |(at, _)| at);
                Self::Table(&resource[..end])
            }
            _ => Self::Other(policy),
        }
    }

    /// The words for a visitor who may not read the policy. AWS's denials tell as much.
    fn kind(&self) -> &str {
        match self {
            Self::Managed(_) | Self::Inline(..) => "one of the sender's policies",
            Self::Bucket(_) => "the bucket's policy",
            Self::Table(_) => "the table's policy",
            Self::Other(name) => name,
        }
    }

    fn title(&self) -> (String, Option<Link>) {
        match *self {
            Self::Managed(arn) => (
                format!("the policy {}", arn.rsplit('/').next().unwrap_or(arn)),
                Some(Link::to(["access", "policy"]).with("arn", arn)),
            ),
            Self::Inline(holder, name) => {
                (format!("the policy {name} of the {holder}"), page_of(holder))
            }
            Self::Bucket(name) => (
                format!("the policy of the bucket {name}"),
                Some(Link::to(["buckets", name, "settings"])),
            ),
            Self::Table(_) | Self::Other(_) => (self.kind().to_owned(), None),
        }
    }

    async fn read(&self, visit: &Visit) -> Result<Option<String>, Problem> {
        let ((iam, actor), client) = (visit.iam()?, visit.client()?);
        Ok(match *self {
            Self::Managed(arn) => documents::managed_text(visit, arn).await?,
            Self::Inline(holder, name) => Some(iam.get_inline(&actor, holder, name).await?),
            Self::Bucket(name) => {
                let text = client.bucket(Method::GET, name).flag("policy").bytes().await?;
                String::from_utf8(text.into()).ok()
            }
            Self::Table(arn) if visit.config.tables.is_some() => {
                let input = json!({ "ResourceArn": arn });
                let reply = client.dynamodb("GetResourcePolicy", &input).await?;
                reply["Policy"].as_str().map(str::to_owned)
            }
            Self::Table(_) | Self::Other(_) => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gates_names_lead_to_their_policies() {
        let (table, managed) = ("arn:aws:dynamodb:r:1:table/t", "arn:aws:iam::aws:policy/admin");
        let (index, group) = (format!("{table}/index/i"), EntityKind::Group.named("ops"));
        for (policy, resource, source) in [
            (managed, "*", PolicySource::Managed(managed)),
            ("inline policy of of group ops", "*", PolicySource::Inline(group, "of")),
            ("the bucket policy", "arn:aws:s3:::b/k/l", PolicySource::Bucket("b")),
            ("the table's policy", &index, PolicySource::Table(table)),
            ("the operator's limit", "*", PolicySource::Other("the operator's limit")),
        ] {
            assert_eq!(PolicySource::parse(policy, resource), source);
        }
    }
}
