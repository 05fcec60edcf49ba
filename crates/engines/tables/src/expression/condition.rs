//! Conditions and filters: what holds for an item.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::error::ExpressionError;
use super::path::{Path, check_reserved};
use super::placeholders::Placeholders;
use super::syntax::{self, Tree};
use crate::number::Number;
use crate::value::{Item, Kind, Value};

/// How two operands are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// `=`
    Equal,
    /// `<>`
    Unequal,
    /// `<`
    Less,
    /// `<=`
    AtMost,
    /// `>`
    Greater,
    /// `>=`
    AtLeast,
}

/// Something that has a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operand {
    /// What is there.
    Path(Path),
    /// This.
    Value(Value),
    /// How long a text, how many bytes, or how many members it is.
    Size(Box<Operand>),
}

/// Something that holds for an item or does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Both are there, and are so.
    Compare(Comparison, Operand, Operand),
    /// The first is between the others, or one of them.
    Between(Operand, Operand, Operand),
    /// The first is one of the others.
    In(Operand, Vec<Operand>),
    /// Something is there.
    Exists(Path),
    /// What is there is of this kind.
    IsKind(Operand, Kind),
    /// A text or bytes begin with the second.
    BeginsWith(Operand, Operand),
    /// A text or bytes have the second in them, or a set or list has it as a member.
    Contains(Operand, Operand),
    /// All hold.
    And(Vec<Condition>),
    /// One holds at least.
    Or(Vec<Condition>),
    /// It does not hold.
    Not(Box<Condition>),
    /// The whole item is this one. No expression says so: it is for those who have read it before.
    Is(Item),
}

/// Functions, and how many operands they take.
const FUNCTIONS: [(&str, usize); 6] = [
    ("attribute_exists", 1),
    ("attribute_not_exists", 1),
    ("attribute_type", 2),
    ("begins_with", 2),
    ("contains", 2),
    (SIZE, 1),
];
const SIZE: &str = "size";
/// Most values that one can be looked for among.
const IN_MAX: usize = 100;

impl Comparison {
    const SIGNS: [(&str, Self); 6] = [
        ("=", Self::Equal),
        ("<>", Self::Unequal),
        ("<", Self::Less),
        ("<=", Self::AtMost),
        (">", Self::Greater),
        (">=", Self::AtLeast),
    ];

    /// That of a sign.
    pub(crate) fn from_sign(sign: &str) -> Option<Self> {
        Self::SIGNS.iter().find(|(known, _)| *known == sign).map(|(_, comparison)| *comparison)
    }

    pub(super) fn sign(self) -> &'static str {
        Self::SIGNS.iter().find(|(_, known)| *known == self).map_or("", |(sign, _)| *sign)
    }

    /// The same with its sides exchanged: `:a < b` is `b > :a`.
    pub(crate) fn turned(self) -> Self {
        match self {
            Self::Less => Self::Greater,
            Self::AtMost => Self::AtLeast,
            Self::Greater => Self::Less,
            Self::AtLeast => Self::AtMost,
            same @ (Self::Equal | Self::Unequal) => same,
        }
    }

    /// Whether two values are so; `None` is nothing.
    pub fn holds(self, left: Option<&Value>, right: Option<&Value>) -> bool {
        let is_equal = left.is_some() && left == right;
        let ordering = || order(left?, right?);
        match self {
            Self::Equal => is_equal,
            Self::Unequal => !is_equal,
            Self::Less => ordering() == Some(Ordering::Less),
            Self::AtMost => ordering().is_some_and(Ordering::is_le),
            Self::Greater => ordering() == Some(Ordering::Greater),
            Self::AtLeast => ordering().is_some_and(Ordering::is_ge),
        }
    }
}

/// The order of two texts, numbers or byte strings.
pub(super) fn order(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::String(left), Value::String(right)) => Some(left.cmp(right)),
        (Value::Number(left), Value::Number(right)) => Some(left.cmp(right)),
        (Value::Binary(left), Value::Binary(right)) => Some(left.cmp(right)),
        _ => None,
    }
}

impl Condition {
    /// Reads one.
    ///
    /// # Errors
    /// [`ExpressionError`].
    pub fn parse(source: &str, placeholders: &mut Placeholders) -> Result<Self, ExpressionError> {
        let tree = syntax::condition(source)?;
        check_functions(&tree)?;
        build(&tree, placeholders)
    }

    /// Whether it holds. What is not there is an item without attributes.
    pub fn holds(&self, item: &Item) -> bool {
        match self {
            Self::Compare(comparison, left, right) => {
                comparison.holds(left.of(item).as_deref(), right.of(item).as_deref())
            }
            Self::Between(value, low, high) => {
                let (value, low, high) = (value.of(item), low.of(item), high.of(item));
                Comparison::AtLeast.holds(value.as_deref(), low.as_deref())
                    && Comparison::AtMost.holds(value.as_deref(), high.as_deref())
            }
            Self::In(value, all) => value.of(item).is_some_and(|value| {
                all.iter().any(|one| one.of(item).is_some_and(|one| one == value))
            }),
            Self::Exists(path) => path.find(item).is_some(),
            Self::IsKind(value, kind) => value.of(item).is_some_and(|value| value.kind() == *kind),
            Self::BeginsWith(value, begin) => {
                match (value.of(item).as_deref(), begin.of(item).as_deref()) {
                    (Some(Value::String(value)), Some(Value::String(begin))) => {
                        value.starts_with(begin.as_str())
                    }
                    (Some(Value::Binary(value)), Some(Value::Binary(begin))) => {
                        value.starts_with(begin)
                    }
                    _ => false,
                }
            }
            Self::Contains(value, part) => match (value.of(item), part.of(item)) {
                (Some(value), Some(part)) => contains(&value, &part),
                _ => false,
            },
            Self::And(all) => all.iter().all(|one| one.holds(item)),
            Self::Or(all) => all.iter().any(|one| one.holds(item)),
            Self::Not(one) => !one.holds(item),
            Self::Is(one) => one == item,
        }
    }

    /// The attributes that it looks at, each as often as it does.
    pub(crate) fn attributes(&self) -> Vec<&str> {
        match self {
            Self::Compare(_, one, other)
            | Self::BeginsWith(one, other)
            | Self::Contains(one, other) => {
                [one, other].into_iter().filter_map(Operand::attribute).collect()
            }
            Self::Between(value, low, high) => {
                [value, low, high].into_iter().filter_map(Operand::attribute).collect()
            }
            Self::In(value, all) => {
                std::iter::once(value).chain(all).filter_map(Operand::attribute).collect()
            }
            Self::IsKind(value, _) => value.attribute().into_iter().collect(),
            Self::Exists(path) => vec![&path.attribute],
            Self::And(all) | Self::Or(all) => all.iter().flat_map(Self::attributes).collect(),
            Self::Not(one) => one.attributes(),
            Self::Is(_) => Vec::new(),
        }
    }
}

fn contains(value: &Value, part: &Value) -> bool {
    match (value, part) {
        (Value::String(text), Value::String(part)) => text.contains(part.as_str()),
        (Value::Binary(bytes), Value::Binary(part)) => memchr::memmem::find(bytes, part).is_some(),
        (Value::StringSet(members), Value::String(part)) => members.contains(part),
        (Value::NumberSet(members), Value::Number(part)) => members.contains(part),
        (Value::BinarySet(members), Value::Binary(part)) => members.contains(part),
        (Value::List(members), part) => members.contains(part),
        _ => false,
    }
}

impl Operand {
    /// The attribute that it looks at.
    fn attribute(&self) -> Option<&str> {
        match self {
            Self::Path(path) => Some(&path.attribute),
            Self::Value(_) => None,
            Self::Size(of) => of.attribute(),
        }
    }

    fn of<'a>(&'a self, item: &'a Item) -> Option<Cow<'a, Value>> {
        match self {
            Self::Path(path) => path.find(item).map(Cow::Borrowed),
            Self::Value(value) => Some(Cow::Borrowed(value)),
            Self::Size(operand) => {
                let size = match operand.of(item)?.as_ref() {
                    // As AWS counts: in units of UTF-16.
                    Value::String(text) => text.encode_utf16().count(),
                    Value::Binary(bytes) => bytes.len(),
                    Value::List(members) => members.len(),
                    Value::Map(members) => members.len(),
                    Value::StringSet(members) => members.len(),
                    Value::NumberSet(members) => members.len(),
                    Value::BinarySet(members) => members.len(),
                    Value::Number(_) | Value::Bool(_) | Value::Null => return None,
                };
                Some(Cow::Owned(Value::Number(Number::from(size as u64))))
            }
        }
    }

    /// What it is whatever the item is.
    fn kind(&self) -> Option<Kind> {
        match self {
            Self::Path(_) => None,
            Self::Value(value) => Some(value.kind()),
            Self::Size(_) => Some(Kind::Number),
        }
    }
}

/// What AWS tells before it looks at names and values: unknown functions, those that stand where they cannot, and reserved words.
fn check_functions(tree: &Tree) -> Result<(), ExpressionError> {
    tree.visit(&mut |part| match part {
        Tree::Call(name, _) if !FUNCTIONS.iter().any(|(known, _)| known == name) => {
            Err(ExpressionError::UnknownFunction(name.clone()))
        }
        _ => Ok(()),
    })?;
    let misused = |name: &String| Err(ExpressionError::MisusedFunction(name.clone()));
    let is_alone = |part: &Tree| match part {
        Tree::Call(name, _) if name == SIZE => misused(name),
        _ => Ok(()),
    };
    is_alone(tree)?;
    tree.visit(&mut |part| match part {
        Tree::And(_) | Tree::Or(_) | Tree::Not(_) => part.parts().iter().try_for_each(is_alone),
        _ => part.parts().iter().try_for_each(|operand| match operand {
            Tree::Call(name, _) if name != SIZE => misused(name),
            _ => Ok(()),
        }),
    })?;
    tree.visit(&mut |part| match part {
        Tree::Path(path) => check_reserved(path),
        _ => Ok(()),
    })
}

fn build(tree: &Tree, placeholders: &mut Placeholders) -> Result<Condition, ExpressionError> {
    match tree {
        Tree::And(parts) => return both(parts, placeholders).map(Condition::And),
        Tree::Or(parts) => return both(parts, placeholders).map(Condition::Or),
        Tree::Not(part) => return Ok(Condition::Not(Box::new(build(part, placeholders)?))),
        _ => {}
    }
    let mut operands = Vec::new();
    for part in tree.parts() {
        operands.push(operand(part, placeholders)?);
    }
    match (tree, operands.as_slice()) {
        (Tree::Compare(comparison, _), [left, right]) => {
            compare(*comparison, left.clone(), right.clone())
        }
        (Tree::Between(_), [value, low, high]) => between(value.clone(), low.clone(), high.clone()),
        (Tree::In(_), [value, all @ ..]) => is_one_of(value.clone(), all.to_vec()),
        (Tree::Call(name, _), _) => call(name, &operands),
        // Whatever else there is was refused by the grammar.
        _ => Err(ExpressionError::Empty),
    }
}

fn both(
    parts: &[Tree; 2],
    placeholders: &mut Placeholders,
) -> Result<Vec<Condition>, ExpressionError> {
    parts.iter().map(|part| build(part, placeholders)).collect()
}

fn operand(tree: &Tree, placeholders: &mut Placeholders) -> Result<Operand, ExpressionError> {
    match tree {
        Tree::Path(path) => Path::resolve(path, placeholders).map(Operand::Path),
        Tree::Value(name) => placeholders.value(name).map(Operand::Value),
        Tree::Call(_, parts) => {
            let mut operands = Vec::new();
            for part in parts {
                operands.push(operand(part, placeholders)?);
            }
            size(operands)
        }
        _ => Err(ExpressionError::Empty),
    }
}

/// How large something is: the one operand of the function.
pub(crate) fn size(mut operands: Vec<Operand>) -> Result<Operand, ExpressionError> {
    check_count(SIZE, &operands)?;
    match operands.pop() {
        Some(of) if matches!(of.kind(), Some(Kind::Number | Kind::Bool | Kind::Null)) => {
            Err(wrong_kind(SIZE, of.kind()))
        }
        Some(of) => Ok(Operand::Size(Box::new(of))),
        None => Err(ExpressionError::Empty),
    }
}

/// That something is one of others, of which there are not too many.
pub(crate) fn is_one_of(value: Operand, all: Vec<Operand>) -> Result<Condition, ExpressionError> {
    if all.len() > IN_MAX {
        let (function, count) = ("IN".to_owned(), all.len() + 1);
        return Err(ExpressionError::OperandCount { function, count });
    }
    Ok(Condition::In(value, all))
}

/// That two compare so, if they can be.
pub(crate) fn compare(
    comparison: Comparison,
    left: Operand,
    right: Operand,
) -> Result<Condition, ExpressionError> {
    let operands = [left, right];
    check_distinct(comparison.sign(), &operands)?;
    if !matches!(comparison, Comparison::Equal | Comparison::Unequal) {
        check_ordered(comparison.sign(), &operands)?;
    }
    let [left, right] = operands;
    Ok(Condition::Compare(comparison, left, right))
}

/// That the first is between the others, if something can be.
pub(crate) fn between(
    value: Operand,
    low: Operand,
    high: Operand,
) -> Result<Condition, ExpressionError> {
    let operands = [value, low, high];
    check_ordered("BETWEEN", &operands)?;
    let [value, low, high] = operands;
    check_bounds(&low, &high)?;
    Ok(Condition::Between(value, low, high))
}

/// Only texts, numbers and bytes have an order.
fn check_ordered(operator: &str, operands: &[Operand]) -> Result<(), ExpressionError> {
    let is_unordered = |kind: &Kind| !matches!(kind, Kind::String | Kind::Number | Kind::Binary);
    match operands.iter().filter_map(Operand::kind).find(is_unordered) {
        Some(kind) => Err(wrong_kind(operator, Some(kind))),
        None => Ok(()),
    }
}

fn check_count(name: &str, operands: &[Operand]) -> Result<(), ExpressionError> {
    let count = operands.len();
    match FUNCTIONS.iter().any(|(known, wanted)| *known == name && *wanted == count) {
        true => Ok(()),
        false => Err(ExpressionError::OperandCount { function: name.to_owned(), count }),
    }
}

fn wrong_kind(function: &str, kind: Option<Kind>) -> ExpressionError {
    let kind = kind.map_or("{NS,SS,L,BS,N,M,B,BOOL,NULL,S}", Kind::name).to_owned();
    ExpressionError::OperandKind { function: function.to_owned(), kind }
}

fn check_distinct(operator: &str, operands: &[Operand]) -> Result<(), ExpressionError> {
    match operands {
        [Operand::Path(left), Operand::Path(right)] if left == right => {
            let (operator, path) = (operator.to_owned(), left.to_string());
            Err(ExpressionError::SameOperands { operator, path })
        }
        _ => Ok(()),
    }
}

fn check_bounds(low: &Operand, high: &Operand) -> Result<(), ExpressionError> {
    let (Operand::Value(low), Operand::Value(high)) = (low, high) else { return Ok(()) };
    let shown = |value: &Value| match value {
        Value::String(text) => format!("S:{text}"),
        Value::Number(number) => format!("N:{number}"),
        other => format!("{}:…", other.kind()),
    };
    let (lower, upper) = (shown(low), shown(high));
    if low.kind() != high.kind() {
        return Err(ExpressionError::BoundKinds { lower, upper });
    }
    match order(low, high) {
        Some(Ordering::Greater) => Err(ExpressionError::BoundOrder { lower, upper }),
        _ => Ok(()),
    }
}

/// Whether there is a function of this name that holds or does not.
pub(crate) fn is_test(name: &str) -> bool {
    name != SIZE && FUNCTIONS.iter().any(|(known, _)| *known == name)
}

/// A function that holds or does not.
pub(crate) fn call(name: &str, operands: &[Operand]) -> Result<Condition, ExpressionError> {
    check_count(name, operands)?;
    check_distinct(name, operands)?;
    let path = |operand: &Operand| match operand {
        Operand::Path(path) => Ok(Condition::Exists(path.clone())),
        _ => Err(ExpressionError::NotAPath(name.to_owned())),
    };
    match (name, operands) {
        ("attribute_exists", [operand]) => path(operand),
        ("attribute_not_exists", [operand]) => Ok(Condition::Not(Box::new(path(operand)?))),
        ("attribute_type", [of, kind]) => match kind {
            Operand::Value(Value::String(text)) => {
                let kind = Kind::from_name(text);
                let kind = kind.ok_or_else(|| ExpressionError::UnknownKind(text.clone()))?;
                Ok(Condition::IsKind(of.clone(), kind))
            }
            other => Err(wrong_kind(name, other.kind())),
        },
        ("begins_with", [value, begin]) => {
            let is_wrong = |kind: &Kind| !matches!(kind, Kind::String | Kind::Binary);
            match operands.iter().filter_map(Operand::kind).find(is_wrong) {
                Some(kind) => Err(wrong_kind(name, Some(kind))),
                None => Ok(Condition::BeginsWith(value.clone(), begin.clone())),
            }
        }
        ("contains", [value, part]) => Ok(Condition::Contains(value.clone(), part.clone())),
        _ => Err(ExpressionError::UnknownFunction(name.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Value {
        Value::String(text.to_owned())
    }

    fn number(value: u64) -> Value {
        Value::Number(value.into())
    }

    fn placeholders() -> Placeholders {
        let values = [
            (":a", text("a")),
            (":abc", text("abc")),
            (":n", number(3)),
            (":kind", text("SS")),
            (":true", Value::Bool(true)),
        ];
        let values = values.map(|(name, value)| (name.to_owned(), value)).into_iter().collect();
        let names = [("#size".to_owned(), "size".to_owned())].into();
        Placeholders::new(Some(names), Some(values)).expect("they are fine")
    }

    fn item() -> Item {
        let map = Item::from_iter([("size".to_owned(), text("xyz"))]);
        let item = [
            ("t", text("abcd")),
            ("n", number(3)),
            ("ss", Value::string_set(vec!["a".into(), "b".into()]).expect("a set")),
            ("m", Value::Map(map)),
            ("l", Value::List(vec![number(3), text("abc")])),
        ];
        item.map(|(name, value)| (name.to_owned(), value)).into_iter().collect()
    }

    #[test]
    fn the_deepest_condition_fits_on_the_stack() {
        let source = format!("{}n = :n{}", "NOT (".repeat(299), ")".repeat(299));
        let condition = Condition::parse(&source, &mut placeholders()).expect("it is fine");
        assert!(!condition.holds(&item()));
        assert_eq!(condition.clone().attributes(), ["n"]);
    }

    #[test]
    fn what_holds_holds() {
        let holds = [
            "t > :abc AND n = :n",
            "n <> :a AND nothing <> :a",
            "NOT nothing = :a",
            "NOT nothing = elsewhere",
            "n BETWEEN :n AND :n",
            "t IN (:a, n, t)",
            "attribute_exists(m.#size) AND attribute_not_exists(m.elsewhere)",
            "attribute_type(ss, :kind)",
            "begins_with(t, :abc)",
            "contains(t, :a) AND contains(ss, :a) AND contains(l, :abc) AND contains(l, :n)",
            "size(m.#size) = :n AND size(l) < :n",
            "NOT size(n) = :n",
            "l[0] = n AND l[1] = :abc",
            "(n = :a OR t = :abc OR ss <> :true)",
        ];
        for source in holds {
            let condition = Condition::parse(source, &mut placeholders()).expect(source);
            assert!(condition.holds(&item()), "{source}");
            assert!(!Condition::Not(Box::new(condition)).holds(&item()), "{source}");
        }
    }

    #[test]
    fn what_cannot_be_asked_is_refused() {
        let cases = [
            ("foo(t)", "Invalid function name; function: foo"),
            (
                "size(t)",
                "The function is not allowed to be used this way in an expression; function: size",
            ),
            (
                "contains(t, :a) = :true",
                "The function is not allowed to be used this way in an expression; function: contains",
            ),
            ("status = :a", "Attribute name is a reserved keyword; reserved keyword: status"),
            (
                "#x = :a",
                "An expression attribute name used in the document path is not defined; attribute name: #x",
            ),
            (
                "t = :x",
                "An expression attribute value used in expression is not defined; attribute value: :x",
            ),
            (
                "contains(t)",
                "Incorrect number of operands for operator or function; operator or function: contains, number of operands: 1",
            ),
            (
                "t = t",
                "The first operand must be distinct from the remaining operands for this operator or function; operator: =, first operand: [t]",
            ),
            (
                "attribute_exists(:a)",
                "Operator or function requires a document path; operator or function: attribute_exists",
            ),
            (
                "begins_with(t, :n)",
                "Incorrect operand type for operator or function; operator or function: begins_with, operand type: N",
            ),
            (
                "t <= :true",
                "Incorrect operand type for operator or function; operator or function: <=, operand type: BOOL",
            ),
            (
                "t BETWEEN :true AND :true",
                "Incorrect operand type for operator or function; operator or function: BETWEEN, operand type: BOOL",
            ),
            (
                "attribute_type(t, :a)",
                "Invalid attribute type name found; type: a, valid types: {B,NULL,SS,BOOL,L,BS,N,NS,S,M}",
            ),
            (
                "t BETWEEN :abc AND :a",
                "The BETWEEN operator requires upper bound to be greater than or equal to lower bound; lower bound operand: AttributeValue: {S:abc}, upper bound operand: AttributeValue: {S:a}",
            ),
        ];
        for (source, expected) in cases {
            let refused = Condition::parse(source, &mut placeholders()).expect_err(source);
            assert_eq!(refused.to_string(), expected, "{source}");
        }
    }
}
