//! AWS's meaning of "public": an allow for everyone that no condition ties to fixed callers or networks.

use super::condition::KeyCondition;
use super::operand::ConditionOperand;
use super::principal::PolicyPrincipal;
use super::statement::PolicyStatement;

/// The keys, other than `aws:SourceIp`, of which a fixed value makes a statement private.
const IDENTIFYING_KEYS: [&str; 14] = [
    "aws:principalaccount",
    "aws:principalarn",
    "aws:principalorgid",
    "aws:principalorgpaths",
    "aws:principalservicename",
    "aws:sourceaccount",
    "aws:sourcearn",
    "aws:sourceorgid",
    "aws:sourceowner",
    "aws:sourcevpc",
    "aws:sourcevpce",
    "aws:userid",
    "s3:dataaccesspointaccount",
    "s3:dataaccesspointarn",
];

pub(super) fn is_public(statement: &PolicyStatement) -> bool {
    let mut principals = statement.principals.iter().flat_map(|list| &list.items);
    // A statement of a queue's policy may name no resource, and then grants nothing.
    let names_resource = statement.resources.is_negated || !statement.resources.items.is_empty();
    statement.is_allow
        && names_resource
        && principals.any(|principal| matches!(principal, PolicyPrincipal::Everyone))
        && !statement.conditions.iter().any(identifies_callers)
}

fn identifies_callers(condition: &KeyCondition) -> bool {
    let key = condition.key.name.lower();
    let is_fixed = |operand: &ConditionOperand| match operand {
        ConditionOperand::Network(network) => key == "aws:sourceip" && !network.is_broad(),
        _ if !IDENTIFYING_KEYS.contains(&key) => false,
        ConditionOperand::Text(pattern) | ConditionOperand::TextIgnoringCase(pattern) => {
            pattern.literal().is_some_and(|value| !value.eq_ignore_ascii_case("anonymous"))
        }
        ConditionOperand::Arn(pattern) => pattern.is_literal(),
        ConditionOperand::Number(..) | ConditionOperand::Date(..) => false,
    };
    condition.requires_match() && condition.operands.iter().all(is_fixed)
}
