//! Expressions: what to test, to change, to look for and to return.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/Expressions.html>
//!
//! A text becomes tokens (`lexer`), then a tree (`syntax`), then, with what the request says that its names and values stand for
//! ([`Placeholders`]), a [`Condition`], an [`Update`], a [`Projection`] or a [`KeyCondition`]. Of several things wrong, the one is told that AWS
//! tells: first of all what cannot be parsed, then in the order in which each of these looks.
//!
//! The parser is written by hand: refusals name the token at which the text stops to make sense, and what is around it.

pub(crate) mod condition;
mod error;
mod key_condition;
pub mod legacy;
mod lexer;
pub(crate) mod path;
mod placeholders;
mod projection;
mod reserved;
mod syntax;
mod update;

pub use condition::{Comparison, Condition, Operand};
pub use error::{ExpressionError, ExpressionKind, UpdateError};
pub use key_condition::{KeyCondition, KeyConditionError, KeyConditions, SortCondition};
pub use path::{Path, Step};
pub use placeholders::{PlaceholderError, Placeholders};
pub use projection::Projection;
pub use update::{Action, SetOperand, SetValue, Update};
