//! The XML form of a lifecycle configuration. The reader refuses every element that it does not know: a condition that it
//! skipped would widen a rule that deletes.

use std::str::FromStr;

use lifecycle::{
    CurrentExpiration, CurrentTransition, FilterForm, LifecycleRule, NoncurrentTiming,
    NoncurrentTransition, RuleFilter, RuleTiming,
};
use types::StorageClass;
use xml::{Element, Writer};

use crate::address::clip;
use crate::dates;
use crate::error::{ApiError, ApiResult, Code};

pub(super) const ROOT: &str = "LifecycleConfiguration";

const LARGER: &str = "ObjectSizeGreaterThan";
const SMALLER: &str = "ObjectSizeLessThan";
const SOLE_MARKERS: &str = "ExpiredObjectDeleteMarker";
const NONCURRENT_EXPIRATION: &str = "NoncurrentVersionExpiration";
const NONCURRENT_TRANSITION: &str = "NoncurrentVersionTransition";
const NONCURRENT_DAYS: &str = "NoncurrentDays";
const NEWER_VERSIONS: &str = "NewerNoncurrentVersions";
const ABORT: &str = "AbortIncompleteMultipartUpload";
const ABORT_DAYS: &str = "DaysAfterInitiation";
const CLASS: &str = "StorageClass";

/// Reads the rules of a document. A rule without an id gets an empty one.
pub(super) fn read(root: &Element) -> ApiResult<Vec<LifecycleRule>> {
    KnownChildren::of(root, &["Rule"])?.all("Rule").map(read_rule).collect()
}

/// A document in MinIO's dialect, whose rules need no filter, as AWS would have it.
pub(super) fn with_filters(mut root: Element) -> Element {
    root.children.retain(|child| child.name != "ExpiryUpdatedAt");
    for rule in &mut root.children {
        if !rule.children.iter().any(|child| child.name == "Filter" || child.name == "Prefix") {
            rule.children.push(Element { name: "Filter".to_owned(), ..Element::default() });
        }
    }
    root
}

/// Writes the rules as the client wrote them.
pub(super) fn write(rules: &[LifecycleRule]) -> Vec<u8> {
    let mut xml = Writer::new();
    xml.open_root(ROOT);
    rules.iter().for_each(|rule| nest(&mut xml, "Rule", |xml| write_rule(xml, rule)));
    xml.close(ROOT);
    xml.finish()
}

fn malformed(reason: &str) -> ApiError {
    ApiError::with(Code::MalformedXml, format!("{}: {reason}.", Code::MalformedXml.message()))
}

/// An element that has no text, and only children of known names.
#[derive(Clone, Copy)]
struct KnownChildren<'a>(&'a Element);

impl<'a> KnownChildren<'a> {
    fn of(element: &'a Element, names: &[&str]) -> ApiResult<Self> {
        let unknown = element.children.iter().find(|child| !names.contains(&child.name.as_str()));
        match unknown {
            Some(child) => {
                Err(malformed(&format!("{} takes no {}", element.name, clip(&child.name))))
            }
            None if element.text.trim().is_empty() => Ok(Self(element)),
            None => Err(malformed(&format!("{} takes no text", element.name))),
        }
    }

    fn all(self, name: &str) -> impl Iterator<Item = &'a Element> {
        self.0.children.iter().filter(move |child| child.name == name)
    }

    fn one(self, name: &str) -> ApiResult<Option<&'a Element>> {
        let mut all = self.all(name);
        match (all.next(), all.next()) {
            (first, None) => Ok(first),
            _ => Err(self.needs(&format!("at most one {name}"))),
        }
    }

    fn text(self, name: &str) -> ApiResult<Option<&'a str>> {
        match self.one(name)? {
            Some(child) if !child.children.is_empty() => {
                Err(self.needs(&format!("text in {name}")))
            }
            child => Ok(child.map(|child| child.text.as_str())),
        }
    }

    fn parsed<T: FromStr>(self, name: &str) -> ApiResult<Option<T>> {
        let parse = |text: &str| text.trim().parse().ok();
        let invalid = || self.needs(&format!("a valid {name}"));
        self.text(name)?.map(|text| parse(text).ok_or_else(invalid)).transpose()
    }

    /// A number of the schema's signed type `S`, which must not be negative.
    fn unsigned<S, U>(self, name: &'static str) -> ApiResult<Option<U>>
    where
        S: FromStr + ToString + Copy,
        U: TryFrom<S>,
    {
        let negative = |number: S| {
            ApiError::argument(name, number.to_string(), format!("{name} must not be negative."))
        };
        let convert = |number: S| U::try_from(number).map_err(|_| negative(number));
        self.parsed(name)?.map(convert).transpose()
    }

    fn count(self, name: &'static str) -> ApiResult<Option<u32>> {
        self.unsigned::<i32, u32>(name)
    }

    fn needs(self, what: &str) -> ApiError {
        malformed(&format!("{} needs {what}", self.0.name))
    }
}

fn read_rule(element: &Element) -> ApiResult<LifecycleRule> {
    let names = [
        "ID",
        "Status",
        "Prefix",
        "Filter",
        "Expiration",
        "Transition",
        NONCURRENT_EXPIRATION,
        NONCURRENT_TRANSITION,
        ABORT,
    ];
    let rule = KnownChildren::of(element, &names)?;
    let is_enabled = match rule.text("Status")? {
        Some("Enabled") => true,
        Some("Disabled") => false,
        _ => return Err(rule.needs("the Status Enabled or Disabled")),
    };
    let filter = match (rule.text("Prefix")?, rule.one("Filter")?) {
        (Some(prefix), None) => RuleFilter {
            form: FilterForm::BarePrefix,
            prefix: Some(prefix.to_owned()),
            ..RuleFilter::default()
        },
        (None, Some(filter)) => read_filter(filter)?,
        _ => return Err(rule.needs("either Filter or Prefix; an empty Filter selects all objects")),
    };
    let expiry =
        |element| read_noncurrent(KnownChildren::of(element, &[NONCURRENT_DAYS, NEWER_VERSIONS])?);
    let abort = |element| {
        let abort = KnownChildren::of(element, &[ABORT_DAYS])?;
        abort.count(ABORT_DAYS)?.ok_or_else(|| abort.needs(ABORT_DAYS))
    };
    let noncurrent_transitions = rule.all(NONCURRENT_TRANSITION).map(read_noncurrent_transition);
    Ok(LifecycleRule {
        id: rule.text("ID")?.unwrap_or_default().to_owned(),
        is_enabled,
        filter,
        expiration: rule.one("Expiration")?.map(read_expiration).transpose()?,
        transitions: rule.all("Transition").map(read_transition).collect::<ApiResult<_>>()?,
        noncurrent_expiration: rule.one(NONCURRENT_EXPIRATION)?.map(expiry).transpose()?,
        noncurrent_transitions: noncurrent_transitions.collect::<ApiResult<_>>()?,
        abort_after_days: rule.one(ABORT)?.map(abort).transpose()?,
    })
}

fn read_filter(element: &Element) -> ApiResult<RuleFilter> {
    let (form, conditions) = match element.children.as_slice() {
        [and] if and.name == "And" => {
            KnownChildren::of(element, &["And"])?;
            (FilterForm::Conjunction, and)
        }
        [] | [_] => (FilterForm::Single, element),
        _ => return Err(malformed("Filter takes one condition; put several conditions in And")),
    };
    let conditions = KnownChildren::of(conditions, &["Prefix", "Tag", LARGER, SMALLER])?;
    let tag = |element| {
        let tag = KnownChildren::of(element, &["Key", "Value"])?;
        let key = tag.text("Key")?.ok_or_else(|| tag.needs("Key"))?;
        Ok((key.to_owned(), tag.text("Value")?.unwrap_or_default().to_owned()))
    };
    Ok(RuleFilter {
        form,
        prefix: conditions.text("Prefix")?.map(str::to_owned),
        tags: conditions.all("Tag").map(tag).collect::<ApiResult<_>>()?,
        larger_than: conditions.unsigned::<i64, u64>(LARGER)?,
        smaller_than: conditions.unsigned::<i64, u64>(SMALLER)?,
    })
}

fn read_expiration(element: &Element) -> ApiResult<CurrentExpiration> {
    let expiration = KnownChildren::of(element, &["Days", "Date", SOLE_MARKERS])?;
    match (read_timing(expiration)?, expiration.parsed(SOLE_MARKERS)?) {
        (Some(timing), None | Some(false)) => Ok(CurrentExpiration::At(timing)),
        (None, Some(expires)) => Ok(CurrentExpiration::SoleMarkers(expires)),
        _ => Err(expiration.needs("exactly one of Days, Date and ExpiredObjectDeleteMarker")),
    }
}

fn read_transition(element: &Element) -> ApiResult<CurrentTransition> {
    let step = KnownChildren::of(element, &["Days", "Date", CLASS])?;
    // MinIO's clients leave out a `Days` of 0.
    let timing = read_timing(step)?.unwrap_or(RuleTiming::Days(0));
    Ok(CurrentTransition { timing, class: read_class(step)? })
}

fn read_noncurrent_transition(element: &Element) -> ApiResult<NoncurrentTransition> {
    let step = KnownChildren::of(element, &[NONCURRENT_DAYS, NEWER_VERSIONS, CLASS])?;
    Ok(NoncurrentTransition { timing: read_noncurrent(step)?, class: read_class(step)? })
}

fn read_timing(action: KnownChildren<'_>) -> ApiResult<Option<RuleTiming>> {
    match (action.count("Days")?, action.text("Date")?) {
        (days, None) => Ok(days.map(RuleTiming::Days)),
        (None, Some(date)) => match dates::parse_iso8601(date.trim()) {
            Some(date) => Ok(Some(RuleTiming::Date(date))),
            None => Err(action.needs("a Date such as 2030-01-01T00:00:00Z")),
        },
        (Some(_), Some(_)) => Err(action.needs("either Days or Date")),
    }
}

fn read_noncurrent(action: KnownChildren<'_>) -> ApiResult<NoncurrentTiming> {
    match (action.count(NONCURRENT_DAYS)?, action.count(NEWER_VERSIONS)?) {
        (None, None) => Err(action.needs(NONCURRENT_DAYS)),
        (days, newer_versions) => Ok(NoncurrentTiming { days, newer_versions }),
    }
}

fn read_class(step: KnownChildren<'_>) -> ApiResult<StorageClass> {
    let class = step.text(CLASS)?.and_then(|name| StorageClass::new(name).ok());
    class.ok_or_else(|| step.needs("a valid StorageClass"))
}

fn nest(xml: &mut Writer, name: &str, inner: impl FnOnce(&mut Writer)) {
    xml.open(name);
    inner(xml);
    xml.close(name);
}

fn write_number(xml: &mut Writer, name: &str, number: Option<impl Into<u64>>) {
    if let Some(number) = number {
        xml.number(name, number.into());
    }
}

fn write_rule(xml: &mut Writer, rule: &LifecycleRule) {
    xml.text("ID", &rule.id);
    let conditions = |xml: &mut Writer| write_conditions(xml, &rule.filter);
    match rule.filter.form {
        FilterForm::BarePrefix => conditions(xml),
        FilterForm::Single => nest(xml, "Filter", conditions),
        FilterForm::Conjunction => nest(xml, "Filter", |xml| nest(xml, "And", conditions)),
    }
    xml.text("Status", if rule.is_enabled { "Enabled" } else { "Disabled" });
    for step in &rule.transitions {
        nest(xml, "Transition", |xml| {
            write_timing(xml, step.timing);
            xml.text(CLASS, step.class.as_str());
        });
    }
    if let Some(expiration) = rule.expiration {
        nest(xml, "Expiration", |xml| match expiration {
            CurrentExpiration::At(timing) => write_timing(xml, timing),
            CurrentExpiration::SoleMarkers(expires) => xml.flag(SOLE_MARKERS, expires),
        });
    }
    for step in &rule.noncurrent_transitions {
        nest(xml, NONCURRENT_TRANSITION, |xml| {
            write_noncurrent(xml, step.timing);
            xml.text(CLASS, step.class.as_str());
        });
    }
    if let Some(timing) = rule.noncurrent_expiration {
        nest(xml, NONCURRENT_EXPIRATION, |xml| write_noncurrent(xml, timing));
    }
    if let Some(days) = rule.abort_after_days {
        nest(xml, ABORT, |xml| xml.number(ABORT_DAYS, days.into()));
    }
}

fn write_conditions(xml: &mut Writer, filter: &RuleFilter) {
    xml.optional("Prefix", filter.prefix.as_deref());
    for (key, value) in &filter.tags {
        nest(xml, "Tag", |xml| {
            xml.text("Key", key);
            xml.text("Value", value);
        });
    }
    write_number(xml, LARGER, filter.larger_than);
    write_number(xml, SMALLER, filter.smaller_than);
}

fn write_timing(xml: &mut Writer, timing: RuleTiming) {
    match timing {
        RuleTiming::Days(days) => xml.number("Days", days.into()),
        RuleTiming::Date(date) => xml.text("Date", &dates::iso8601(date)),
    }
}

fn write_noncurrent(xml: &mut Writer, timing: NoncurrentTiming) {
    write_number(xml, NONCURRENT_DAYS, timing.days);
    write_number(xml, NEWER_VERSIONS, timing.newer_versions);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_or_an_action_that_is_not_understood_is_refused() {
        let days = "<Expiration><Days>1</Days></Expiration>";
        let code = |inner: &str| {
            let text = format!("<{ROOT}><Rule><Status>Enabled</Status>{inner}</Rule></{ROOT}>");
            let root = Element::parse(text.as_bytes(), ROOT).expect("well-formed");
            read(&root).map(|rules| rules.len()).map_err(|error| error.code())
        };
        assert_eq!(code(&format!("<Filter> </Filter>{days}")), Ok(1));
        for filter in [
            "",
            "<Prefix/><Filter/>",
            "<Filter/><Filter/>",
            "<Filter>logs/</Filter>",
            "<Filter>logs/<And/></Filter>",
            "<Filter><Suffix>.log</Suffix></Filter>",
            "<Filter><Prefix><a/></Prefix></Filter>",
            "<Filter><Prefix/><And/></Filter>",
            "<Filter><And><And/></And></Filter>",
            "<Filter><And><Prefix>a</Prefix><Prefix>b</Prefix></And></Filter>",
            "<Filter><Tag><Value>v</Value></Tag></Filter>",
            "<Filter><ObjectSizeLessThan>1k</ObjectSizeLessThan></Filter>",
        ] {
            assert_eq!(code(&format!("{filter}{days}")), Err(Code::MalformedXml), "{filter}");
        }
        for action in [
            "<Expiration/>",
            "<Expiration><Days>2147483648</Days></Expiration>",
            "<Expiration><Date>soon</Date></Expiration>",
            "<Expiration><Days>1</Days><Date>2030-01-01T00:00:00Z</Date></Expiration>",
            "<Transition><Days>1</Days></Transition>",
            "<NoncurrentVersionExpiration/>",
            "<AbortIncompleteMultipartUpload/>",
            "<DelMarkerExpiration/>",
        ] {
            assert_eq!(code(&format!("<Filter/>{action}")), Err(Code::MalformedXml), "{action}");
        }
        let at_once = "<Filter/><Transition><StorageClass>GLACIER</StorageClass></Transition>";
        assert_eq!(code(at_once), Ok(1));
        let negative = "<Filter/><Expiration><Days>-1</Days></Expiration>";
        assert_eq!(code(negative), Err(Code::InvalidArgument));
    }
}
