//! How the items of a statement are found: by their keys, where its condition says what these are.
//!
//! Statements read tables, and indexes that have one partition key and at most one sort key, as tables do.

use crate::definition::{KeyAttribute, Keys};
use crate::expression::{Comparison, Condition, KeyCondition, Operand, Path, SortCondition, Step};
use crate::value::{Item, Kind, Value};

/// Most branches that are looked up. When a condition has more, less of it says where items are, and all of it is tested anyway.
const BRANCHES_MAX: usize = 100;

/// What a condition says of the keys, or what one of the parts does that `OR` joins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Branch<'a> {
    /// `None` when it may be any.
    pub(crate) partition: Option<&'a Value>,
    sort: Option<Bounds<'a>>,
}

/// What a key is to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bounds<'a> {
    Is(Comparison, &'a Value),
    Between(&'a Value, &'a Value),
    BeginsWith(&'a Value),
}

/// The branches of a condition: whatever it holds for is in one of them. There is none when it can hold for nothing.
pub(crate) fn branches<'a>(condition: &'a Condition, keys: &Keys) -> Vec<Branch<'a>> {
    let any = || vec![Branch::default()];
    let found: Vec<Branch<'_>> = match condition {
        Condition::And(all) => {
            return all.iter().fold(any(), |found, one| joined(found, branches(one, keys)));
        }
        Condition::Or(all) => all.iter().flat_map(|one| branches(one, keys)).collect(),
        one => {
            let Some((key, bounds)) = bounds(one, keys) else { return any() };
            let possible = bounds.into_iter().filter(|bounds| bounds.fit(key));
            possible.map(|bounds| Branch::of(keys.partition.contains(key), bounds)).collect()
        }
    };
    let is_any = found.len() > BRANCHES_MAX || found.contains(&Branch::default());
    if is_any { any() } else { found }
}

/// Whether it is known which partitions these are in.
pub(crate) fn have_partitions(branches: &[Branch<'_>]) -> bool {
    branches.iter().all(|branch| branch.partition.is_some())
}

/// Whether what these look for lies in this order: that of the keys, or the opposite when `is_backward`.
pub(crate) fn is_in_order(
    order: &[(String, bool)],
    branches: &[Branch<'_>],
    keys: &Keys,
    is_backward: bool,
) -> bool {
    let mut partitions = branches.iter().map(|branch| branch.partition);
    let first = partitions.next();
    // What is the same for all items puts them into no order.
    let fixed = if partitions.all(|one| Some(one) == first) { keys.partition.len() } else { 0 };
    let ordering: Vec<&KeyAttribute> = keys.all().skip(fixed).collect();
    let orders = |name: &String| ordering.iter().any(|key| key.name == *name);
    let mut asked = order.iter().filter(|(name, _)| orders(name)).zip(&ordering);
    asked.all(|((name, is_descending), key)| *name == key.name && *is_descending == is_backward)
}

/// The key of the one item that a condition can hold for. `None` when it may be another one.
pub(crate) fn whole_key(condition: &Condition, keys: &Keys) -> Option<Item> {
    let found = branches(condition, keys);
    let [Branch { partition, sort }] = found.as_slice() else { return None };
    let sort = match sort {
        Some(Bounds::Is(Comparison::Equal, value)) => Some(*value),
        _ => None,
    };
    let key =
        |(key, value): (&KeyAttribute, Option<&Value>)| Some((key.name.clone(), value?.clone()));
    keys.all().zip([*partition, sort]).map(key).collect()
}

/// Whether a condition that has a whole key tests nothing else.
pub(crate) fn is_key_alone(condition: &Condition, keys: &Keys) -> bool {
    let all = conjuncts(condition);
    let is_plain = |one: &&Condition| matches!(one, Condition::Compare(..) | Condition::In(..));
    all.len() == keys.all().count() && all.iter().all(is_plain)
}

/// The attributes that are tested of items whose partition is known from another part of the condition.
pub(crate) fn tested_beside_partition<'a>(condition: &'a Condition, keys: &Keys) -> Vec<&'a str> {
    let mut all = conjuncts(condition);
    let Some(at) = all.iter().position(|one| have_partitions(&branches(one, keys))) else {
        return Vec::new();
    };
    all.remove(at);
    all.into_iter().flat_map(Condition::attributes).collect()
}

/// What a statement tells of an item, each under the last name of its path; of a member of a list, under `_` and its place among the columns.
pub fn columns(paths: &[Path], item: &Item) -> Item {
    let column = |(number, path): (usize, &Path)| {
        let name = match path.steps.last() {
            None => path.attribute.clone(),
            Some(Step::Name(name)) => name.clone(),
            Some(Step::Index(_)) => format!("_{}", number + 1),
        };
        Some((name, path.find(item)?.clone()))
    };
    paths.iter().enumerate().filter_map(column).collect()
}

/// What must all hold.
fn conjuncts(condition: &Condition) -> Vec<&Condition> {
    match condition {
        Condition::And(all) => all.iter().flat_map(conjuncts).collect(),
        one => vec![one],
    }
}

/// Where both hold. When that is in too many branches, one of the two is left to test the items with.
fn joined<'a>(left: Vec<Branch<'a>>, right: Vec<Branch<'a>>) -> Vec<Branch<'a>> {
    if left.len() * right.len() > BRANCHES_MAX {
        return if have_partitions(&right) { right } else { left };
    }
    left.iter().flat_map(|one| right.iter().map(move |other| one.and(other))).collect()
}

/// The key that a condition is about, and what it is to be: one of these. `None` when it says nothing that helps to find it.
fn bounds<'a, 'k>(
    condition: &'a Condition,
    keys: &'k Keys,
) -> Option<(&'k KeyAttribute, Vec<Bounds<'a>>)> {
    let key = |operand: &Operand| {
        let Operand::Path(path) = operand else { return None };
        keys.all().find(|key| path.steps.is_empty() && path.attribute == key.name)
    };
    match condition {
        Condition::Compare(Comparison::Unequal, ..) => None,
        Condition::Compare(how, of, Operand::Value(value)) => {
            Some((key(of)?, vec![Bounds::Is(*how, value)]))
        }
        Condition::Compare(how, Operand::Value(value), of) => {
            Some((key(of)?, vec![Bounds::Is(how.turned(), value)]))
        }
        Condition::Between(of, Operand::Value(low), Operand::Value(high)) => {
            Some((key(of)?, vec![Bounds::Between(low, high)]))
        }
        Condition::BeginsWith(of, Operand::Value(begin)) => {
            Some((key(of)?, vec![Bounds::BeginsWith(begin)]))
        }
        Condition::In(of, all) => {
            let value = |one: &'a Operand| match one {
                Operand::Value(value) => Some(Bounds::Is(Comparison::Equal, value)),
                _ => None,
            };
            Some((key(of)?, all.iter().map(value).collect::<Option<_>>()?))
        }
        _ => None,
    }
}

impl<'a> Branch<'a> {
    fn of(is_partition: bool, bounds: Bounds<'a>) -> Self {
        match bounds {
            Bounds::Is(Comparison::Equal, value) if is_partition => {
                Self { partition: Some(value), sort: None }
            }
            _ if is_partition => Self::default(),
            bounds => Self { partition: None, sort: Some(bounds) },
        }
    }

    fn and(&self, other: &Self) -> Self {
        let sort = match (self.sort, other.sort) {
            (Some(one), Some(other)) => Some(one.and(other)),
            (one, other) => one.or(other),
        };
        Self { partition: self.partition.or(other.partition), sort }
    }

    /// What is looked for. `None` when it may be in any partition.
    pub(crate) fn condition(&self) -> Option<KeyCondition> {
        let partition = vec![self.partition?.clone()];
        let sort = self.sort.map(|bounds| match bounds {
            Bounds::Is(how, value) => SortCondition::Is(how, value.clone()),
            Bounds::Between(low, high) => SortCondition::Between(low.clone(), high.clone()),
            Bounds::BeginsWith(begin) => SortCondition::BeginsWith(begin.clone()),
        });
        Some(KeyCondition { partition, equal: Vec::new(), sort })
    }
}

impl Bounds<'_> {
    /// Whether a key can be so.
    fn fit(&self, key: &KeyAttribute) -> bool {
        let fits = |value: &Value| value.kind() == key.kind.kind();
        match self {
            Self::Is(_, value) => fits(value),
            Self::Between(low, high) => fits(low) && fits(high),
            Self::BeginsWith(begin) => fits(begin) && begin.kind() != Kind::Number,
        }
    }

    /// What both allow, and maybe more: items are tested anyway.
    fn and(self, other: Self) -> Self {
        use Comparison::{AtLeast, AtMost, Equal, Greater, Less};
        match (self, other) {
            (Self::Is(AtLeast | Greater, low), Self::Is(AtMost | Less, high))
            | (Self::Is(AtMost | Less, high), Self::Is(AtLeast | Greater, low)) => {
                Self::Between(low, high)
            }
            (_, Self::Is(Equal, _)) => other,
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::{KeyKind, testing};
    use crate::partiql::Statement;

    fn keys() -> Keys {
        testing::keys(&[("pk", KeyKind::String)], &[("sk", KeyKind::Number)])
    }

    fn condition(text: &str) -> Condition {
        let source = format!("SELECT * FROM t WHERE {text}");
        match Statement::parse(&source, Vec::new()) {
            Ok(Statement::Select(select)) => select.condition.expect("there is one"),
            other => panic!("{text}: {other:?}"),
        }
    }

    fn text(text: &str) -> Value {
        Value::String(text.to_owned())
    }

    fn number(number: u64) -> Value {
        Value::Number(number.into())
    }

    /// The branches in which a condition looks, each with its partition and what its sort key is to be.
    fn found(source: &str) -> Option<Vec<(Value, Option<SortCondition>)>> {
        let condition = condition(source);
        let one = |branch: &Branch<'_>| {
            let KeyCondition { mut partition, sort, .. } = branch.condition()?;
            Some((partition.pop()?, sort))
        };
        branches(&condition, &keys()).iter().map(one).collect()
    }

    #[test]
    fn keys_are_found_in_conditions() {
        let is = |how, value| Some(SortCondition::Is(how, number(value)));
        let equal = |value| is(Comparison::Equal, value);
        let between = || Some(SortCondition::Between(number(1), number(2)));
        let of = |partition, sort| (text(partition), sort);
        let cases = [
            ("pk = 'a'", vec![of("a", None)]),
            ("x = 1 AND (3 > sk AND 'a' = pk)", vec![of("a", is(Comparison::Less, 3))]),
            ("pk = 'a' AND sk BETWEEN 1 AND 2", vec![of("a", between())]),
            ("pk = 'a' AND sk <= 2 AND sk > 1", vec![of("a", between())]),
            ("pk = 'a' AND sk > 1 AND sk = 3", vec![of("a", equal(3))]),
            ("pk = 'a' AND sk <> 1", vec![of("a", None)]),
            ("pk = 'a' AND (sk = 1 OR x = 1)", vec![of("a", None)]),
            ("pk = 'a' AND (sk = 1 OR sk = 2)", vec![of("a", equal(1)), of("a", equal(2))]),
            ("sk IN [1, 2] AND pk = 'a'", vec![of("a", equal(1)), of("a", equal(2))]),
            ("pk IN ['a', 'b'] AND sk = 1", vec![of("a", equal(1)), of("b", equal(1))]),
            ("pk = 'a' AND sk = 1 OR pk = 'b'", vec![of("a", equal(1)), of("b", None)]),
            // Nothing can be so.
            ("pk = 1", vec![]),
            ("pk = 'a' AND sk = 'x'", vec![]),
        ];
        for (source, expected) in cases {
            assert_eq!(found(source), Some(expected), "{source}");
        }
        for any in ["sk = 1", "pk = 'a' OR sk = 1", "pk > 'a'", "NOT pk = 'a'", "pk = 'a' OR x = 1"]
        {
            assert_eq!(found(any), None, "{any}");
        }
    }

    #[test]
    fn no_more_branches_are_made_than_are_looked_up() {
        let all = |count: usize| (0..count).map(|n| n.to_string()).collect::<Vec<_>>().join(", ");
        let count = |source: String| found(&source).map(|found| found.len());
        assert_eq!(count(format!("pk = 'a' AND sk IN [{}]", all(100))), Some(100));
        assert_eq!(count(format!("sk IN [{}] AND pk IN ['a', 'b']", all(60))), Some(2));
        assert_eq!(count(format!("pk IN ['a', 'b'] AND sk IN [{}]", all(60))), Some(2));
    }

    #[test]
    fn one_order_is_that_of_the_keys() {
        let is_in_order = |text: &str, order: &[(&str, bool)], is_backward| {
            let condition = condition(text);
            let order = order.iter().map(|(name, descends)| ((*name).to_owned(), *descends));
            let found = branches(&condition, &keys());
            is_in_order(&order.collect::<Vec<_>>(), &found, &keys(), is_backward)
        };
        let some = "pk IN ['a', 'b']";
        assert!(is_in_order(some, &[("pk", true)], true));
        assert!(is_in_order(some, &[("pk", false), ("sk", false)], false));
        assert!(!is_in_order(some, &[("sk", false)], false));
        assert!(is_in_order("pk IN ['a', 'a']", &[("sk", false)], false));
        assert!(is_in_order("pk = 'a'", &[("pk", false), ("sk", true)], true));
    }

    #[test]
    fn one_item_has_a_whole_key() {
        let found = |text: &str| whole_key(&condition(text), &keys());
        let key = Item::from_iter([("pk".to_owned(), text("a")), ("sk".to_owned(), number(1))]);
        assert_eq!(found("pk = 'a' AND sk = 1 AND x > 2"), Some(key));
        for many in ["pk = 'a'", "pk = 'a' AND sk > 1", "pk = 'a' AND sk = 1 OR x = 1"] {
            assert_eq!(found(many), None, "{many}");
        }
        let is_alone = |text: &str| is_key_alone(&condition(text), &keys());
        assert!(is_alone("sk = 1 AND pk = 'a'"));
        assert!(!is_alone("pk = 'a' AND sk = 1 AND x IS MISSING"));
        // In the second branch nothing can be, but it is not the key alone that the first one tests.
        assert!(!is_alone("pk = 'a' AND (sk = 1 AND x = 2 OR sk = 'x')"));
    }

    #[test]
    fn what_is_tested_beside_the_partition_is_known() {
        let cases: [(&str, &[&str]); 5] = [
            ("pk = 'a' AND sk > 1", &["sk"]),
            ("pk IN ['a', 'b'] AND (x = 1 OR y.z = 2)", &["x", "y"]),
            ("NOT x = 1 AND pk = 'a'", &["x"]),
            ("x = 1 AND y = 2", &[]),
            ("(pk = 'a' AND x = 1) OR pk = 'b'", &[]),
        ];
        for (source, expected) in cases {
            assert_eq!(tested_beside_partition(&condition(source), &keys()), expected, "{source}");
        }
    }

    #[test]
    fn columns_have_names() {
        let Ok(Statement::Select(select)) =
            Statement::parse("SELECT a, b.c, b.l[1], b.none FROM t", Vec::new())
        else {
            panic!("it is fine")
        };
        let list = Value::List(vec![number(1), number(2)]);
        let b = Item::from_iter([("c".to_owned(), text("x")), ("l".to_owned(), list)]);
        let item = Item::from_iter([("a".to_owned(), number(0)), ("b".to_owned(), Value::Map(b))]);
        let told = columns(&select.columns.expect("there are some"), &item);
        let expected = [("_3", number(2)), ("a", number(0)), ("c", text("x"))];
        assert_eq!(
            told,
            expected.map(|(name, value)| (name.to_owned(), value)).into_iter().collect()
        );
    }
}
