//! Exact decimal numbers. The library's are unbounded, so `1e999999999 + 1` would take gigabytes; these have limits.

use std::cmp::Ordering;
use std::num::NonZeroU64;

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive as _, Zero as _};

use crate::error::{SelectError, SelectResult};

/// Of the digits of a number, and of the places by which its exponent shifts them.
pub(crate) const DIGITS_MAX: u64 = 1000;
/// The precision that AWS documents.
const QUOTIENT_DIGITS: u64 = 38;
/// Any number of so many digits fits an `i64`.
const SHORT_DIGITS: usize = 18;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Decimal {
    number: BigDecimal,
    /// JSON often holds floats, whose zero has a sign. The library's has none.
    is_negative_zero: bool,
}

/// `DECIMAL(precision, scale)`, where `scale <= precision <= DIGITS_MAX`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DecimalSize {
    pub(crate) precision: i64,
    pub(crate) scale: i64,
}

impl From<i128> for Decimal {
    fn from(number: i128) -> Self {
        Self { number: BigDecimal::new(number.into(), 0), is_negative_zero: false }
    }
}

impl Decimal {
    /// `digits` divided by ten to the power of `scale`.
    pub(crate) fn new(digits: BigInt, scale: i64) -> SelectResult<Self> {
        // Bits are cheaper to count than digits. A digit takes less than 10/3 of them.
        if digits.bits() > DIGITS_MAX * 10 / 3 || scale.unsigned_abs() > DIGITS_MAX {
            return Err(SelectError::new("IntegerOverflow", "a DECIMAL has over 1,000 digits"));
        }
        Ok(Self { number: BigDecimal::new(digits, scale), is_negative_zero: false })
    }

    /// Reads forms such as `-1.50` and `2e-3`; `None` for other text, and beyond the limits.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let is_negative = text.starts_with('-');
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = || whole.bytes().chain(fraction.bytes());
        let count = whole.len() + fraction.len();
        if count == 0 || count as u64 > DIGITS_MAX || !digits().all(|it| it.is_ascii_digit()) {
            return None;
        }
        let magnitude = match count <= SHORT_DIGITS {
            true => BigInt::from(digits().fold(0_i64, |sum, it| sum * 10 + i64::from(it - b'0'))),
            false => [whole, fraction].concat().parse::<BigInt>().ok()?,
        };
        let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
        let is_negative_zero = is_negative && magnitude.is_zero();
        let signed = if is_negative { -magnitude } else { magnitude };
        Some(Self { is_negative_zero, ..Self::new(signed, scale).ok()? })
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.number.as_bigint_and_scale().0.bits().div_ceil(8) as usize
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.number.is_zero()
    }

    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        self.number.cmp(&other.number)
    }

    pub(crate) fn plus(&self, other: &Self) -> SelectResult<Self> {
        Self::bounded(&self.number + &other.number)
    }

    pub(crate) fn minus(&self, other: &Self) -> SelectResult<Self> {
        Self::bounded(&self.number - &other.number)
    }

    pub(crate) fn times(&self, other: &Self) -> SelectResult<Self> {
        Self::bounded(&self.number * &other.number)
    }

    /// Rounds to 38 digits, or to those of a longer dividend. `divisor` is not zero.
    pub(crate) fn quotient(&self, divisor: &Self) -> SelectResult<Self> {
        let quotient = &self.number / &divisor.number;
        let precision = NonZeroU64::new(self.number.digits().max(QUOTIENT_DIGITS));
        Self::bounded(match precision.filter(|it| it.get() < quotient.digits()) {
            Some(precision) => quotient.with_precision_round(precision, RoundingMode::HalfEven),
            None => quotient,
        })
    }

    /// `divisor` is not zero.
    pub(crate) fn remainder(&self, divisor: &Self) -> SelectResult<Self> {
        Self::bounded(&self.number % &divisor.number)
    }

    /// Rounds half away from zero, as SQL's casts do.
    pub(crate) fn fit(&self, DecimalSize { precision, scale }: DecimalSize) -> SelectResult<Self> {
        let rounded = self.number.with_scale_round(scale, RoundingMode::HalfUp);
        if rounded.digits() > precision.unsigned_abs() {
            let message = format!("{} does not fit DECIMAL({precision}, {scale})", self.to_text());
            return Err(SelectError::new("CastFailed", message));
        }
        Self::bounded(rounded)
    }

    /// Drops the fraction; `None` beyond 64 bits.
    pub(crate) fn to_int(&self) -> Option<i64> {
        self.number.with_scale(0).to_i64()
    }

    /// The nearest float; infinite beyond their range. The library's own conversion rounds twice.
    pub(crate) fn to_float(&self) -> f64 {
        let (digits, scale) = self.number.as_bigint_and_scale();
        match (digits.to_i32(), scale) {
            _ if self.is_negative_zero => -0.0,
            // Both operands are exact, so the division rounds correctly.
            (Some(digits), 0..=9) => f64::from(digits) / f64::from(10_u32.pow(scale as u32)),
            _ => {
                format!("{digits}e{}", -scale).parse().expect("digits and an exponent are a float")
            }
        }
    }

    /// All digits but the zeros that end a fraction. An exponent replaces a long run of implied zeros.
    pub(crate) fn to_text(&self) -> String {
        if self.is_zero() {
            return if self.is_negative_zero { "-0.0" } else { "0" }.to_owned();
        }
        let scale = self.number.fractional_digit_count();
        let exponent = self.number.digits() as i64 - scale - 1;
        if exponent < -7 || (scale < 0 && exponent >= 16) {
            return self.number.normalized().to_scientific_notation();
        }
        let mut text = self.number.to_plain_string();
        if scale > 0 {
            text.truncate(text.trim_end_matches('0').trim_end_matches('.').len());
        }
        text
    }

    fn bounded(number: BigDecimal) -> SelectResult<Self> {
        let (digits, scale) = number.into_bigint_and_scale();
        Self::new(digits, scale)
    }
}
