//! Prices, and the costs of usage. No cost is stored: each is computed from the history of usage and the price book.

mod bill;
mod book;
mod calendar;
mod charge;
pub mod csv;
mod focus;
mod money;
mod reader;
mod statement;
#[cfg(test)]
mod tests;
mod text_form;

pub use bill::{Bill, BillError};
pub use book::{PriceBook, PriceChange, PriceError, Prices};
pub use calendar::{Day, InvalidDate, Month};
pub use charge::{Charge, Item, Quantity, charges};
pub use money::{Currency, InvalidCurrency, InvalidMoney, Money};
pub use reader::CostReader;
pub use statement::{CostAmounts, CostLine, CostStatement, Grouping, InvalidGrouping};
