//! Key conditions: which partition, and which part of it.

use super::condition::{Comparison, Condition, Operand};
use super::error::ExpressionError;
use super::legacy::LegacyError;
use super::path::Path;
use super::placeholders::Placeholders;
use crate::definition::{KeyAttribute, Keys};
use crate::value::Value;

/// What a query looks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyCondition {
    /// What the partition keys are, in their order.
    pub partition: Vec<Value>,
    /// What the first sort keys are, in their order.
    pub equal: Vec<Value>,
    /// What the one behind those is like; `None` when it may be any.
    pub sort: Option<SortCondition>,
}

/// What a sort key is like.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SortCondition {
    /// Those that are so: never [`Comparison::Unequal`].
    Is(Comparison, Value),
    /// From the first to the second.
    Between(Value, Value),
    /// Those that begin with it.
    BeginsWith(Value),
}

/// Why a query cannot look for something.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyConditionError {
    /// It is no condition at all.
    #[error("Invalid KeyConditionExpression: {0}")]
    Expression(#[from] ExpressionError),
    /// Keys cannot be looked for by it.
    #[error("Invalid operator used in KeyConditionExpression: {0}")]
    Operator(&'static str),
    /// `size(key) = …`
    #[error("KeyConditionExpressions cannot contain nested operations")]
    Nested,
    /// `a.b = …`
    #[error("KeyConditionExpressions cannot have conditions on nested attributes")]
    NestedAttribute,
    /// `a = b`
    #[error(
        "Invalid condition in KeyConditionExpression: Multiple attribute names used in one condition"
    )]
    ManyAttributes,
    /// `:a = :b`
    #[error("Invalid condition in KeyConditionExpression: No key attribute specified")]
    NoAttribute,
    /// `:a BETWEEN …`
    #[error(
        "Invalid condition in KeyConditionExpression: {0} operator must have the key attribute as its first operand"
    )]
    AttributeNotFirst(&'static str),
    /// `a > :b AND a < :c`
    #[error(
        "Invalid KeyConditionExpression: KeyConditionExpressions must only contain one condition per key"
    )]
    OnePerKey,
    /// The same, of `KeyConditions`.
    #[error("Attempted conditional constraint is not an indexable operation")]
    NotIndexable,
    /// `KeyConditions` that say nothing.
    #[error(transparent)]
    Legacy(#[from] LegacyError),
    /// Nothing is said of a key.
    #[error("Query condition missed key schema element: {0}")]
    Missed(String),
    /// More is said than there are keys.
    #[error(
        "The number of query conditions ({given}) exceeds the number of key attributes defined in the schema ({defined})"
    )]
    TooMany {
        /// How many conditions.
        given: usize,
        /// How many keys.
        defined: usize,
    },
    /// Some of several partition keys are equal to nothing.
    #[error("HASH key attributes {0} must have equality conditions specified in the query")]
    Partitions(String),
    /// Sort keys are equal to nothing, and something is said of one behind them.
    #[error(
        "RANGE key attributes {unequal} must have equality conditions specified in the query because a condition is present on key attribute {last}"
    )]
    Gap {
        /// Their names.
        unequal: String,
        /// That of the one behind.
        last: String,
    },
    /// A partition key must be equal to something.
    #[error("Query key condition not supported")]
    Unsupported,
}

/// What a query says of attributes, at most one condition of each: which of them are keys is known only where it is looked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyConditions(pub(super) Vec<(String, SortCondition)>);

impl KeyConditions {
    /// Reads `KeyConditionExpression`.
    ///
    /// # Errors
    /// [`KeyConditionError`].
    pub fn parse(source: &str, placeholders: &mut Placeholders) -> Result<Self, KeyConditionError> {
        let mut found = Vec::new();
        collect(Condition::parse(source, placeholders)?, &mut found)?;
        Ok(Self(found))
    }

    /// The attributes that they name.
    pub(crate) fn attributes(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    /// What they say to a table or index with these keys.
    ///
    /// # Errors
    /// [`KeyConditionError`].
    pub fn of(&self, keys: &Keys) -> Result<KeyCondition, KeyConditionError> {
        let (given, defined) = (self.0.len(), keys.all().count());
        if given > defined {
            return Err(KeyConditionError::TooMany { given, defined });
        }
        let partition = self.values(&keys.partition).map_err(|names| {
            let are_several = keys.partition.len() > 1 || keys.sort.len() > 1;
            match self.find(&names) {
                _ if are_several => KeyConditionError::Partitions(names),
                None => KeyConditionError::Missed(names),
                Some(_) => KeyConditionError::Unsupported,
            }
        })?;
        let last = keys.sort.iter().rposition(|key| self.find(&key.name).is_some());
        let (sorted, others) = keys.sort.split_at(last.map_or(0, |last| last + 1));
        let (equal, sort) = match sorted.split_last() {
            None => (Vec::new(), None),
            Some((last, before)) => {
                let gap = |unequal| KeyConditionError::Gap { unequal, last: last.name.clone() };
                (self.values(before).map_err(gap)?, self.find(&last.name).cloned())
            }
        };
        match others.first() {
            // What else is said is of no key.
            Some(key) if given > partition.len() + sorted.len() => {
                Err(KeyConditionError::Missed(key.name.clone()))
            }
            _ => Ok(KeyCondition { partition, equal, sort }),
        }
    }

    fn find(&self, name: &str) -> Option<&SortCondition> {
        self.0.iter().find(|(attribute, _)| attribute == name).map(|(_, condition)| condition)
    }

    /// What all of `keys` are equal to; or else the names of those that need not be equal to anything.
    fn values(&self, keys: &[KeyAttribute]) -> Result<Vec<Value>, String> {
        let (mut values, mut unequal) = (Vec::new(), Vec::new());
        for KeyAttribute { name, .. } in keys {
            match self.find(name) {
                Some(SortCondition::Is(Comparison::Equal, value)) => values.push(value.clone()),
                _ => unequal.push(name.as_str()),
            }
        }
        if unequal.is_empty() { Ok(values) } else { Err(unequal.join(", ")) }
    }
}

/// Takes a condition apart into those of single attributes.
fn collect(
    condition: Condition,
    found: &mut Vec<(String, SortCondition)>,
) -> Result<(), KeyConditionError> {
    let (attribute, sort) = match condition {
        Condition::And(all) => {
            return all.into_iter().try_for_each(|condition| collect(condition, found));
        }
        Condition::Compare(Comparison::Unequal, ..) => {
            return Err(KeyConditionError::Operator("<>"));
        }
        Condition::Compare(comparison, Operand::Value(value), other) => {
            (attribute(other)?, SortCondition::Is(comparison.turned(), value))
        }
        Condition::Compare(comparison, other, value) => {
            (attribute(other)?, SortCondition::Is(comparison, constant(value)?))
        }
        Condition::Between(Operand::Value(_), ..) => {
            return Err(KeyConditionError::AttributeNotFirst("BETWEEN"));
        }
        Condition::Between(of, low, high) => {
            (attribute(of)?, SortCondition::Between(constant(low)?, constant(high)?))
        }
        Condition::BeginsWith(Operand::Value(_), _) => {
            return Err(KeyConditionError::AttributeNotFirst("begins_with"));
        }
        Condition::BeginsWith(of, begin) => {
            (attribute(of)?, SortCondition::BeginsWith(constant(begin)?))
        }
        Condition::Or(_) => return Err(KeyConditionError::Operator("OR")),
        Condition::Not(inner) => {
            let is_absent = matches!(*inner, Condition::Exists(_));
            let operator = if is_absent { "attribute_not_exists" } else { "NOT" };
            return Err(KeyConditionError::Operator(operator));
        }
        Condition::In(..) => return Err(KeyConditionError::Operator("IN")),
        Condition::Exists(_) => return Err(KeyConditionError::Operator("attribute_exists")),
        Condition::IsKind(..) => return Err(KeyConditionError::Operator("attribute_type")),
        Condition::Contains(..) => return Err(KeyConditionError::Operator("contains")),
        Condition::Is(_) => return Err(KeyConditionError::Unsupported),
    };
    if found.iter().any(|(other, _)| *other == attribute) {
        return Err(KeyConditionError::OnePerKey);
    }
    found.push((attribute, sort));
    Ok(())
}

fn attribute(operand: Operand) -> Result<String, KeyConditionError> {
    match operand {
        Operand::Path(Path { attribute, steps }) if steps.is_empty() => Ok(attribute),
        Operand::Path(_) => Err(KeyConditionError::NestedAttribute),
        Operand::Value(_) => Err(KeyConditionError::NoAttribute),
        Operand::Size(_) => Err(KeyConditionError::Nested),
    }
}

fn constant(operand: Operand) -> Result<Value, KeyConditionError> {
    match operand {
        Operand::Value(value) => Ok(value),
        Operand::Path(_) => Err(KeyConditionError::ManyAttributes),
        Operand::Size(_) => Err(KeyConditionError::Nested),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::{KeyKind, testing};

    fn text(text: &str) -> Value {
        Value::String(text.to_owned())
    }

    fn parse(
        source: &str,
        partition: &[&'static str],
        sort: &[&'static str],
    ) -> Result<KeyCondition, KeyConditionError> {
        let values =
            [(":a".to_owned(), text("a")), (":b".to_owned(), text("b"))].into_iter().collect();
        let mut placeholders = Placeholders::new(None, Some(values)).expect("fine");
        let keys = |names: &[&'static str]| {
            names.iter().map(|name| (*name, KeyKind::String)).collect::<Vec<_>>()
        };
        let keys = testing::keys(&keys(partition), &keys(sort));
        KeyConditions::parse(source, &mut placeholders)?.of(&keys)
    }

    #[test]
    fn keys_are_looked_for() {
        let cases = [
            ("pk = :a", None),
            ("(sk > :b) AND :a = pk", Some(SortCondition::Is(Comparison::Greater, text("b")))),
            ("pk = :a and :b >= sk", Some(SortCondition::Is(Comparison::AtMost, text("b")))),
            (
                "pk = :a AND sk BETWEEN :a AND :b",
                Some(SortCondition::Between(text("a"), text("b"))),
            ),
            ("pk = :a AND begins_with(sk, :b)", Some(SortCondition::BeginsWith(text("b")))),
        ];
        for (source, sort) in cases {
            let expected = KeyCondition { partition: vec![text("a")], equal: vec![], sort };
            assert_eq!(parse(source, &["pk"], &["sk"]), Ok(expected), "{source}");
        }
    }

    #[test]
    fn other_questions_are_refused() {
        let missed = |name: &str| KeyConditionError::Missed(name.to_owned());
        let cases = [
            ("sk = :a", missed("pk")),
            ("attr = :a", missed("pk")),
            ("pk = :a AND attr = :b", missed("sk")),
            (
                "pk = :a AND sk = :a AND attr = :b",
                KeyConditionError::TooMany { given: 3, defined: 2 },
            ),
            ("pk > :a", KeyConditionError::Unsupported),
            ("pk = :a OR sk = :a", KeyConditionError::Operator("OR")),
            ("pk = :a AND sk <> :a", KeyConditionError::Operator("<>")),
            ("pk = :a AND size(sk) = :a", KeyConditionError::Nested),
            ("pk = :a AND sk.b = :a", KeyConditionError::NestedAttribute),
            ("pk = sk", KeyConditionError::ManyAttributes),
            ("pk = :a AND sk > :a AND sk < :b", KeyConditionError::OnePerKey),
        ];
        for (source, expected) in cases {
            assert_eq!(parse(source, &["pk"], &["sk"]), Err(expected), "{source}");
        }
        let too_many = KeyConditionError::TooMany { given: 2, defined: 1 };
        assert_eq!(parse("pk = :a AND sk = :a", &["pk"], &[]), Err(too_many));
        assert_eq!(
            parse("", &["pk"], &[]).expect_err("empty").to_string(),
            "Invalid KeyConditionExpression: The expression can not be empty;"
        );
    }

    #[test]
    fn several_keys_are_looked_for_from_the_first_on() {
        let parse = |source: &str| parse(source, &["p", "q"], &["r", "s", "t"]);
        let (a, b) = (|| text("a"), || text("b"));
        let is = |comparison, value| Some(SortCondition::Is(comparison, value));
        for (source, equal, sort) in [
            ("q = :b AND p = :a", vec![], None),
            ("p = :a AND q = :b AND r < :a", vec![], is(Comparison::Less, a())),
            ("s = :b AND p = :a AND q = :b AND r = :a", vec![a()], is(Comparison::Equal, b())),
            (
                "p = :a AND q = :b AND r = :a AND s = :b AND begins_with(t, :a)",
                vec![a(), b()],
                Some(SortCondition::BeginsWith(a())),
            ),
        ] {
            let expected = KeyCondition { partition: vec![a(), b()], equal, sort };
            assert_eq!(parse(source), Ok(expected), "{source}");
        }
        let partitions = |names: &str| KeyConditionError::Partitions(names.to_owned());
        let gap = |unequal: &str, last: &str| KeyConditionError::Gap {
            unequal: unequal.to_owned(),
            last: last.to_owned(),
        };
        for (source, expected) in [
            ("p = :a", partitions("q")),
            ("r = :a", partitions("p, q")),
            ("p = :a AND q > :b", partitions("q")),
            ("p = :a AND q = :b AND t = :a", gap("r, s", "t")),
            ("p = :a AND q = :b AND r > :a AND s = :a", gap("r", "s")),
            ("p = :a AND q = :b AND r = :a AND x = :a", KeyConditionError::Missed("s".to_owned())),
        ] {
            assert_eq!(parse(source), Err(expected), "{source}");
        }
    }
}
