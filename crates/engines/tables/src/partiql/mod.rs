//! Statements in PartiQL: what they ask for, in the terms of expressions.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/ql-reference.html>
//!
//! Which items a condition picks by their keys says [`plan`]; the engine asks it once it knows the keys.

mod error;
mod keywords;
mod lexer;
mod parser;
pub(crate) mod plan;

use std::fmt;

pub use error::{Malformed, Misuse, Place, StatementError};
pub use plan::columns;

use crate::expression::{Condition, Path, Update};
use crate::value::Item;

/// A statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Statement {
    /// `SELECT …`
    Select(Select),
    /// `EXISTS(SELECT …)`: that something is found, as a condition of a transaction.
    Exists(Select),
    /// `INSERT INTO table VALUE item`: nothing may be there yet.
    Insert {
        /// Its name.
        table: String,
        /// What is put.
        item: Item,
    },
    /// `UPDATE table … WHERE …`
    Update {
        /// Its name.
        table: String,
        /// What changes.
        update: Update,
        /// Of which item.
        condition: Condition,
        /// What is told of it.
        returning: Option<Returning>,
    },
    /// `DELETE FROM table WHERE …`
    Delete {
        /// Its name.
        table: String,
        /// Which item.
        condition: Condition,
        /// What is told of it.
        returning: Option<Returning>,
    },
}

/// What is looked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Select {
    /// Where.
    pub table: String,
    /// In which index; `None` for the table itself.
    pub index: Option<String>,
    /// What is told; `None` for everything.
    pub columns: Option<Vec<Path>>,
    /// Which items; `None` for all.
    pub condition: Option<Condition>,
    /// Keys to order by, and whether the largest comes first.
    pub order: Vec<(String, bool)>,
}

/// `RETURNING`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Returning {
    /// Only what was changed, not all attributes.
    pub is_modified: bool,
    /// As it is afterwards, not as it was.
    pub is_new: bool,
}

/// As a statement has it.
impl fmt::Display for Returning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let which = if self.is_modified { "MODIFIED" } else { "ALL" };
        write!(f, "RETURNING {which} {} *", if self.is_new { "NEW" } else { "OLD" })
    }
}

impl Statement {
    /// The name of the table that it is about.
    pub fn table(&self) -> &str {
        match self {
            Self::Select(select) | Self::Exists(select) => &select.table,
            Self::Insert { table, .. }
            | Self::Update { table, .. }
            | Self::Delete { table, .. } => table,
        }
    }

    /// Reads one; `parameters` take the places of its `?`.
    ///
    /// # Errors
    /// [`StatementError`].
    pub fn parse(
        source: &str,
        parameters: Vec<crate::value::Value>,
    ) -> Result<Self, StatementError> {
        parser::parse(source, parameters)
    }
}
