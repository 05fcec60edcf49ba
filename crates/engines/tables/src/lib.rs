//! Tables of items, as DynamoDB has them: what a table and an item are, how large items count, how their keys are ordered, and the
//! expressions that read, test and change them.
//!
//! All but the [`engine`] is pure: values in, values out.
//!
//! What is refused is refused with the words of AWS, which applications and their tests look at. The words are the `#[error]` texts of
//! the error enums, and nowhere else.

pub mod access;
pub mod capacity;
pub mod check;
pub mod codec;
pub mod definition;
pub mod engine;
mod error;
pub mod expression;
pub mod holdings;
pub mod number;
pub mod partiql;
pub mod recovery;
pub mod schema;
pub mod settings;
pub mod sortable;
pub mod spec;
pub mod throughput;
pub mod value;

pub use error::{
    CreateError, DeleteError, Failure, ReadError, SiteError, StreamError, TransactError,
    UpdateTableError, WriteError,
};
pub use number::{Number, NumberError};
pub use value::{Item, Kind, Value, ValueError};
