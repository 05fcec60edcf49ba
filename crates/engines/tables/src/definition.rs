//! What a table is: its keys, and those of its indexes.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_CreateTable.html>

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::schema::place::FIRST_LOG;
use crate::value::{Item, Kind, Value};

/// Most partition keys, and most sort keys, of a global index. A table and a local index have one of each at most.
pub(crate) const GLOBAL_KEYS_MAX: usize = 4;
/// Longest partition and sort keys, all together.
pub(crate) const PARTITION_MAX_BYTES: usize = 2048;
pub(crate) const SORT_MAX_BYTES: usize = 1024;

/// What a key attribute can be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeyKind {
    /// Text.
    #[serde(rename = "S")]
    String,
    /// A number.
    #[serde(rename = "N")]
    Number,
    /// Bytes.
    #[serde(rename = "B")]
    Binary,
}

/// A key attribute.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyAttribute {
    /// Its name.
    pub name: String,
    /// What it is.
    pub kind: KeyKind,
}

impl KeyAttribute {
    /// What an item has of it, with its name.
    pub(crate) fn of(&self, item: &Item) -> Option<(String, Value)> {
        item.get(&self.name).map(|value| (self.name.clone(), value.clone()))
    }
}

/// The attributes that say where an item is.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Keys {
    /// Items that share them all lie together.
    #[serde(serialize_with = "store_keys", deserialize_with = "read_keys")]
    pub partition: Vec<KeyAttribute>,
    /// Their order: by the first, then by the second. None where there is one item at most.
    #[serde(serialize_with = "store_keys", deserialize_with = "read_keys")]
    pub sort: Vec<KeyAttribute>,
}

/// Which attributes an index has of an item, beside the keys of both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Projected {
    /// All.
    All,
    /// No others.
    KeysOnly,
    /// These.
    Include(BTreeSet<String>),
}

/// An index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// Its name.
    pub name: String,
    /// Its entries lie under it. Another index of the table, later under the same name, has another.
    pub number: u16,
    /// By which it is ordered.
    pub keys: Keys,
    /// What it has of each item.
    pub projected: Projected,
    /// Whether items that were there before it are still to be added: nobody may read it yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_filling: bool,
}

/// A table's keys and indexes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// Of the table itself.
    pub keys: Keys,
    /// Indexes with the table's partition key.
    pub local: Vec<Index>,
    /// Indexes with keys of their own.
    pub global: Vec<Index>,
    /// The number of the next index.
    pub next_index: u16,
}

/// Why an item cannot be in a table, or a key cannot be of one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// An item without its key.
    #[error("One or more parameter values were invalid: Missing the key {0} in the item")]
    Missing(String),
    /// A key of another kind.
    #[error(
        "One or more parameter values were invalid: Type mismatch for key {name} expected: {expected} actual: {actual}"
    )]
    Mismatch {
        /// Of what.
        name: String,
        /// What it is to be.
        expected: KeyKind,
        /// What it is.
        actual: Kind,
    },
    /// The same in an index.
    #[error(
        "One or more parameter values were invalid: Type mismatch for Index Key {name} Expected: {expected} Actual: {actual} IndexName: {index}"
    )]
    IndexMismatch {
        /// Of what.
        name: String,
        /// What it is to be.
        expected: KeyKind,
        /// What it is.
        actual: Kind,
        /// Where.
        index: String,
    },
    /// A key that says nothing.
    #[error(
        "One or more parameter values are not valid. The AttributeValue for a key attribute cannot contain an empty {kind} value. Key: {name}"
    )]
    Empty {
        /// `string` or `binary`
        kind: &'static str,
        /// Of what.
        name: String,
    },
    /// The same in an index.
    #[error(
        "One or more parameter values are not valid. A value specified for a secondary index key is not supported. The AttributeValue for a key attribute cannot contain an empty {kind} value. IndexName: {index}, IndexKey: {name}"
    )]
    IndexEmpty {
        /// `string` or `binary`
        kind: &'static str,
        /// Of what.
        name: String,
        /// Where.
        index: String,
    },
    /// Over 2 KB.
    #[error(
        "One or more parameter values were invalid: Size of hashkey has exceeded the maximum size limit of{PARTITION_MAX_BYTES} bytes"
    )]
    PartitionTooLong,
    /// The same of several together.
    #[error(
        "One or more parameter values were invalid: Aggregated size of all hash keys has exceeded the size limit of {PARTITION_MAX_BYTES} bytes"
    )]
    PartitionsTooLong,
    /// Over 1 KB.
    #[error(
        "One or more parameter values were invalid: Aggregated size of all range keys has exceeded the size limit of {SORT_MAX_BYTES} bytes"
    )]
    SortTooLong,
    /// A key with other attributes than the table has.
    #[error("The provided key element does not match the schema")]
    OtherSchema,
}

impl KeyKind {
    /// The kind of values.
    pub fn kind(self) -> Kind {
        match self {
            Self::String => Kind::String,
            Self::Number => Kind::Number,
            Self::Binary => Kind::Binary,
        }
    }
}

impl fmt::Display for KeyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.kind(), f)
    }
}

impl Keys {
    /// In their order.
    pub fn all(&self) -> impl Iterator<Item = &KeyAttribute> {
        self.partition.iter().chain(&self.sort)
    }

    /// What `item` has of them.
    pub(crate) fn of(&self, item: &Item) -> Item {
        self.all().filter_map(|key| key.of(item)).collect()
    }

    /// Checks that what `item` has of them is not too long.
    pub(crate) fn check_sizes(&self, item: &Item) -> Result<(), KeyError> {
        let size = |key: &KeyAttribute| item.get(&key.name).map_or(0, Value::size);
        if self.partition.iter().map(size).any(|size| size > PARTITION_MAX_BYTES) {
            return Err(KeyError::PartitionTooLong);
        }
        if self.partition.iter().map(size).sum::<usize>() > PARTITION_MAX_BYTES {
            return Err(KeyError::PartitionsTooLong);
        }
        if self.sort.iter().map(size).sum::<usize>() > SORT_MAX_BYTES {
            return Err(KeyError::SortTooLong);
        }
        Ok(())
    }
}

/// As the record of a table has them: one alone, several in a list, none as `null`.
fn store_keys<S: Serializer>(keys: &[KeyAttribute], serializer: S) -> Result<S::Ok, S::Error> {
    match keys {
        [] => serializer.serialize_none(),
        [one] => one.serialize(serializer),
        several => several.serialize(serializer),
    }
}

/// Reads what [`store_keys`] wrote.
fn read_keys<'a, D: Deserializer<'a>>(deserializer: D) -> Result<Vec<KeyAttribute>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Stored {
        One(KeyAttribute),
        Several(Vec<KeyAttribute>),
    }
    Ok(match Option::deserialize(deserializer)? {
        None => Vec::new(),
        Some(Stored::One(key)) => vec![key],
        Some(Stored::Several(keys)) => keys,
    })
}

impl Index {
    /// What it has of an item of a table with these keys; `None` when the item lacks a key of the index, and so is not in it.
    pub fn entry(&self, item: &Item, table: &Keys) -> Option<Item> {
        let copied = |(name, value): (&String, &Value)| (name.clone(), value.clone());
        self.has(item).then(|| self.projected(item, table).map(copied).collect())
    }

    /// What [`Self::entry`] counts, in bytes.
    pub(crate) fn entry_size(&self, item: &Item, table: &Keys) -> Option<usize> {
        let size = |(name, value): (&String, &Value)| name.len() + value.size();
        self.has(item).then(|| self.projected(item, table).map(size).sum())
    }

    /// The keys of an item, those of the table and its own.
    pub(crate) fn keys_of(&self, item: &Item, table: &Keys) -> Item {
        self.keys.all().chain(table.all()).filter_map(|key| key.of(item)).collect()
    }

    /// Whether an item is in it. One that was there before the index may have something that is no key.
    fn has(&self, item: &Item) -> bool {
        let is_key = |key: &KeyAttribute| {
            let value = item.get(&key.name).filter(|value| value.kind() == key.kind.kind());
            value.is_some_and(|value| emptiness(value).is_none())
        };
        self.keys.all().all(is_key) && self.keys.check_sizes(item).is_ok()
    }

    fn projected<'a>(
        &'a self,
        item: &'a Item,
        table: &'a Keys,
    ) -> impl Iterator<Item = (&'a String, &'a Value)> {
        item.iter().filter(|(name, _)| self.projects(name, table))
    }

    /// Whether it has this attribute of the items of a table with these keys.
    pub(crate) fn projects(&self, attribute: &str, table: &Keys) -> bool {
        let is_key = || self.keys.all().chain(table.all()).any(|key| key.name == attribute);
        match &self.projected {
            Projected::All => true,
            Projected::KeysOnly => is_key(),
            Projected::Include(names) => names.contains(attribute) || is_key(),
        }
    }
}

impl Definition {
    /// A number that no index and no stream of the table has or had; `None` when there is none left.
    pub(crate) fn take_number(&mut self) -> Option<u16> {
        let number = Some(self.next_index).filter(|number| *number < FIRST_LOG)?;
        self.next_index = number + 1;
        Some(number)
    }

    /// Local indexes, then global ones.
    pub fn indexes(&self) -> impl Iterator<Item = &Index> {
        self.local.iter().chain(&self.global)
    }

    /// Those of the table, and of its indexes.
    pub(crate) fn all_keys(&self) -> impl Iterator<Item = &KeyAttribute> {
        self.keys.all().chain(self.indexes().flat_map(|index| index.keys.all()))
    }

    /// Checks that an item has the keys of the table, and that what it has of the indexes' keys can be one.
    ///
    /// # Errors
    /// [`KeyError`].
    pub fn check_item(&self, item: &Item) -> Result<(), KeyError> {
        for key in self.keys.all() {
            let value = item.get(&key.name).ok_or_else(|| KeyError::Missing(key.name.clone()))?;
            if value.kind() != key.kind.kind() {
                let (name, expected, actual) = (key.name.clone(), key.kind, value.kind());
                return Err(KeyError::Mismatch { name, expected, actual });
            }
        }
        self.check_key_values(item)?;
        for index in self.indexes() {
            for key in index.keys.all() {
                let Some(value) = item.get(&key.name) else { continue };
                let (name, index) = (key.name.clone(), index.name.clone());
                if value.kind() != key.kind.kind() {
                    let (expected, actual) = (key.kind, value.kind());
                    return Err(KeyError::IndexMismatch { name, expected, actual, index });
                }
                if let Some(kind) = emptiness(value) {
                    return Err(KeyError::IndexEmpty { kind, name, index });
                }
            }
            index.keys.check_sizes(item)?;
        }
        Ok(())
    }

    /// Checks that `key` is a key of this table, and nothing more.
    ///
    /// # Errors
    /// [`KeyError`].
    pub fn check_key(&self, key: &Item) -> Result<(), KeyError> {
        let is_there = |attribute: &KeyAttribute| {
            key.get(&attribute.name).is_some_and(|value| value.kind() == attribute.kind.kind())
        };
        if key.len() != self.keys.all().count() || !self.keys.all().all(is_there) {
            return Err(KeyError::OtherSchema);
        }
        self.check_key_values(key)
    }

    fn check_key_values(&self, item: &Item) -> Result<(), KeyError> {
        let value = |key: &KeyAttribute| item.get(&key.name);
        for key in self.keys.all() {
            if let Some(kind) = value(key).and_then(emptiness) {
                return Err(KeyError::Empty { kind, name: key.name.clone() });
            }
        }
        self.keys.check_sizes(item)
    }
}

/// What it is, when it is empty and must not be.
fn emptiness(value: &Value) -> Option<&'static str> {
    match value {
        Value::String(text) if text.is_empty() => Some("string"),
        Value::Binary(bytes) if bytes.is_empty() => Some("binary"),
        _ => None,
    }
}

#[cfg(test)]
pub(crate) mod testing {
    use super::*;

    /// Keys with these names.
    pub(crate) fn keys(partition: &[(&str, KeyKind)], sort: &[(&str, KeyKind)]) -> Keys {
        let key = |&(name, kind): &(&str, KeyKind)| KeyAttribute { name: name.to_owned(), kind };
        Keys {
            partition: partition.iter().map(key).collect(),
            sort: sort.iter().map(key).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::testing::definition;

    fn text(text: &str) -> Value {
        Value::String(text.to_owned())
    }

    fn item(attributes: &[(&str, Value)]) -> Item {
        attributes.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect()
    }

    #[test]
    fn keys_are_so_long_together() {
        use KeyKind::String;
        let keys = testing::keys(&[("a", String), ("b", String)], &[("c", String), ("d", String)]);
        let check = |lengths: [usize; 4]| {
            let values = lengths.map(|length| text(&"x".repeat(length)));
            let names = ["a", "b", "c", "d"].map(str::to_owned);
            keys.check_sizes(&names.into_iter().zip(values).collect())
        };
        assert_eq!(check([1024, 1024, 512, 512]), Ok(()));
        assert_eq!(check([2049, 1, 1, 1]), Err(KeyError::PartitionTooLong));
        assert_eq!(check([1025, 1024, 1, 1]), Err(KeyError::PartitionsTooLong));
        assert_eq!(check([1, 1, 513, 512]), Err(KeyError::SortTooLong));
    }

    #[test]
    fn items_have_the_keys_of_their_table() {
        let definition = definition();
        let check = |attributes: &[(&str, Value)]| {
            definition.check_item(&item(attributes)).map_err(|error| error.to_string())
        };
        let begin = "One or more parameter values were invalid: ";
        assert_eq!(check(&[("a", text("1")), ("x", Value::Null)]), Ok(()));
        assert_eq!(
            check(&[("b", text("1"))]),
            Err(format!("{begin}Missing the key a in the item"))
        );
        assert_eq!(
            check(&[("a", Value::Null)]),
            Err(format!("{begin}Type mismatch for key a expected: S actual: NULL"))
        );
        assert_eq!(
            check(&[("a", text(""))]),
            Err(
                "One or more parameter values are not valid. The AttributeValue for a key attribute cannot contain an empty string value. Key: a"
                    .to_owned()
            )
        );
        assert_eq!(
            check(&[("a", text("1")), ("b", Value::Bool(true))]),
            Err(format!(
                "{begin}Type mismatch for Index Key b Expected: S Actual: BOOL IndexName: g"
            ))
        );
        assert!(check(&[("a", text("1")), ("b", text(""))]).is_err());
        let long = text(&"k".repeat(2049));
        assert_eq!(definition.check_key(&item(&[("a", long)])), Err(KeyError::PartitionTooLong));
        for other in [&[][..], &[("b", text("1"))], &[("a", text("1")), ("b", text("1"))]] {
            assert_eq!(definition.check_key(&item(other)), Err(KeyError::OtherSchema));
        }
    }

    #[test]
    fn indexes_have_what_was_asked_for() {
        let definition = definition();
        let entry = |attributes: &[(&str, Value)]| {
            definition.global[0].entry(&item(attributes), &definition.keys)
        };
        let all = [("a", text("1")), ("b", text("2")), ("x", text("3")), ("y", text("4"))];
        assert_eq!(entry(&all), Some(item(&all[..3])));
        assert_eq!(entry(&all[..1]), None);
    }
}
