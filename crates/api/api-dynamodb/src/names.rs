//! Names of tables and indexes: what AWS finds wrong with them, and how it measures them.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/HowItWorks.NamingRulesDataTypes.html>

use std::fmt;

use types::{AccountId, TableName};

use crate::error::ApiError;
use crate::validation::{Breaches, quoted};

const LEN_MIN: usize = 3;
const LEN_MAX: usize = 255;
const PATTERN: &str = "Member must satisfy regular expression pattern: [a-zA-Z0-9_.-]+";

/// A table that a request names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NamedTable {
    pub(crate) owner: AccountId,
    pub(crate) name: TableName,
    /// Its ARN, if the owner is not the caller's account.
    pub(crate) foreign_arn: Option<String>,
}

impl NamedTable {
    /// The shortest text that names it for the caller.
    pub(crate) fn as_str(&self) -> &str {
        self.foreign_arn.as_deref().unwrap_or(self.name.as_str())
    }

    pub(crate) fn is_foreign(&self) -> bool {
        self.foreign_arn.is_some()
    }
}

impl fmt::Display for NamedTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// What the name of an index breaks, or the one that a list of tables begins behind. They are counted in characters.
pub(crate) fn check(breaches: &mut Breaches, at: &str, name: Option<&str>) {
    let Some(name) = name else { return breaches.add("null", at, "Member must not be null") };
    for constraint in broken(name, name.chars().count()) {
        breaches.add(&quoted(name), at, constraint);
    }
}

/// Why a table cannot be named so, as requests for the table itself are told: all of it, and the length is that in UTF-16.
pub(crate) fn refused(table: &str) -> ApiError {
    let mut breaches = Breaches::default();
    for constraint in broken(table, table.encode_utf16().count()) {
        breaches.add(&quoted(table), "tableName", constraint);
    }
    breaches.told()
}

/// The same, as requests for items are told: the first reason alone, and the length is that in characters.
pub(crate) fn refused_for_items(table: &str) -> ApiError {
    let constraint = broken(table, table.chars().count()).into_iter().next();
    Breaches::one(&quoted(table), "tableName", constraint.unwrap_or_default())
}

/// The rules that a name breaks when it is so long.
fn broken(name: &str, len: usize) -> Vec<String> {
    let mut broken = Vec::new();
    if len < LEN_MIN {
        broken.push(format!("Member must have length greater than or equal to {LEN_MIN}"));
    } else if len > LEN_MAX {
        broken.push(format!("Member must have length less than or equal to {LEN_MAX}"));
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    if !name.bytes().all(is_allowed) {
        broken.push(PATTERN.to_owned());
    }
    broken
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_measured_by_who_asks() {
        let told = |error: ApiError| {
            let (_, body) = error.into_reply();
            let told = String::from_utf8(body).expect("text");
            ["greater than", "less than", "pattern"].map(|rule| told.contains(rule))
        };
        let of_index = |name: &str| {
            let mut breaches = Breaches::default();
            check(&mut breaches, "indexName", Some(name));
            told(breaches.told())
        };
        let (short, long) = ("😀".repeat(2), "😀".repeat(128));
        for (name, expected) in [
            (&short, [[false, false, true], [true, false, false], [true, false, true]]),
            (&long, [[false, true, true], [false, false, true], [false, false, true]]),
        ] {
            let found = [told(refused(name)), told(refused_for_items(name)), of_index(name)];
            assert_eq!(found, expected, "{name}");
        }
    }
}
