//! What is wrong with statements, in the words of AWS.

use std::fmt;

use super::{Returning, lexer};
use crate::expression::ExpressionError;
use crate::number::NumberError;
use crate::value::ValueError;

/// Why a text is no statement.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StatementError {
    /// Over 8 KB.
    #[error("Statement size has exceeded the maximum allowed size of {max} bytes", max = lexer::LENGTH_MAX_BYTES)]
    TooLong,
    /// It breaks the grammar.
    #[error("Statement wasn't well formed, can't be processed: {0}")]
    Malformed(#[from] Malformed),
    /// It is well formed, and something in it makes no sense where it stands.
    #[error("{misuse} at {place}")]
    Misused {
        /// What.
        misuse: Misuse,
        /// Where.
        place: Place,
    },
    /// `FROM table t`
    #[error("Aliasing is not supported")]
    Alias,
    /// `FROM table.index.more`
    #[error("A path may contain at most 2 components in the FROM clause")]
    LongPath,
    /// `FROM ""`
    #[error("Path component cannot be an empty string")]
    EmptyName,
    /// `INSERT INTO table.index`
    #[error("FROM clause may only contain a single table name")]
    InsertIntoIndex,
    /// `UPDATE table.index`
    #[error("This operation is not supported on an index")]
    WriteToIndex,
    /// `DELETE … RETURNING ALL NEW *`
    #[error(
        "Invalid returning clause: {0}. Only RETURNING ALL OLD * is allowed in DELETE statements."
    )]
    DeleteReturning(Returning),
    /// More `?` than parameters, or less.
    #[error("Number of parameters in request and statement don't match.")]
    Parameters,
    /// `<<>>`
    #[error("Empty bags are not supported")]
    EmptySet,
    /// `<<1, 'a'>>`
    #[error(
        "Unsupported data type in Bag. DynamoDB only supports either numbers or strings in bags"
    )]
    MixedSet,
    /// A number that cannot be stored.
    #[error("{error} under root{key}")]
    Number {
        /// Why.
        error: NumberError,
        /// The way to it from the value that it is in: `.a[1]`.
        key: String,
    },
    /// A value that breaks another rule.
    #[error(transparent)]
    Value(#[from] ValueError),
    /// A condition that expressions could not have either.
    #[error(transparent)]
    Condition(#[from] ExpressionError),
}

/// What breaks the grammar.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// Something that is no token, or has no end. Of it nothing is told.
    #[error("")]
    Unreadable,
    /// It says neither what to read nor what to change.
    #[error("Expected data manipulation")]
    NoOperation,
    /// It goes on behind its end.
    #[error("Unexpected token after expression")]
    Leftover,
    /// A keyword where a name is meant: it must be quoted.
    #[error("Unexpected keyword")]
    Keyword,
    /// The same behind a dot, or something else that is no name.
    #[error("Invalid path dot component")]
    Step,
    /// A bracket is not closed; which.
    #[error("Expected {0}")]
    Open(&'static str),
    /// Anything else that stands where it cannot, or is missing.
    #[error("Unexpected term")]
    Term,
    /// Parentheses in parentheses, and so on.
    #[error("it is nested too deeply")]
    TooDeep,
}

/// What makes no sense where it stands.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Misuse {
    /// `SELECT size(a)`
    #[error("Unexpected path component")]
    Column,
    /// No such function in conditions.
    #[error("Unrecognized function: {0}")]
    Function(String),
    /// A function or a name where a value is meant.
    #[error("Unsupported data type: {name} under key root{key}")]
    NoValue {
        /// What it is called.
        name: String,
        /// The way to it, as in [`StatementError::Number`].
        key: String,
    },
    /// `SET a = set_add(b, …)`; the name of the function.
    #[error("The first argument to {0} must equal the assignment value")]
    OtherTarget(String),
    /// `SET a = set_add(a, 1)`
    #[error("The second argument to {0} must be a value with type SET")]
    NoSet(String),
    /// `SET a = set_add(a)`
    #[error("{0} must have exactly two arguments")]
    ArgumentCount(String),
}

/// Where a token stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// From 1 on.
    pub line: usize,
    /// In characters, from 1 on.
    pub column: usize,
    /// In characters.
    pub length: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.line, self.column, self.length)
    }
}

impl StatementError {
    /// The same of a member of a map or list, which is told with the way to it.
    pub(super) fn of_member(mut self, step: &str) -> Self {
        if let Self::Number { key, .. }
        | Self::Misused { misuse: Misuse::NoValue { key, .. }, .. } = &mut self
        {
            key.insert_str(0, step);
        }
        self
    }
}
