//! Values as bytes whose order is that of the values, for keys of records. More may follow, other values too: no encoding is the beginning of
//! another of its kind.
//!
//! Text and bytes are as [`kv::encode_text`] has them, numbers so:
//!
//! ```text
//! zero      80
//! positive  81  magnitude + 130  (pair + 1)…  00
//! negative  the same of its amount, every bit turned
//! ```
//! The magnitude is the power of ten of the first digit, -130 to 125. A pair is two digits from the first one on, 1 to 99 (the first one 10 to
//! 99).

use crate::number::Number;
use crate::value::Value;

const ZERO: u8 = 0x80;
const POSITIVE: u8 = 0x81;
const MAGNITUDE_OFFSET: i64 = 130;
const END: u8 = 0;
/// What ends a text.
const END_OF_TEXT_BYTES: usize = 2;

/// Appends the bytes of a value that can be in a key: a text, a number or bytes. Nothing for others.
pub fn encode_value(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::String(text) => kv::encode_text(text, out),
        Value::Binary(bytes) => kv::encode_text(bytes, out),
        Value::Number(number) => encode(*number, out),
        _ => {}
    }
}

/// Appends what the bytes of all values have in front that begin with this text or these bytes. Nothing for others.
pub fn encode_beginning(value: &Value, out: &mut Vec<u8>) {
    if let Value::String(_) | Value::Binary(_) = value {
        encode_value(value, out);
        out.truncate(out.len() - END_OF_TEXT_BYTES);
    }
}

/// Appends the bytes of `number`: at most 22.
pub fn encode(number: Number, out: &mut Vec<u8>) {
    let turned = match number.signum() {
        0 => return out.push(ZERO),
        1 => 0,
        _ => 0xff,
    };
    let magnitude = (number.magnitude() + MAGNITUDE_OFFSET) as u8;
    let pairs = number.pairs().into_iter().map(|pair| pair + 1);
    let all = [POSITIVE, magnitude].into_iter().chain(pairs).chain([END]);
    out.extend(all.map(|byte| byte ^ turned));
}

/// Reads what [`encode`] wrote, and gives what is behind it. `None` for anything else.
pub fn decode(bytes: &[u8]) -> Option<(Number, &[u8])> {
    let (&first, rest) = bytes.split_first()?;
    let (signum, turned) = match first {
        ZERO => return Some((Number::ZERO, rest)),
        POSITIVE => (1, 0),
        _ if first == !POSITIVE => (-1, 0xff),
        _ => return None,
    };
    let (&magnitude, rest) = rest.split_first()?;
    let magnitude = i64::from(magnitude ^ turned) - MAGNITUDE_OFFSET;
    let end = rest.iter().position(|byte| byte ^ turned == END)?;
    let (pairs, rest) = rest.split_at(end);
    let pairs: Vec<u8> = pairs.iter().map(|pair| (pair ^ turned) - 1).collect();
    Some((Number::from_pairs(signum, magnitude, &pairs)?, rest.get(1..)?))
}

#[cfg(test)]
mod tests {
    use std::cmp::Ordering;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::number::testing::numbers;

    fn encoded(number: Number) -> Vec<u8> {
        let mut out = Vec::new();
        encode(number, &mut out);
        out
    }

    #[test]
    fn golden_bytes() {
        let cases: [(&str, &[u8]); 5] = [
            ("0", &[0x80]),
            ("1", &[0x81, 130, 11, 0]),
            ("-1", &[0x7e, !130, !11, 0xff]),
            ("12.05", &[0x81, 131, 13, 6, 0]),
            ("1E-130", &[0x81, 0, 11, 0]),
        ];
        for (text, bytes) in cases {
            assert_eq!(encoded(text.parse().expect("a number")), bytes, "{text}");
        }
    }

    /// Two values of one kind, which are often the same, and their order.
    fn pairs() -> impl Strategy<Value = (Value, Value, Ordering)> {
        let number = || prop_oneof![numbers(), Just(Number::ZERO)];
        let bytes = || vec(prop_oneof![Just(0), Just(1), Just(0xff)], 0..3);
        prop_oneof![
            ["[\\x00\\x01a]{0,2}"; 2].prop_map(|[one, two]| {
                let order = one.cmp(&two);
                (Value::String(one), Value::String(two), order)
            }),
            [bytes(), bytes()].prop_map(|[one, two]| {
                let order = one.cmp(&two);
                (Value::Binary(one.into()), Value::Binary(two.into()), order)
            }),
            [number(), number()].prop_map(|[one, two]| (
                Value::Number(one),
                Value::Number(two),
                one.cmp(&two)
            )),
        ]
    }

    proptest! {
        #[test]
        fn several_values_have_the_order_of_the_first_that_differ(pairs in vec(pairs(), 1..=4)) {
            let (mut one, mut two) = (Vec::new(), Vec::new());
            for (of_one, of_two, _) in &pairs {
                encode_value(of_one, &mut one);
                encode_value(of_two, &mut two);
            }
            let mut orders = pairs.iter().map(|(_, _, order)| *order);
            let order = orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal);
            prop_assert_eq!(one.cmp(&two), order);
            prop_assert!(order.is_eq() || !one.starts_with(&two));
        }

        #[test]
        fn order_and_value_are_kept(a in numbers(), b in numbers(), more: Vec<u8>) {
            let (mut one, two) = (encoded(a), encoded(b));
            prop_assert_eq!(one.cmp(&two), a.cmp(&b));
            prop_assert!(a == b || !one.starts_with(&two));
            prop_assert!(one.len() <= 22);
            one.extend(&more);
            prop_assert_eq!(decode(&one), Some((a, &more[..])));
        }

        #[test]
        fn any_bytes(bytes: Vec<u8>) {
            if let Some((number, rest)) = decode(&bytes) {
                prop_assert_eq!([&encoded(number)[..], rest].concat(), bytes);
            }
        }
    }
}
