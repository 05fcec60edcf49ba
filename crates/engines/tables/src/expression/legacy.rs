//! Conditions and changes as requests had them before there were expressions: `Expected`, `AttributeUpdates`, `KeyConditions`, `QueryFilter`
//! and `ScanFilter`. Each becomes what an expression would have said.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/LegacyConditionalParameters.html>

use super::condition::{Comparison, Condition, Operand, order};
use super::key_condition::{KeyConditionError, KeyConditions, SortCondition};
use super::path::Path;
use super::update::{Action, SetOperand, SetValue};
use crate::value::{Kind, Value};

/// `ComparisonOperator`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    /// One of the [`Comparison`]s: `EQ`, `NE`, `LT`, `LE`, `GT`, `GE`.
    Is(Comparison),
    /// `NOT_NULL`
    Exists,
    /// `NULL`
    NotExists,
    /// `CONTAINS`
    Contains,
    /// `NOT_CONTAINS`
    NotContains,
    /// `BEGINS_WITH`
    BeginsWith,
    /// `IN`
    In,
    /// `BETWEEN`
    Between,
}

/// What is expected of an attribute before a write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expected {
    /// `Value`
    pub value: Option<Value>,
    /// `Exists`
    pub exists: Option<bool>,
    /// `ComparisonOperator`
    pub operator: Option<Operator>,
    /// `AttributeValueList`
    pub values: Option<Vec<Value>>,
}

/// `Action` of an attribute's update.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Change {
    /// `PUT`
    #[default]
    Put,
    /// `DELETE`
    Delete,
    /// `ADD`
    Add,
}

/// Why such a parameter is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LegacyError {
    /// Both ways to say with what to compare.
    #[error(
        "One or more parameter values were invalid: Value and AttributeValueList cannot be used together for Attribute: {0}"
    )]
    ValueAndValues(String),
    /// Both ways to say that it is there.
    #[error(
        "One or more parameter values were invalid: Exists and ComparisonOperator cannot be used together for Attribute: {0}"
    )]
    ExistsAndOperator(String),
    /// Nothing to compare with.
    #[error(
        "One or more parameter values were invalid: Value or AttributeValueList must be used with ComparisonOperator: {operator} for Attribute: {attribute}"
    )]
    NoValues {
        /// How it is compared.
        operator: &'static str,
        /// What.
        attribute: String,
    },
    /// Values, and no way to compare with them.
    #[error(
        "One or more parameter values were invalid: AttributeValueList can only be used with a ComparisonOperator for Attribute: {0}"
    )]
    NoOperator(String),
    /// It is to be there, and nobody knows what.
    #[error(
        "One or more parameter values were invalid: Value must be provided when Exists is {exists} for Attribute: {attribute}"
    )]
    NoValue {
        /// `null` or `true`.
        exists: &'static str,
        /// What.
        attribute: String,
    },
    /// It is not to be there, and to have a value.
    #[error(
        "One or more parameter values were invalid: Value cannot be used when Exists is false for Attribute: {0}"
    )]
    ValueOfNothing(String),
    /// `BETWEEN` one value.
    #[error(
        "One or more parameter values were invalid: Invalid number of argument(s) for the {0} ComparisonOperator"
    )]
    ValueCount(&'static str),
    /// A text beside a number.
    #[error(
        "One or more parameter values were invalid: AttributeValues inside AttributeValueList must be of same type"
    )]
    MixedKinds,
    /// Less than a set.
    #[error(
        "One or more parameter values were invalid: ComparisonOperator {operator} is not valid for {kind} AttributeValue type"
    )]
    Kind {
        /// How it is compared.
        operator: &'static str,
        /// With what.
        kind: Kind,
    },
    /// Between 2 and 1.
    #[error(
        "The BETWEEN condition was provided a range where the lower bound is greater than the upper bound"
    )]
    BoundOrder,
    /// Only what is deleted needs no value.
    #[error(
        "One or more parameter values were invalid: Only DELETE action is allowed when no attribute value is specified"
    )]
    NothingToPut,
    /// Members can be deleted from sets.
    #[error(
        "One or more parameter values were invalid: DELETE action with value is not supported for the type {0}"
    )]
    DeleteKind(Kind),
    /// Numbers and sets can be added.
    #[error(
        "One or more parameter values were invalid: ADD action is not supported for the type {0}"
    )]
    AddKind(Kind),
}

impl Operator {
    const NAMES: [(&str, Self); 13] = [
        ("EQ", Self::Is(Comparison::Equal)),
        ("NE", Self::Is(Comparison::Unequal)),
        ("LT", Self::Is(Comparison::Less)),
        ("LE", Self::Is(Comparison::AtMost)),
        ("GT", Self::Is(Comparison::Greater)),
        ("GE", Self::Is(Comparison::AtLeast)),
        ("NOT_NULL", Self::Exists),
        ("NULL", Self::NotExists),
        ("CONTAINS", Self::Contains),
        ("NOT_CONTAINS", Self::NotContains),
        ("BEGINS_WITH", Self::BeginsWith),
        ("IN", Self::In),
        ("BETWEEN", Self::Between),
    ];

    /// The one of this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::NAMES.iter().find(|(known, _)| *known == name).map(|(_, operator)| *operator)
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(_, known)| *known == self).map_or("", |(name, _)| *name)
    }

    /// Whether it can be asked with so many values.
    fn takes(self, count: usize) -> bool {
        match self {
            Self::Exists | Self::NotExists => count == 0,
            Self::In => count > 0,
            Self::Between => count == 2,
            _ => count == 1,
        }
    }

    /// Whether it can be asked with values of this kind.
    fn compares(self, kind: Kind) -> bool {
        match self {
            Self::Is(Comparison::Equal | Comparison::Unequal) => true,
            Self::BeginsWith => matches!(kind, Kind::String | Kind::Binary),
            _ => matches!(kind, Kind::String | Kind::Number | Kind::Binary),
        }
    }

    fn check(self, values: &[Value]) -> Result<(), LegacyError> {
        let operator = self.name();
        if !self.takes(values.len()) {
            return Err(LegacyError::ValueCount(operator));
        }
        let mut kinds = values.iter().map(Value::kind);
        if let Some(first) = kinds.next() {
            if kinds.any(|kind| kind != first) {
                return Err(LegacyError::MixedKinds);
            }
            if !self.compares(first) {
                return Err(LegacyError::Kind { operator, kind: first });
            }
        }
        match values {
            [low, high] if self == Self::Between && order(low, high).is_some_and(|o| o.is_gt()) => {
                Err(LegacyError::BoundOrder)
            }
            _ => Ok(()),
        }
    }
}

/// That an attribute is so: an entry of `QueryFilter` and `ScanFilter`.
///
/// # Errors
/// [`LegacyError`].
pub fn filter(
    attribute: &str,
    operator: Operator,
    values: Vec<Value>,
) -> Result<Condition, LegacyError> {
    operator.check(&values)?;
    let path = Path { attribute: attribute.to_owned(), steps: Vec::new() };
    let not = |condition| Condition::Not(Box::new(condition));
    match operator {
        Operator::Exists => return Ok(Condition::Exists(path)),
        Operator::NotExists => return Ok(not(Condition::Exists(path))),
        _ => {}
    }
    let is_there = Condition::Exists(path.clone());
    let of = Operand::Path(path);
    let mut values = values.into_iter().map(Operand::Value);
    if operator == Operator::In {
        return Ok(Condition::In(of, values.collect()));
    }
    let first = values.next().ok_or(LegacyError::ValueCount(operator.name()))?;
    Ok(match (operator, values.next()) {
        (Operator::Between, Some(last)) => Condition::Between(of, first, last),
        (Operator::Contains, None) => Condition::Contains(of, first),
        // What is not there does not lack anything.
        (Operator::NotContains, None) => {
            Condition::And(vec![is_there, not(Condition::Contains(of, first))])
        }
        (Operator::BeginsWith, None) => Condition::BeginsWith(of, first),
        (Operator::Is(comparison), None) => Condition::Compare(comparison, of, first),
        _ => return Err(LegacyError::ValueCount(operator.name())),
    })
}

impl Expected {
    /// What it says of this attribute.
    ///
    /// # Errors
    /// [`LegacyError`].
    pub fn condition(self, attribute: &str) -> Result<Condition, LegacyError> {
        let name = || attribute.to_owned();
        let Self { value, exists, operator, values } = self;
        let (operator, values) = match (operator, value, values) {
            (_, Some(_), Some(_)) => return Err(LegacyError::ValueAndValues(name())),
            (Some(_), ..) if exists.is_some() => {
                return Err(LegacyError::ExistsAndOperator(name()));
            }
            (Some(operator), None, None) if !operator.takes(0) => {
                let operator = operator.name();
                return Err(LegacyError::NoValues { operator, attribute: name() });
            }
            (Some(operator), value, values) => {
                (operator, values.unwrap_or_else(|| value.into_iter().collect()))
            }
            (None, None, Some(_)) => return Err(LegacyError::NoOperator(name())),
            (None, value, None) => match (exists, value) {
                (Some(false), None) => (Operator::NotExists, Vec::new()),
                (Some(false), Some(_)) => return Err(LegacyError::ValueOfNothing(name())),
                (_, Some(value)) => (Operator::Is(Comparison::Equal), vec![value]),
                (exists, None) => {
                    let exists = if exists.is_some() { "true" } else { "null" };
                    return Err(LegacyError::NoValue { exists, attribute: name() });
                }
            },
        };
        filter(attribute, operator, values)
    }
}

/// An entry of `AttributeUpdates`.
///
/// # Errors
/// [`LegacyError`].
pub fn action(
    attribute: &str,
    change: Change,
    value: Option<Value>,
) -> Result<Action, LegacyError> {
    let path = Path { attribute: attribute.to_owned(), steps: Vec::new() };
    let Some(value) = value else {
        return match change {
            Change::Delete => Ok(Action::Remove(path)),
            Change::Put | Change::Add => Err(LegacyError::NothingToPut),
        };
    };
    let kind = value.kind();
    let is_set = matches!(kind, Kind::StringSet | Kind::NumberSet | Kind::BinarySet);
    match change {
        Change::Put => Ok(Action::Set(path, SetValue::Operand(SetOperand::Value(value)))),
        Change::Delete if is_set => Ok(Action::Delete(path, value)),
        Change::Delete => Err(LegacyError::DeleteKind(kind)),
        Change::Add if is_set || kind == Kind::Number => Ok(Action::Add(path, value)),
        // What is there becomes longer.
        Change::Add if kind == Kind::List => {
            let there = SetOperand::IfNotExists(
                path.clone(),
                Box::new(SetOperand::Value(Value::List(Vec::new()))),
            );
            let both = SetOperand::ListAppend(Box::new([there, SetOperand::Value(value)]));
            Ok(Action::Set(path, SetValue::Operand(both)))
        }
        Change::Add => Err(LegacyError::AddKind(kind)),
    }
}

/// `KeyConditions`
///
/// # Errors
/// [`KeyConditionError`].
pub fn key_conditions(
    conditions: Vec<(String, Operator, Vec<Value>)>,
) -> Result<KeyConditions, KeyConditionError> {
    let mut found = Vec::new();
    for (attribute, operator, values) in conditions {
        operator.check(&values)?;
        let mut values = values.into_iter();
        let condition = match (operator, values.next(), values.next()) {
            (Operator::Is(Comparison::Unequal), ..) => return Err(KeyConditionError::NotIndexable),
            (Operator::Is(comparison), Some(value), _) => SortCondition::Is(comparison, value),
            (Operator::BeginsWith, Some(value), _) => SortCondition::BeginsWith(value),
            (Operator::Between, Some(low), Some(high)) => SortCondition::Between(low, high),
            _ => return Err(KeyConditionError::NotIndexable),
        };
        found.push((attribute, condition));
    }
    Ok(KeyConditions(found))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::{KeyKind, testing};
    use crate::expression::KeyCondition;
    use crate::value::Item;

    fn text(text: &str) -> Value {
        Value::String(text.to_owned())
    }

    fn number(value: u64) -> Value {
        Value::Number(value.into())
    }

    fn holds(name: &str, operator: &str, values: Vec<Value>) -> Result<bool, LegacyError> {
        let item = Item::from_iter([("t".to_owned(), text("abc")), ("n".to_owned(), number(3))]);
        let operator = Operator::from_name(operator).expect("an operator");
        Ok(filter(name, operator, values)?.holds(&item))
    }

    #[test]
    fn filters_say_what_expressions_do() {
        let cases = [
            ("t", "EQ", vec![text("abc")], true),
            ("t", "NE", vec![text("abc")], false),
            ("n", "GT", vec![number(3)], false),
            ("n", "GE", vec![number(3)], true),
            ("n", "LT", vec![text("4")], false),
            ("n", "BETWEEN", vec![number(3), number(4)], true),
            ("n", "IN", vec![number(1), number(3)], true),
            ("t", "BEGINS_WITH", vec![text("ab")], true),
            ("t", "CONTAINS", vec![text("c")], true),
            ("t", "NOT_CONTAINS", vec![text("d")], true),
            ("x", "NOT_CONTAINS", vec![text("c")], false),
            ("x", "NULL", vec![], true),
            ("x", "NOT_NULL", vec![], false),
        ];
        for (name, operator, values, expected) in cases {
            assert_eq!(holds(name, operator, values), Ok(expected), "{name} {operator}");
        }
        assert_eq!(holds("n", "BETWEEN", vec![number(3)]), Err(LegacyError::ValueCount("BETWEEN")));
        assert_eq!(holds("n", "IN", vec![number(3), text("3")]), Err(LegacyError::MixedKinds));
        let wrong = LegacyError::Kind { operator: "LT", kind: Kind::Bool };
        assert_eq!(holds("n", "LT", vec![Value::Bool(true)]), Err(wrong));
        assert_eq!(holds("n", "BETWEEN", vec![number(4), number(3)]), Err(LegacyError::BoundOrder));
    }

    #[test]
    fn expectations_have_two_forms() {
        let value = || Some(text("abc"));
        let equal = Operator::from_name("EQ");
        let fine = [
            Expected { value: value(), ..Expected::default() },
            Expected { value: value(), exists: Some(true), ..Expected::default() },
            Expected { value: value(), operator: equal, ..Expected::default() },
            Expected { values: Some(vec![text("abc")]), operator: equal, ..Expected::default() },
        ];
        let expected = filter("t", Operator::Is(Comparison::Equal), vec![text("abc")]);
        for form in fine {
            assert_eq!(form.condition("t"), expected);
        }
        let told = |form: Expected| form.condition("t").expect_err("is refused").to_string();
        let begin = "One or more parameter values were invalid: ";
        let cases = [
            (Expected::default(), "Value must be provided when Exists is null for Attribute: t"),
            (
                Expected { exists: Some(true), ..Expected::default() },
                "Value must be provided when Exists is true for Attribute: t",
            ),
            (
                Expected { exists: Some(false), value: value(), ..Expected::default() },
                "Value cannot be used when Exists is false for Attribute: t",
            ),
            (
                Expected { operator: equal, ..Expected::default() },
                "Value or AttributeValueList must be used with ComparisonOperator: EQ for Attribute: t",
            ),
            (
                Expected { values: Some(vec![]), ..Expected::default() },
                "AttributeValueList can only be used with a ComparisonOperator for Attribute: t",
            ),
        ];
        for (form, expected) in cases {
            assert_eq!(told(form), format!("{begin}{expected}"));
        }
    }

    #[test]
    fn changes_become_actions() {
        let list = |values: &[u64]| Value::List(values.iter().copied().map(number).collect());
        let update = super::super::Update {
            actions: vec![
                action("t", Change::Put, Some(text("new"))).expect("fine"),
                action("n", Change::Add, Some(number(2))).expect("fine"),
                action("l", Change::Add, Some(list(&[1]))).expect("fine"),
                action("x", Change::Delete, None).expect("fine"),
            ],
        };
        let item = Item::from_iter([("n".to_owned(), number(3)), ("x".to_owned(), number(0))]);
        let expected = Item::from_iter([
            ("t".to_owned(), text("new")),
            ("n".to_owned(), number(5)),
            ("l".to_owned(), list(&[1])),
        ]);
        assert_eq!(update.apply(&item), Ok(expected));
        assert_eq!(action("t", Change::Put, None), Err(LegacyError::NothingToPut));
        let refused = action("t", Change::Delete, Some(text("a")));
        assert_eq!(refused, Err(LegacyError::DeleteKind(Kind::String)));
    }

    #[test]
    fn keys_are_looked_for() {
        let equal = Operator::from_name("EQ").expect("an operator");
        let partition = || ("pk".to_owned(), equal, vec![text("a")]);
        let sort = |operator, values| ("sk".to_owned(), operator, values);
        let keys = vec![sort(Operator::BeginsWith, vec![text("b")]), partition()];
        let of = testing::keys(&[("pk", KeyKind::String)], &[("sk", KeyKind::String)]);
        let found = key_conditions(keys).and_then(|found| found.of(&of));
        let expected = KeyCondition {
            partition: vec![text("a")],
            equal: vec![],
            sort: Some(SortCondition::BeginsWith(text("b"))),
        };
        assert_eq!(found, Ok(expected));
        let refused = key_conditions(vec![partition(), sort(Operator::Contains, vec![text("b")])]);
        assert_eq!(refused, Err(KeyConditionError::NotIndexable));
    }
}
