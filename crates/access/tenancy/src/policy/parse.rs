//! Turns a policy's text into statements, and refuses what its kind of policy may not have.

use std::collections::BTreeSet;

use types::BucketName;

use super::condition::KeyCondition;
use super::json::{JsonNode, JsonValue, PolicyError};
use super::keys::PolicyKey;
use super::pattern::{ActionPattern, ArnPattern, PatternSyntax, TextPattern};
use super::principal::PolicyPrincipal;
use super::s3_actions;
use super::statement::{ElementList, PolicyStatement};

/// IAM's limit on the bytes of any document. Its engine applies the smaller quotas of each kind of holder.
const TEXT_MAX: usize = 128 * 1024;
/// AWS's limit on the policy of a table or a queue, and on that of a bucket without its white space.
const RESOURCE_POLICY_MAX: usize = 20 * 1024;

/// The place of a policy, which decides the elements that it must and may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyKind<'a> {
    /// An identity, boundary or session policy, or an operator's limit: no `Principal`, any well-formed action.
    Identity,
    /// The policy of this bucket.
    Bucket(&'a BucketName),
    /// The resource policy of a table.
    Table,
    /// The policy of a queue.
    Queue,
    /// The trust policy of a role: `Principal`, no `Resource`.
    Trust,
}

pub(super) fn statements(
    text: &str,
    kind: PolicyKind<'_>,
) -> Result<Vec<PolicyStatement>, PolicyError> {
    check_size(text, kind)?;
    let tree = JsonValue::parse(text)?;
    let root = JsonNode::root(&tree);
    let [version, id, statements] = root.fields(["Version", "Id", "Statement"])?;
    id.map(|id| id.text()).transpose()?;
    let has_variables = match version {
        None => false,
        Some(version) => match version.text()? {
            "2012-10-17" => true,
            "2008-10-17" => false,
            _ => return Err(version.error("The policy must contain a valid version string")),
        },
    };
    let statements = statements.ok_or_else(|| root.error("Missing required field Statement"))?;
    let (parser, mut sids) = (StatementParser { kind, has_variables }, BTreeSet::new());
    statements.one_or_more(|node| {
        let statement = parser.statement(node)?;
        let sid = statement.sid.clone().filter(|sid| !sid.is_empty());
        let is_of_iam = matches!(kind, PolicyKind::Identity | PolicyKind::Trust);
        if is_of_iam && sid.is_some_and(|sid| !sids.insert(sid)) {
            return Err(node.error("Statement IDs (SID) in a single policy must be unique"));
        }
        Ok(statement)
    })
}

fn check_size(text: &str, kind: PolicyKind<'_>) -> Result<(), PolicyError> {
    let (size, limit) = match kind {
        PolicyKind::Bucket(_) if text.len() <= TEXT_MAX => {
            (text.bytes().filter(|byte| !byte.is_ascii_whitespace()).count(), RESOURCE_POLICY_MAX)
        }
        PolicyKind::Bucket(_) | PolicyKind::Table | PolicyKind::Queue => {
            (text.len(), RESOURCE_POLICY_MAX)
        }
        PolicyKind::Identity | PolicyKind::Trust => (text.len(), TEXT_MAX),
    };
    if size <= limit {
        return Ok(());
    }
    let message = format!("Policy exceeds the maximum allowed document size of {limit} bytes");
    Err(PolicyError { message, place: format!("byte {size}") })
}

/// The element that a statement has of a pair such as `Action` and `NotAction`, and whether it is the negated one.
type ChosenElement<'a> = Option<(JsonNode<'a>, bool)>;

fn choose<'a>(
    name: &str,
    plain: Option<JsonNode<'a>>,
    negated: Option<JsonNode<'a>>,
) -> Result<ChosenElement<'a>, PolicyError> {
    match (plain, negated) {
        (Some(_), Some(node)) => {
            Err(node.error(format!("A statement cannot have both {name} and Not{name}")))
        }
        (plain, negated) => Ok(plain.map(|it| (it, false)).or(negated.map(|it| (it, true)))),
    }
}

struct StatementParser<'a> {
    kind: PolicyKind<'a>,
    has_variables: bool,
}

impl StatementParser<'_> {
    fn statement(&self, node: &JsonNode<'_>) -> Result<PolicyStatement, PolicyError> {
        let [sid, effect, condition, action, not_action, resource, not_resource, who, not_who] =
            node.fields([
                "Sid",
                "Effect",
                "Condition",
                "Action",
                "NotAction",
                "Resource",
                "NotResource",
                "Principal",
                "NotPrincipal",
            ])?;
        let missing = |name: &str| node.error(format!("Missing required field {name}"));
        let effect = effect.ok_or_else(|| missing("Effect"))?;
        let is_allow = match effect.text()? {
            "Allow" => true,
            "Deny" => false,
            _ => return Err(effect.error("Invalid effect: use Allow or Deny")),
        };
        let (list, is_negated) =
            choose("Action", action, not_action)?.ok_or_else(|| missing("Action"))?;
        let actions = ElementList { items: list.one_or_more(|it| self.action(it))?, is_negated };
        let is_of_queue = self.kind == PolicyKind::Queue;
        let mut has_loose_resource = false;
        let resources = match (choose("Resource", resource, not_resource)?, self.kind) {
            (None, PolicyKind::Trust) => ElementList::everything(),
            // SQS stores such a statement, and does not document its effect. So it counts only against the caller.
            (None, PolicyKind::Queue) => {
                has_loose_resource = true;
                if is_allow { ElementList::nothing() } else { ElementList::everything() }
            }
            (None, _) => return Err(missing("Resource")),
            (Some((list, _)), PolicyKind::Trust) => {
                return Err(list.error("Has prohibited field Resource"));
            }
            (Some((list, is_negated)), _) => {
                let restricts = is_allow == is_negated;
                let patterns = list.one_or_more(|it| match self.resource(it, restricts) {
                    // SQS stores any text here. A mistake in a restriction would lift it, so that is still refused.
                    Err(_) if is_of_queue && !restricts => it.text().map(|_| None),
                    pattern => pattern.map(Some),
                })?;
                has_loose_resource = patterns.iter().any(Option::is_none);
                ElementList { items: patterns.into_iter().flatten().collect(), is_negated }
            }
        };
        let principals = match choose("Principal", who, not_who)? {
            None if self.kind == PolicyKind::Identity => None,
            None => return Err(missing("Principal")),
            Some((list, is_negated)) => Some(self.principals(&list, is_negated, is_allow)?),
        };
        let conditions = condition.map(|it| KeyCondition::parse_all(&it, self.has_variables));
        let variables = resources.items.iter().flat_map(ArnPattern::keys);
        Ok(PolicyStatement {
            sid: sid.map(|sid| sid.text().map(str::to_owned)).transpose()?,
            is_allow,
            actions,
            resources_need: variables.map(PolicyKey::needs).max().unwrap_or_default(),
            has_loose_resource,
            resources,
            principals,
            conditions: conditions.transpose()?.unwrap_or_default(),
        })
    }

    fn principals(
        &self,
        node: &JsonNode<'_>,
        is_negated: bool,
        is_allow: bool,
    ) -> Result<ElementList<PolicyPrincipal>, PolicyError> {
        let refusal = match self.kind {
            PolicyKind::Identity => "Policy document should not specify a principal",
            PolicyKind::Trust if is_negated => "Has prohibited field NotPrincipal",
            PolicyKind::Trust if node.text().is_ok() || PolicyPrincipal::is_bare_wildcard(node) => {
                "Invalid principal in policy: a trust policy names AWS, Federated or Service"
            }
            _ if is_negated && is_allow => "NotPrincipal can only be used with the effect Deny",
            _ => return Ok(ElementList { items: PolicyPrincipal::parse_all(node)?, is_negated }),
        };
        Err(node.error(refusal))
    }

    fn action(&self, node: &JsonNode<'_>) -> Result<ActionPattern, PolicyError> {
        let text = node.text()?;
        let pattern = ActionPattern::new(text);
        let (service, name) = text.split_once(':').unwrap_or_default();
        let is_word = |word: &str, others: &[u8]| {
            !word.is_empty()
                && word.bytes().all(|b| b.is_ascii_alphanumeric() || others.contains(&b))
        };
        let is_in_scope = || match self.kind {
            PolicyKind::Identity => true,
            PolicyKind::Bucket(_) => {
                service.eq_ignore_ascii_case("s3") && s3_actions::has_match(name)
            }
            PolicyKind::Table => service.eq_ignore_ascii_case("dynamodb"),
            PolicyKind::Queue => service.eq_ignore_ascii_case("sqs"),
            PolicyKind::Trust => service.eq_ignore_ascii_case("sts"),
        };
        let is_valid =
            text == "*" || (is_word(service, b"-") && is_word(name, b"*?-_") && is_in_scope());
        if is_valid { Ok(pattern) } else { Err(node.error("Policy has invalid action")) }
    }

    /// `restricts` is set if a match counts against the caller.
    fn resource(&self, node: &JsonNode<'_>, restricts: bool) -> Result<ArnPattern, PolicyError> {
        let text = node.text()?;
        let is_arn = |prefix: &str| {
            text.starts_with(prefix) && (text.matches(':').count() >= 5 || text.ends_with('*'))
        };
        let is_valid = match self.kind {
            PolicyKind::Bucket(bucket) => {
                let name = text.strip_prefix("arn:aws:s3:::").and_then(|it| it.split('/').next());
                name.is_some_and(|name| TextPattern::glob(name).matches(bucket.as_str()))
            }
            PolicyKind::Table => text == "*" || is_arn("arn:aws:dynamodb:"),
            PolicyKind::Queue => text == "*" || is_arn("arn:aws:sqs:"),
            PolicyKind::Identity | PolicyKind::Trust => text == "*" || is_arn("arn:"),
        };
        let syntax = PatternSyntax { has_wildcards: true, has_variables: self.has_variables };
        let widened = in_every_region(text).filter(|_| restricts);
        let pattern =
            TextPattern::parse(widened.as_deref().unwrap_or(text), syntax).filter(|_| is_valid);
        pattern.map(ArnPattern::new).ok_or_else(|| node.error("Policy has invalid resource"))
    }
}

/// All regions and partitions reach the same resources here, so a restriction that names one must hold in all.
fn in_every_region(arn: &str) -> Option<String> {
    let mut fields: Vec<&str> = arn.splitn(5, ':').collect();
    // Only a region that is not empty matches, so the restriction reaches no ARN of S3 or IAM.
    let any_region = if fields.len() == 5 { "?*" } else { "?*:*" };
    let [_, partition, service, region, ..] = fields.as_mut_slice() else { return None };
    // The name of a variable has a colon, so the fields behind one are not those of the ARN.
    if [*partition, *service, *region].iter().any(|field| field.contains('$')) {
        return None;
    }
    if partition.starts_with("aws-") {
        *partition = "aws";
    }
    let has_regions = ["dynamodb", "sqs"].iter().any(|it| TextPattern::glob(service).matches(it));
    if has_regions && !region.is_empty() && *region != "*" {
        *region = any_region;
    }
    Some(fields.join(":"))
}
