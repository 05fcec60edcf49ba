//! Tables: items as they are stored, and what clients write: values in JSON, numbers, expressions and statements.

use std::collections::BTreeMap;

use tables::expression::{Condition, KeyConditions, Placeholders, Projection, Update};
use tables::partiql::Statement;
use tables::{Item, Number, Value, codec, sortable};

use super::draw::Draw;

/// Stored bytes that are read as an item are what this item is written as: there is one way.
pub(super) fn stored_items(data: &[u8]) {
    if let Ok(item) = codec::decode(data) {
        assert_eq!(codec::encode(&item), data);
    }
}

/// An item in JSON comes back as itself, from JSON and from the store.
pub(super) fn json_items(data: &[u8]) {
    let Some(item) = api_dynamodb::fuzzing::item(data) else { return };
    let text = api_dynamodb::fuzzing::json(&item);
    assert_eq!(api_dynamodb::fuzzing::item(text.as_bytes()).as_ref(), Some(&item), "{text}");
    assert_eq!(codec::decode(&codec::encode(&item)).as_ref(), Ok(&item), "{text}");
}

/// Two texts: what is a number keeps its value as text and as a key, keys have the order of values, and sums do not
/// depend on an order.
pub(super) fn numbers(data: &[u8]) {
    let mut draw = Draw(data);
    let (Ok(a), Ok(b)) = (draw.text().parse::<Number>(), draw.text().parse::<Number>()) else {
        return;
    };
    let key = |number| {
        let mut key = Vec::new();
        sortable::encode(number, &mut key);
        key
    };
    for number in [a, b] {
        assert_eq!(number.to_string().parse().as_ref(), Ok(&number));
        assert_eq!(sortable::decode(&key(number)), Some((number, &[][..])));
        assert_eq!(number.minus(number), Ok(Number::ZERO));
    }
    assert_eq!(key(a).cmp(&key(b)), a.cmp(&b), "{a} and {b}");
    assert_eq!(a.plus(b), b.plus(a), "{a} and {b}");
}

/// A text as each kind of expression, and, where it is one, used on an item.
pub(super) fn expressions(data: &[u8]) {
    let source = String::from_utf8_lossy(data);
    let item = item();
    if let Ok(condition) = Condition::parse(&source, &mut placeholders()) {
        let holds = condition.holds(&item);
        let turned = Condition::parse(&format!("NOT ({source})"), &mut placeholders());
        // One more pair of parentheses may be one too many.
        if let Ok(turned) = turned {
            assert_eq!(turned.holds(&item), !holds, "{source}");
        }
    }
    if let Ok(update) = Update::parse(&source, &mut placeholders())
        && let Ok(new) = update.apply(&item)
    {
        assert_eq!(codec::decode(&codec::encode(&new)), Ok(new), "{source}");
    }
    if let Ok(projection) = Projection::parse(&source, &mut placeholders()) {
        let part = projection.apply(&item);
        assert!(part.keys().all(|name| item.contains_key(name)), "{source}");
    }
    let _ = KeyConditions::parse(&source, &mut placeholders());
}

/// How many parameters there are, and a statement.
pub(super) fn statements(data: &[u8]) {
    let mut draw = Draw(data);
    let parameters = vec![Value::String("p".to_owned()); usize::from(draw.u8() % 4)];
    let _ = Statement::parse(&String::from_utf8_lossy(draw.0), parameters);
}

fn item() -> Item {
    let one = Value::Number("1".parse().expect("a number"));
    let text = Value::String("text".to_owned());
    Item::from_iter([
        ("a".to_owned(), one.clone()),
        ("b".to_owned(), text.clone()),
        ("l".to_owned(), Value::List(vec![one.clone(), text.clone()])),
        (
            "m".to_owned(),
            Value::Map(Item::from_iter([("x".to_owned(), one), ("y".to_owned(), text)])),
        ),
        ("s".to_owned(), Value::string_set(vec!["u".to_owned(), "v".to_owned()]).expect("a set")),
    ])
}

fn placeholders() -> Placeholders {
    let names = BTreeMap::from([("#n".to_owned(), "m".to_owned())]);
    let values = Item::from_iter([
        (":v".to_owned(), Value::Number("2".parse().expect("a number"))),
        (":s".to_owned(), Value::string_set(vec!["u".to_owned()]).expect("a set")),
        (":l".to_owned(), Value::List(Vec::new())),
        (":t".to_owned(), Value::String("te".to_owned())),
    ]);
    Placeholders::new(Some(names), Some(values)).expect("right keys")
}

/// Items as they are stored.
pub(super) fn stored_item_seeds() -> Vec<Vec<u8>> {
    let read = |text: Vec<u8>| api_dynamodb::fuzzing::item(&text).expect("an item in JSON");
    let items = json_item_seeds().into_iter().map(read);
    items.chain([item(), Item::new()]).map(|item| codec::encode(&item)).collect()
}

/// Items in JSON, of every kind of value.
pub(super) fn json_item_seeds() -> Vec<Vec<u8>> {
    let texts = [
        r#"{"a":{"S":"\u00e9"},"b":{"N":"-12.5e3"},"c":{"B":"AAE="},"d":{"BOOL":false},"e":{"NULL":true}}"#,
        r#"{"f":{"L":[{"M":{"x":{"S":""}}},{"L":[]}]}}"#,
        r#"{"g":{"SS":["a","b"]},"h":{"NS":["1","2.0"]},"i":{"BS":["AA==","AQ=="]}}"#,
    ];
    texts.map(|text| text.as_bytes().to_vec()).to_vec()
}

/// Pairs of numbers.
pub(super) fn number_seeds() -> Vec<Vec<u8>> {
    let pairs = [
        ("0", "-0.0"),
        ("12.05", "-1e-130"),
        ("99999999999999999999999999999999999999", "1"),
        ("9.9999999999999999999999999999999999999E+125", "9E125"),
        ("+007", ".5"),
    ];
    let with_length = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
    pairs.map(|(a, b)| [with_length(a), with_length(b)].concat()).to_vec()
}

/// Expressions of every kind.
pub(super) fn expression_seeds() -> Vec<Vec<u8>> {
    let texts = [
        "a = :v OR NOT (attribute_exists(#n.x) AND b IN (:t, :v)) AND size(l) > :v",
        "begins_with(b, :t) OR contains(s, :t) OR attribute_type(a, :t) OR a BETWEEN :v AND :v",
        "SET a = a + :v, #n.x = if_not_exists(q, :l), l = list_append(l, :l) REMOVE l[0], #n.y ADD c :v DELETE s :s",
        "#n.x, l[1], a, b",
        "a = :v AND begins_with(b, :t)",
    ];
    texts.map(|text| text.as_bytes().to_vec()).to_vec()
}

/// Statements of every kind.
pub(super) fn statement_seeds() -> Vec<Vec<u8>> {
    let texts = [
        (0, r#"SELECT a, b.c[1] FROM "t"."i" WHERE a = 'x' AND b IN [1, 2.5e3] ORDER BY b DESC"#),
        (1, r#"INSERT INTO t VALUE {'a': ?, 'b': [1, {'c': <<'x', 'y'>>}], 'd': null}"#),
        (
            2,
            r#"UPDATE "t" SET a = ? SET b = list_append(b, [1]) REMOVE c WHERE a = ? RETURNING ALL OLD *"#,
        ),
        (0, "DELETE FROM t WHERE a = 'it''s' RETURNING ALL OLD *"),
        (0, r#"EXISTS(SELECT * FROM "t" WHERE a = 1 AND attribute_type(b, 'S'))"#),
    ];
    texts.map(|(count, text)| [&[count], text.as_bytes()].concat()).to_vec()
}
