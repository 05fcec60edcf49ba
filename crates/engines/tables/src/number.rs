//! Numbers: decimal, exact to 38 significant digits, from 1E-130 to 9.99…E+125 and the same below zero.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/HowItWorks.NamingRulesDataTypes.html>

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

/// Significant digits that a number may have.
pub const DIGITS_MAX: u32 = 38;
/// Power of ten of the first digit: the largest, and the smallest.
const MAGNITUDE_MAX: i64 = 125;
const MAGNITUDE_MIN: i64 = -130;

/// A number. Two are equal when their values are, however they were written.
// An alignment of 16 bytes would make every value half as large again.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
#[repr(C, packed(8))]
pub struct Number {
    /// Without zeros at its end; 0 only for zero, which is neither negative nor has an exponent.
    digits: u128,
    /// The value is `digits` × 10 to this.
    exponent: i16,
    is_negative: bool,
}

/// Why something is no number.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NumberError {
    /// An empty text.
    #[error("The parameter cannot be converted to a numeric value")]
    Empty,
    /// It is not written as one.
    #[error("The parameter cannot be converted to a numeric value: {0}")]
    Malformed(String),
    /// 1E+126 and more.
    #[error(
        "Number overflow. Attempting to store a number with magnitude larger than supported range"
    )]
    Overflow,
    /// Below 1E-130.
    #[error(
        "Number underflow. Attempting to store a number with magnitude smaller than supported range"
    )]
    Underflow,
    /// It would have to be rounded.
    #[error("Attempting to store more than 38 significant digits in a Number")]
    TooPrecise,
}

impl Number {
    /// 0.
    pub const ZERO: Self = Self { is_negative: false, digits: 0, exponent: 0 };

    /// Whatever its digits and exponent are, if it is in range.
    fn new(is_negative: bool, mut digits: u128, mut exponent: i64) -> Result<Self, NumberError> {
        if digits == 0 {
            return Ok(Self::ZERO);
        }
        while digits.is_multiple_of(10) {
            digits /= 10;
            exponent += 1;
        }
        let count = digits.ilog10() + 1;
        in_range(exponent + i64::from(count) - 1)?;
        if count > DIGITS_MAX {
            return Err(NumberError::TooPrecise);
        }
        Ok(Self { is_negative, digits, exponent: exponent as i16 })
    }

    /// Its significant digits; 0 of zero.
    fn count(self) -> u32 {
        self.digits.checked_ilog10().map_or(0, |log| log + 1)
    }

    /// The power of ten of its first digit; 0 of zero.
    pub(crate) fn magnitude(self) -> i64 {
        match self.count() {
            0 => 0,
            count => i64::from(self.exponent) + i64::from(count) - 1,
        }
    }

    /// -1, 0 or 1.
    pub(crate) fn signum(self) -> i8 {
        match (self.digits, self.is_negative) {
            (0, _) => 0,
            (_, true) => -1,
            (_, false) => 1,
        }
    }

    /// Its digits from the first significant one on, by twos: 10 to 99, the last one perhaps a multiple of ten.
    pub(crate) fn pairs(self) -> Vec<u8> {
        let mut rest = if self.count() % 2 == 1 { self.digits * 10 } else { self.digits };
        let mut pairs = vec![0; self.pair_count()];
        for pair in pairs.iter_mut().rev() {
            *pair = (rest % 100) as u8;
            rest /= 100;
        }
        pairs
    }

    /// The length of [`Self::pairs`].
    pub(crate) fn pair_count(self) -> usize {
        self.count().div_ceil(2) as usize
    }

    /// The number that has these pairs.
    pub(crate) fn from_pairs(signum: i8, magnitude: i64, pairs: &[u8]) -> Option<Self> {
        let append = |digits: u128, pair: &u8| {
            digits.checked_mul(100)?.checked_add(u128::from(*pair)).filter(|_| *pair < 100)
        };
        let digits = pairs.iter().try_fold(0, append)?;
        let count = 2 * pairs.len() as i64;
        let number = Self::new(signum < 0, digits, magnitude + 1 - count).ok()?;
        (number.signum() == signum && number.magnitude() == magnitude).then_some(number)
    }

    /// Checks a text as AWS does in statements and what is given to them: it counts powers of ten in 32 bits. With one that does not fit it
    /// is no number, and the very largest pass for very small.
    ///
    /// # Errors
    /// [`NumberError::Malformed`] and [`NumberError::Underflow`]. Whether it is a number otherwise says [`str::parse`].
    pub fn check_power(text: &str) -> Result<(), NumberError> {
        let Some((mantissa, power)) = text.split_once(['e', 'E']) else { return Ok(()) };
        let malformed = || NumberError::Malformed(text.to_owned());
        let power: i32 = power.parse().map_err(|_| malformed())?;
        let fraction = mantissa.split_once('.').map_or("", |(_, fraction)| fraction);
        let scale = fraction.len() as i64 - i64::from(power);
        i32::try_from(scale).map_err(|_| malformed())?;
        let digits = mantissa.trim_start_matches(['+', '-', '0', '.']);
        let count = digits.bytes().filter(u8::is_ascii_digit).count() as i64;
        if count - scale > i64::from(i32::MAX) { Err(NumberError::Underflow) } else { Ok(()) }
    }

    /// Its whole part; `None` below zero, and from 2^64 on.
    pub fn whole(self) -> Option<u64> {
        self.to_string().split('.').next()?.parse().ok()
    }

    /// Bytes that it counts in an item: one, one for each two digits around the decimal point, and one for a minus.
    pub fn size(self) -> usize {
        let count = self.count() as usize;
        let pairs = match self.magnitude().rem_euclid(2) {
            _ if count == 0 => 0,
            // The first digit stands alone.
            0 => 1 + (count - 1).div_ceil(2),
            _ => count.div_ceil(2),
        };
        1 + pairs + usize::from(self.is_negative)
    }

    /// The sum.
    ///
    /// # Errors
    /// When it is out of range, or has more than 38 digits.
    pub fn plus(self, other: Self) -> Result<Self, NumberError> {
        let (high, low) =
            if self.exponent >= other.exponent { (self, other) } else { (other, self) };
        if high.digits == 0 || low.digits == 0 {
            return Ok(if self.digits == 0 { other } else { self });
        }
        // The last digit of `low` is not 0, and stays: what does not fit here has more than 38 digits.
        let shift = (i32::from(high.exponent) - i32::from(low.exponent)) as u32;
        let scale = 10_u128.checked_pow(shift).ok_or(NumberError::TooPrecise)?;
        let shifted = high.digits.checked_mul(scale).ok_or(NumberError::TooPrecise)?;
        let (is_negative, digits) = match high.is_negative == low.is_negative {
            true => {
                let sum = shifted.checked_add(low.digits).ok_or(NumberError::TooPrecise)?;
                (high.is_negative, sum)
            }
            false if shifted >= low.digits => (high.is_negative, shifted - low.digits),
            false => (low.is_negative, low.digits - shifted),
        };
        Self::new(is_negative, digits, i64::from(low.exponent))
    }

    /// The difference.
    ///
    /// # Errors
    /// As [`Self::plus`].
    pub fn minus(self, other: Self) -> Result<Self, NumberError> {
        self.plus(Self { is_negative: !other.is_negative && other.digits > 0, ..other })
    }
}

fn in_range(magnitude: i64) -> Result<(), NumberError> {
    match magnitude {
        ..MAGNITUDE_MIN => Err(NumberError::Underflow),
        MAGNITUDE_MIN..=MAGNITUDE_MAX => Ok(()),
        _ => Err(NumberError::Overflow),
    }
}

impl From<u64> for Number {
    fn from(value: u64) -> Self {
        // Twenty digits at most.
        Self::new(false, value.into(), 0).unwrap_or(Self::ZERO)
    }
}

impl FromStr for Number {
    type Err = NumberError;

    fn from_str(text: &str) -> Result<Self, NumberError> {
        if text.is_empty() {
            return Err(NumberError::Empty);
        }
        let malformed = || NumberError::Malformed(text.to_owned());
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
        let (mantissa, power) = match unsigned.split_once(['e', 'E']) {
            Some((mantissa, power)) => (mantissa, power.parse::<i64>().map_err(|_| malformed())?),
            None => (unsigned, 0),
        };
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = || whole.bytes().chain(fraction.bytes());
        if all().next().is_none() || !all().all(|byte| byte.is_ascii_digit()) {
            return Err(malformed());
        }
        // Long texts are mostly zeros: only what is between the first and the last other digit counts.
        let mut counting = all().enumerate().filter(|(_, byte)| *byte != b'0').map(|(at, _)| at);
        let Some(first) = counting.next() else {
            // It has no first digit that could be out of range, but the power that it is written with can.
            return in_range(power).map(|()| Self::ZERO);
        };
        let last = counting.last().unwrap_or(first);
        let place = |at: usize| power.saturating_add(whole.len() as i64 - 1 - at as i64);
        in_range(place(first))?;
        if last - first >= DIGITS_MAX as usize {
            return Err(NumberError::TooPrecise);
        }
        let append = |digits: u128, byte: u8| digits * 10 + u128::from(byte - b'0');
        let digits = all().skip(first).take(last - first + 1).fold(0, append);
        Self::new(text.starts_with('-'), digits, place(last))
    }
}

/// As AWS writes it: without an exponent.
impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.is_negative { "-" } else { "" };
        let digits = self.digits;
        let places = usize::from(self.exponent.unsigned_abs());
        if self.exponent >= 0 {
            return write!(f, "{sign}{digits}{:0<places$}", "");
        }
        let digits = digits.to_string();
        match digits.len().checked_sub(places) {
            None | Some(0) => write!(f, "{sign}0.{digits:0>places$}"),
            Some(whole) => {
                let (whole, fraction) = digits.split_at(whole);
                write!(f, "{sign}{whole}.{fraction}")
            }
        }
    }
}

impl fmt::Debug for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_sign = self.signum().cmp(&other.signum());
        let by_size = || {
            let by_magnitude = self.magnitude().cmp(&other.magnitude());
            // As many digits of both.
            let scaled = |number: &Self| number.digits * 10_u128.pow(DIGITS_MAX - number.count());
            by_magnitude.then_with(|| scaled(self).cmp(&scaled(other)))
        };
        by_sign.then_with(|| match self.signum() {
            0 => Ordering::Equal,
            1 => by_size(),
            _ => by_size().reverse(),
        })
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
pub(crate) mod testing {
    use proptest::prelude::*;

    use super::*;

    /// Any number.
    pub(crate) fn numbers() -> impl Strategy<Value = Number> {
        let digits = prop_oneof![0..1000_u128, 0..10_u128.pow(38)];
        (any::<bool>(), digits, -130..88_i64)
            .prop_filter_map("out of range", |(sign, digits, exponent)| {
                Number::new(sign, digits, exponent).ok()
            })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::testing::numbers;
    use super::*;

    fn number(text: &str) -> Number {
        text.parse().expect(text)
    }

    #[test]
    fn texts_are_read_and_written_as_aws_does() {
        let nines = "9".repeat(38);
        let cases = [
            ("0", "0"),
            ("-0", "0"),
            ("-0.00e5", "0"),
            ("00042", "42"),
            ("+1.50", "1.5"),
            ("1.5E2", "150"),
            ("1e-3", "0.001"),
            (".5", "0.5"),
            ("5.", "5"),
            ("-12.340", "-12.34"),
            (&nines, &nines),
            (
                "123456789012345678901234567890123456780000",
                "123456789012345678901234567890123456780000",
            ),
        ];
        for (text, expected) in cases {
            assert_eq!(number(text).to_string(), expected, "{text}");
        }
        assert_eq!(number("1E+125").to_string(), format!("1{}", "0".repeat(125)));
        assert_eq!(number("1E-130").to_string(), format!("0.{}1", "0".repeat(129)));
        assert_eq!(
            number(&format!("{}1{}e-5000", "0".repeat(5000), "0".repeat(5000))),
            number("1")
        );
    }

    #[test]
    fn what_is_no_number_is_refused() {
        let refused = |text: &str| text.parse::<Number>().expect_err(text);
        assert_eq!(refused(""), NumberError::Empty);
        for text in [
            "a", "1a", "--1", "+", ".", "e5", "1e", "1e+", "1.2.3", " 1", "1 ", "0x1", "NaN",
            "1e1.5",
        ] {
            assert_eq!(refused(text), NumberError::Malformed(text.to_owned()));
        }
        for text in ["1e9223372036854775808", "0e-9223372036854775809"] {
            assert_eq!(refused(text), NumberError::Malformed(text.to_owned()));
        }
        for text in
            ["1E+126", "-1E126", "1e99999999999", "10e9223372036854775807", "10e125", "0e126"]
        {
            assert_eq!(refused(text), NumberError::Overflow, "{text}");
        }
        for text in ["1E-131", "0.1E-130", "1e-99999999999", "0.1e-9223372036854775808", "0e-131"] {
            assert_eq!(refused(text), NumberError::Underflow, "{text}");
        }
        assert_eq!(refused(&"1".repeat(39)), NumberError::TooPrecise);
        assert_eq!(refused(&format!("1{}1", "0".repeat(37))), NumberError::TooPrecise);
        assert_eq!((number("0e125"), number("0.0e-130")), (Number::ZERO, Number::ZERO));
    }

    #[test]
    fn powers_in_statements_have_32_bits() {
        for (text, expected) in [
            ("1e2147483646", Ok(())),
            ("abc", Ok(())),
            ("1e2147483647", Err(NumberError::Underflow)),
            ("1e2147483648", Err(NumberError::Malformed("1e2147483648".to_owned()))),
            ("1.5e-2147483647", Err(NumberError::Malformed("1.5e-2147483647".to_owned()))),
        ] {
            assert_eq!(Number::check_power(text), expected, "{text}");
        }
    }

    #[test]
    fn sums_are_exact_or_refused() {
        let plus = |a: &str, b: &str| number(a).plus(number(b));
        assert_eq!(plus("0.1", "0.2"), Ok(number("0.3")));
        assert_eq!(plus("1e125", "-1e125"), Ok(Number::ZERO));
        assert_eq!(plus("0", "-7"), Ok(number("-7")));
        assert_eq!(plus(&"9".repeat(38), "1"), Ok(number("1e38")));
        assert_eq!(plus("1e38", "-1"), Ok(number(&"9".repeat(38))));
        assert_eq!(plus("1e38", "1"), Err(NumberError::TooPrecise));
        assert_eq!(plus("9e38", "-1"), Err(NumberError::TooPrecise));
        assert_eq!(plus("1e125", "1e-130"), Err(NumberError::TooPrecise));
        assert_eq!(plus("9e125", "1e125"), Err(NumberError::Overflow));
        assert_eq!(number("5").minus(number("7")), Ok(number("-2")));
        assert_eq!(number("5").minus(Number::ZERO), Ok(number("5")));
    }

    #[test]
    fn sizes_count_digits_by_twos_around_the_point() {
        let cases = [
            ("0", 1),
            ("1", 2),
            ("12", 2),
            ("123", 3),
            ("1234", 3),
            ("-12", 3),
            ("0.12", 2),
            ("1.2", 3),
        ];
        for (text, size) in cases {
            assert_eq!(number(text).size(), size, "{text}");
        }
        assert_eq!(number("1e100").size(), 2);
        assert_eq!(number(&"9".repeat(38)).size(), 20);
    }

    proptest! {
        #[test]
        fn a_text_is_its_number(number in numbers()) {
            prop_assert_eq!(number.to_string().parse(), Ok(number));
        }

        #[test]
        fn order_is_that_of_the_difference(a in numbers(), b in numbers()) {
            if let Ok(difference) = a.minus(b) {
                prop_assert_eq!(a.cmp(&b), difference.signum().cmp(&0));
            }
            prop_assert_eq!(a.cmp(&b), b.cmp(&a).reverse());
            prop_assert_eq!(a == b, a.cmp(&b).is_eq());
        }

        #[test]
        fn sums_of_whole_numbers_are_those_of_integers(a: i64, b: i64) {
            let of = |value: i64| value.to_string().parse::<Number>().expect("a number");
            prop_assert_eq!(of(a).plus(of(b)).map(|n| n.to_string()), Ok((i128::from(a) + i128::from(b)).to_string()));
        }

        #[test]
        fn any_text(text: String) {
            let _ = text.parse::<Number>();
        }
    }
}
