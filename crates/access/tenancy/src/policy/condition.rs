//! The `Condition` element: operators, `IfExists`, `ForAllValues`, `ForAnyValue` and `Null`.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::AccessRequest;
use super::effort::Effort;
use super::json::{JsonNode, PolicyError};
use super::keys::{KnowledgeLevel, PolicyKey};
use super::operand::{BaseOperator, ConditionOperand, OrderTest, boolean};

/// The treatment of a key with no value or with several.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SetOperator {
    Single,
    ForAllValues,
    ForAnyValue,
    /// `Null`: the operands are compared with the key's absence.
    Absence,
}

/// One operator on one key.
#[derive(Clone, Debug)]
pub(super) struct KeyCondition {
    pub(super) key: PolicyKey,
    pub(super) operands: Vec<ConditionOperand>,
    pub(super) needs: KnowledgeLevel,
    set: SetOperator,
    is_negated: bool,
    if_exists: bool,
}

impl KeyCondition {
    pub(super) fn parse_all(
        node: &JsonNode<'_>,
        has_variables: bool,
    ) -> Result<Vec<Self>, PolicyError> {
        let mut conditions = Vec::new();
        for (name, block) in node.members()? {
            let (set, name) = match name.split_once(':') {
                Some(("ForAllValues", name)) => (SetOperator::ForAllValues, name),
                Some(("ForAnyValue", name)) => (SetOperator::ForAnyValue, name),
                _ => (SetOperator::Single, name),
            };
            let plain = name.strip_suffix("IfExists");
            let (set, operator) = match name {
                "Null" => (SetOperator::Absence, Some((BaseOperator::Bool, false))),
                _ => (set, operator(plain.unwrap_or(name))),
            };
            let (operator, is_negated) =
                operator.ok_or_else(|| block.error("Invalid Condition type"))?;
            for (key, values) in block.members()? {
                if !key.split_once(':').is_some_and(|(a, b)| !a.is_empty() && !b.is_empty()) {
                    return Err(values.error("Policy has an invalid condition key"));
                }
                let operands = values.each(|value| {
                    let text = value.scalar()?;
                    ConditionOperand::parse(operator, text, has_variables)
                        .filter(|_| set != SetOperator::Absence || boolean(text).is_some())
                        .ok_or_else(|| value.error(format!("Invalid value for {name}")))
                })?;
                let (key, if_exists) = (PolicyKey::new(key), plain.is_some());
                let variables = operands.iter().flat_map(ConditionOperand::keys);
                let needs = variables.map(PolicyKey::needs).fold(key.needs(), Ord::max);
                conditions.push(Self { key, operands, needs, set, is_negated, if_exists });
            }
        }
        Ok(conditions)
    }

    /// Its key, and those of its variables.
    pub(super) fn keys(&self) -> impl Iterator<Item = &PolicyKey> {
        self.operands.iter().flat_map(ConditionOperand::keys).chain([&self.key])
    }

    /// Whether it holds for a key with one value only if that value matches an operand.
    pub(super) fn restricts_value(&self) -> bool {
        self.set != SetOperator::Absence && !self.is_negated
    }

    /// Whether it holds only for a request that has the key with one of the operands as a value.
    pub(super) fn requires_match(&self) -> bool {
        let needs_key = matches!(self.set, SetOperator::Single | SetOperator::ForAnyValue);
        needs_key && !self.is_negated && !self.if_exists
    }

    /// AWS leaves several values without a set operator undefined. Here an allow needs all of them to pass, and a deny one.
    pub(super) fn holds(
        &self,
        request: &AccessRequest<'_>,
        is_in_allow: bool,
        effort: &Effort,
    ) -> bool {
        let values = self.key.values(request, effort);
        let matches = |value: &str| {
            !effort.is_exhausted()
                && self.operands.iter().any(|it| it.matches(value, request, effort))
        };
        let passes = |value: &Cow<'_, str>| {
            let is_match =
                matches(value) || self.key.other_spelling(value).is_some_and(|it| matches(&it));
            is_match != self.is_negated
        };
        match self.set {
            SetOperator::Absence => matches(if values.is_empty() { "true" } else { "false" }),
            // AWS's rules for `ForAnyValue` and for `IfExists` disagree here, so the case counts against the caller.
            SetOperator::ForAnyValue if values.is_empty() && self.if_exists => !is_in_allow,
            _ if values.is_empty() && self.if_exists => true,
            SetOperator::Single if values.is_empty() => self.is_negated,
            SetOperator::Single if is_in_allow => values.iter().all(passes),
            SetOperator::ForAllValues => values.iter().all(passes),
            SetOperator::Single | SetOperator::ForAnyValue => values.iter().any(passes),
        }
    }
}

/// The operator of this name, and whether it is negated.
fn operator(name: &str) -> Option<(BaseOperator, bool)> {
    let operator = match name {
        "StringEquals" | "StringNotEquals" => BaseOperator::Equals,
        "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" => BaseOperator::EqualsIgnoreCase,
        "StringLike" | "StringNotLike" => BaseOperator::Like,
        "ArnEquals" | "ArnLike" | "ArnNotEquals" | "ArnNotLike" => BaseOperator::Arn,
        "IpAddress" | "NotIpAddress" => BaseOperator::Address,
        "Bool" => BaseOperator::Bool,
        "BinaryEquals" => BaseOperator::Binary,
        _ => match name.strip_prefix("Numeric") {
            Some(relation) => BaseOperator::Numeric(order_test(relation)?),
            None => BaseOperator::Date(order_test(name.strip_prefix("Date")?)?),
        },
    };
    Some((operator, name.contains("Not")))
}

fn order_test(relation: &str) -> Option<OrderTest> {
    Some(match relation {
        "Equals" | "NotEquals" => Ordering::is_eq,
        "LessThan" => Ordering::is_lt,
        "LessThanEquals" => Ordering::is_le,
        "GreaterThan" => Ordering::is_gt,
        "GreaterThanEquals" => Ordering::is_ge,
        _ => return None,
    })
}
