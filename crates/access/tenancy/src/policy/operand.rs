//! The values in a condition, and their comparison with a value of the request.

use std::cmp::Ordering;
use std::net::IpAddr;

use time::OffsetDateTime;
use time::format_description::well_known::Iso8601;

use super::AccessRequest;
use super::effort::Effort;
use super::keys::{PolicyKey, same_ignoring_case};
use super::pattern::{ArnPattern, PatternSyntax, TextPattern};

/// The [`Effort`] of parsing a date.
const DATE_STEPS: usize = 256;

/// Accepts the order of the request's value relative to the policy's.
pub(super) type OrderTest = fn(Ordering) -> bool;

/// An operator without its negation, its set prefix and `IfExists`.
#[derive(Clone, Copy)]
pub(super) enum BaseOperator {
    Equals,
    EqualsIgnoreCase,
    Like,
    Arn,
    Numeric(OrderTest),
    Date(OrderTest),
    Bool,
    Binary,
    Address,
}

#[derive(Clone, Debug)]
pub(super) enum ConditionOperand {
    Text(TextPattern),
    TextIgnoringCase(TextPattern),
    Arn(ArnPattern),
    Number(OrderTest, f64),
    /// In Unix nanoseconds.
    Date(OrderTest, i128),
    Network(IpNetwork),
}

impl ConditionOperand {
    /// `None` when the operator cannot take this value.
    pub(super) fn parse(operator: BaseOperator, text: &str, has_variables: bool) -> Option<Self> {
        let pattern = |has_wildcards| {
            TextPattern::parse(text, PatternSyntax { has_wildcards, has_variables })
        };
        Some(match operator {
            BaseOperator::Equals => Self::Text(pattern(false)?),
            BaseOperator::EqualsIgnoreCase => Self::TextIgnoringCase(pattern(false)?),
            BaseOperator::Like => Self::Text(pattern(true)?),
            BaseOperator::Arn => Self::Arn(ArnPattern::new(pattern(true)?)),
            BaseOperator::Numeric(test) => Self::Number(test, number(text)?),
            BaseOperator::Date(test) => Self::Date(test, date(text)?),
            BaseOperator::Bool => {
                let is_valid =
                    |it: &TextPattern| it.literal().is_none_or(|it| boolean(&it).is_some());
                Self::TextIgnoringCase(pattern(false).filter(is_valid)?)
            }
            BaseOperator::Binary => {
                let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
                Self::Text(pattern(false).filter(|_| text.bytes().all(is_base64))?)
            }
            BaseOperator::Address => Self::Network(IpNetwork::parse(text)?),
        })
    }

    /// The keys of its variables.
    pub(super) fn keys(&self) -> Vec<&PolicyKey> {
        match self {
            Self::Text(pattern) | Self::TextIgnoringCase(pattern) => pattern.keys().collect(),
            Self::Arn(pattern) => pattern.keys().collect(),
            Self::Number(..) | Self::Date(..) | Self::Network(_) => Vec::new(),
        }
    }

    /// A value of the wrong type matches nothing.
    pub(super) fn matches(
        &self,
        value: &str,
        request: &AccessRequest<'_>,
        effort: &Effort,
    ) -> bool {
        let steps = match self {
            Self::Text(_) => 0,
            Self::Date(..) => DATE_STEPS + value.len(),
            _ => value.len(),
        };
        if effort.spend(steps).is_none() {
            return false;
        }
        match self {
            Self::Text(pattern) => {
                pattern.resolve(request, effort).is_some_and(|it| it.matches_within(value, effort))
            }
            Self::TextIgnoringCase(pattern) => {
                let text = pattern.resolve(request, effort).and_then(|it| it.literal());
                text.is_some_and(|text| {
                    effort.spend(text.len()).is_some() && same_ignoring_case(&text, value)
                })
            }
            Self::Arn(pattern) => pattern.matches(value, request, effort),
            Self::Number(test, bound) => {
                number(value).and_then(|value| value.partial_cmp(bound)).is_some_and(test)
            }
            Self::Date(test, bound) => date(value).is_some_and(|value| test(value.cmp(bound))),
            Self::Network(network) => value.parse().is_ok_and(|address| network.contains(address)),
        }
    }
}

pub(super) fn boolean(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}

fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Unix nanoseconds from Unix seconds, or from ISO 8601. A date without a time or a zone is in UTC.
fn date(text: &str) -> Option<i128> {
    if let Ok(seconds) = text.parse::<i64>() {
        return Some(i128::from(seconds) * 1_000_000_000);
    }
    ["", "Z", "T00:00:00Z", "-01T00:00:00Z"]
        .iter()
        .find_map(|end| OffsetDateTime::parse(&[text, end].concat(), &Iso8601::DEFAULT).ok())
        .map(OffsetDateTime::unix_timestamp_nanos)
}

/// A range of addresses in CIDR notation.
#[derive(Clone, Copy, Debug)]
pub(super) struct IpNetwork {
    address: IpAddr,
    prefix_bits: u32,
}

impl IpNetwork {
    fn parse(text: &str) -> Option<Self> {
        let (address, bits) = text.split_once('/').map_or((text, None), |(a, b)| (a, Some(b)));
        let address: IpAddr = address.parse().ok()?;
        let width = if address.is_ipv4() { 32 } else { 128 };
        let prefix_bits = bits.map_or(Some(width), |bits| bits.parse().ok())?;
        (prefix_bits <= width).then_some(Self { address, prefix_bits })
    }

    fn contains(self, address: IpAddr) -> bool {
        let common_bits = match (self.address, address.to_canonical()) {
            (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            _ => return false,
        };
        common_bits >= self.prefix_bits
    }

    /// Whether AWS counts the range as public: wider than /8, or than /32 for IPv6 outside the private range.
    pub(super) fn is_broad(self) -> bool {
        match self.address {
            IpAddr::V4(_) => self.prefix_bits < 8,
            IpAddr::V6(address) if address.is_unique_local() => self.prefix_bits < 7,
            IpAddr::V6(_) => self.prefix_bits < 32,
        }
    }
}
