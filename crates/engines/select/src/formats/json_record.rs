//! Parses one record of JSON, and keeps every digit of its numbers.
//!
//! `serde_json` rounds fractions and long integers to floats, and its feature `arbitrary_precision` would change every
//! other crate. The visitor therefore counts the numbers, and looks up the text of each rounded one.

use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::decimal::Decimal;
use crate::value::Node;

pub(super) fn parse(text: &[u8]) -> serde_json::Result<Node> {
    let mut json = serde_json::Deserializer::from_slice(text);
    let mut numbers = NumberTexts { rest: text, passed: 0 };
    let node = NodeSeed(&mut numbers).deserialize(&mut json)?;
    json.end().map(|()| node)
}

/// An upper bound of the memory that [`parse`] allocates. A vector begins with room for four items, and then doubles.
pub(super) fn tree_bytes(text: &[u8]) -> u64 {
    let cost = |byte: &u8| match byte {
        b'[' => 4 * size_of::<Node>(),
        b'{' => 4 * size_of::<(String, Node)>(),
        b',' => 2 * size_of::<Node>(),
        b':' => 2 * size_of::<String>(),
        _ => 1,
    };
    text.iter().map(cost).sum::<usize>() as u64
}

/// Follows the parser, so it reads only text that is valid JSON.
struct NumberTexts<'t> {
    rest: &'t [u8],
    /// The integers in `rest` that the parser has already delivered.
    passed: usize,
}

impl<'t> Iterator for NumberTexts<'t> {
    type Item = &'t [u8];

    fn next(&mut self) -> Option<&'t [u8]> {
        let mut at = 0;
        let mut is_in_string = false;
        loop {
            match self.rest.get(at)? {
                b'"' => is_in_string = !is_in_string,
                b'\\' => at += 1,
                b'-' | b'0'..=b'9' if !is_in_string => break,
                _ => {}
            }
            at += 1;
        }
        let is_part = |byte: &&u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
        let len = self.rest[at..].iter().take_while(is_part).count();
        let (number, rest) = self.rest[at..].split_at(len);
        self.rest = rest;
        Some(number)
    }
}

struct NodeSeed<'n, 't>(&'n mut NumberTexts<'t>);

impl<'de> DeserializeSeed<'de> for NodeSeed<'_, '_> {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Node, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for NodeSeed<'_, '_> {
    type Value = Node;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Node, E> {
        Ok(Node::Bool(flag))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Node, E> {
        self.0.passed += 1;
        Ok(Node::Int(number))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Node, E> {
        self.0.passed += 1;
        Ok(Node::whole(number.into()))
    }

    fn visit_f64<E: de::Error>(self, _: f64) -> Result<Node, E> {
        let passed = std::mem::take(&mut self.0.passed);
        let text = self.0.nth(passed).and_then(|text| str::from_utf8(text).ok());
        let number = text.and_then(Decimal::parse);
        number
            .map(Node::Decimal)
            .ok_or_else(|| E::custom("a number is malformed or has over 1,000 digits"))
    }

    fn visit_str<E>(self, text: &str) -> Result<Node, E> {
        Ok(Node::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut json: A) -> Result<Node, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = json.next_element_seed(NodeSeed(self.0))? {
            items.push(item);
        }
        Ok(Node::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut json: A) -> Result<Node, A::Error> {
        let mut members = Vec::new();
        while let Some(name) = json.next_key::<String>()? {
            members.push((name, json.next_value_seed(NodeSeed(self.0))?));
        }
        Ok(Node::Object(members))
    }
}
