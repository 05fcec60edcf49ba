//! Amounts of money as integers, and the code of their currency.

use std::fmt;
use std::iter::Sum;
use std::ops::{Add, AddAssign};
use std::str::FromStr;

use crate::text_form::text_form;

/// The units in 1.
pub(crate) const ONE: u128 = 10u128.pow(Money::DECIMALS);
const CENT: u128 = ONE / 100;
const DECIMALS: usize = Money::DECIMALS as usize;

/// An amount of 0 or more in the currency of the price book. Its text, also in JSON, is a decimal such as `0.10`.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Money(u128);
text_form!(Money, "0.10");

/// The reason why a text is no amount of money.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMoney {
    /// `0,10`, `1,000`.
    #[error(
        "a comma can mark decimals or thousands: write a point for decimals, as in 0.10 or 1000"
    )]
    Comma,
    /// `-1`.
    #[error("a price cannot be negative: 0 makes it free")]
    Negative,
    /// More than [`Money::DECIMALS`] decimals.
    #[error("a price has at most 10 decimals")]
    TooPrecise,
    /// Beyond 128 bits.
    #[error("the number is too large")]
    TooLarge,
    /// `$0.10`, `1e-3`.
    #[error("a price is a plain number such as 0.10, without a currency, a unit or an exponent")]
    NoNumber,
}

impl Money {
    /// No money.
    pub const ZERO: Self = Self(0);
    /// The decimals of every amount.
    pub const DECIMALS: u32 = 10;

    /// From hundredths of the currency.
    pub const fn from_cents(cents: u128) -> Self {
        Self(cents.saturating_mul(CENT))
    }

    /// The amount times 10 to the power of [`Self::DECIMALS`].
    pub const fn units(self) -> u128 {
        self.0
    }

    /// Rounds half up to two decimals.
    #[must_use]
    pub const fn rounded(self) -> Self {
        Self::from_cents(self.0.saturating_add(CENT / 2) / CENT)
    }

    /// Rounds down to two decimals.
    #[must_use]
    pub const fn truncated(self) -> Self {
        Self::from_cents(self.0 / CENT)
    }

    /// The difference, or 0 if `other` is larger.
    #[must_use]
    pub const fn saturating_sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }

    /// Multiplies by a fraction, and rounds half up to [`Self::DECIMALS`].
    pub(crate) fn times(self, numerator: u128, denominator: u128) -> Self {
        Self(scale(self.0, numerator, denominator))
    }
}

/// `value * numerator / denominator`, rounded half up. It is exact while `value * denominator` and the result fit.
pub(crate) fn scale(value: u128, numerator: u128, denominator: u128) -> u128 {
    let denominator = denominator.max(1);
    let rest = value.saturating_mul(numerator % denominator).saturating_add(denominator / 2);
    value.saturating_mul(numerator / denominator).saturating_add(rest / denominator)
}

/// Writes units of `1 / ONE` with at least two decimals.
pub(crate) fn write_decimal(units: u128, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let decimals = format!("{:0DECIMALS$}", units % ONE);
    f.pad(&format!("{}.{:0<2}", units / ONE, decimals.trim_end_matches('0')))
}

impl fmt::Display for Money {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_decimal(self.0, f)
    }
}

impl FromStr for Money {
    type Err = InvalidMoney;

    fn from_str(text: &str) -> Result<Self, InvalidMoney> {
        let text = text.trim();
        if text.contains(',') {
            return Err(InvalidMoney::Comma);
        }
        if text.starts_with('-') {
            return Err(InvalidMoney::Negative);
        }
        let (whole, decimals) = text.split_once('.').unwrap_or((text, ""));
        let digits = [whole, decimals].concat();
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(InvalidMoney::NoNumber);
        }
        let decimals = decimals.trim_end_matches('0');
        if decimals.len() > DECIMALS {
            return Err(InvalidMoney::TooPrecise);
        }
        format!("{whole}{decimals:0<DECIMALS$}")
            .parse()
            .map(Self)
            .map_err(|_| InvalidMoney::TooLarge)
    }
}

impl Add for Money {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

impl AddAssign for Money {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sum for Money {
    fn sum<I: Iterator<Item = Self>>(amounts: I) -> Self {
        amounts.fold(Self::ZERO, Add::add)
    }
}

/// Three capital letters, as in ISO 4217. The default is `USD`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Currency([u8; 3]);
text_form!(Currency, "USD");

/// A text that is no currency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a currency is a code of three letters, such as USD or EUR")]
pub struct InvalidCurrency;

impl Default for Currency {
    fn default() -> Self {
        Self(*b"USD")
    }
}

impl fmt::Display for Currency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&String::from_utf8_lossy(&self.0))
    }
}

impl FromStr for Currency {
    type Err = InvalidCurrency;

    fn from_str(text: &str) -> Result<Self, InvalidCurrency> {
        let code = <[u8; 3]>::try_from(text.trim().to_ascii_uppercase().as_bytes()).ok();
        code.filter(|code| code.iter().all(u8::is_ascii_uppercase)).map(Self).ok_or(InvalidCurrency)
    }
}
