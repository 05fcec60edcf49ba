//! Prices, and the costs of usage. No cost is stored: each is computed from the history of usage and the price book.

mod book;
mod calendar;
mod charge;
pub mod csv;
mod money;
mod text_form;

pub use book::{PriceBook, PriceChange, PriceError, Prices};
pub use calendar::{Day, InvalidDate, Month, timestamp};
pub use charge::{Charge, Item, Quantity, charges};
pub use money::{Currency, InvalidCurrency, InvalidMoney, Money};
