//! Refuses the configurations that AWS refuses. The messages use the names of S3's XML elements.

use std::collections::HashSet;

use types::{StorageClass, limits};

use crate::calendar::DAY_MS;
use crate::class_order::{coldness, is_colder};
use crate::rule::{
    CurrentExpiration, FilterForm, LifecycleRule, LifecycleRules, NoncurrentTiming, RuleFilter,
    RuleTiming,
};

/// The most rules of one bucket.
const RULES_MAX: usize = 1000;
/// The most noncurrent versions that an action can spare.
const NEWER_VERSIONS_MAX: usize = 100;

const ID_MAX_CHARS: usize = 255;
/// An object has no more tags, so a longer filter could match nothing.
const TAGS_MAX: usize = 10;
const TAG_KEY_MAX_CHARS: usize = 128;
const TAG_VALUE_MAX_CHARS: usize = 256;
/// The most transitions of one kind in a rule.
const TRANSITIONS_MAX: usize = 16;
/// The stored form is one record; the rest of the record's limit is for its envelope.
const STORED_MAX_BYTES: usize = limits::KV_VALUE_MAX_BYTES - 12 * 1024;

/// The reason why a configuration is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRules {
    /// It has no rule, or too many.
    #[error("A lifecycle configuration must have 1 to {RULES_MAX} rules, and this one has {0}.")]
    RuleCount(usize),
    /// Its stored form exceeds one record.
    #[error(
        "The IDs, prefixes and tags of all rules exceed {} KiB. Shorten them or use fewer rules.",
        STORED_MAX_BYTES / 1024
    )]
    TooLarge,
    /// One rule is wrong.
    #[error("Rule {number}: {fault}")]
    Rule {
        /// The rule's position, from 1.
        number: usize,
        /// The mistake.
        fault: RuleFault,
    },
}

/// A mistake in one rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages document the variants")]
pub enum RuleFault {
    #[error("ID must not be longer than {ID_MAX_CHARS} characters.")]
    IdTooLong,
    #[error("ID must be unique, and an earlier rule has the same.")]
    DuplicateId,
    #[error("A rule needs at least one action.")]
    NoAction,
    #[error("Filter takes one condition. Put several conditions in And.")]
    SeveralConditions,
    #[error(
        "And takes two or more conditions. Put a single one directly in Filter; an empty Filter selects all objects."
    )]
    FewConditions,
    #[error("Prefix must not be longer than {} bytes.", limits::OBJECT_KEY_MAX_BYTES)]
    PrefixTooLong,
    #[error(
        "A filter takes up to {TAGS_MAX} tags, with keys of 1 to {TAG_KEY_MAX_CHARS} characters and values of up to \
         {TAG_VALUE_MAX_CHARS}."
    )]
    TagLimits,
    #[error("The tags of a filter must have different keys.")]
    DuplicateTag,
    #[error("ObjectSizeLessThan must be greater than 0 and than ObjectSizeGreaterThan.")]
    EmptySizeRange,
    #[error("{0} cannot be used with a filter by tag or size.")]
    PrefixFilterOnly(&'static str),
    #[error("Either all rules have a Filter, or all have a Prefix outside of a Filter.")]
    MixedSchemas,
    #[error(
        "An earlier rule has an overlapping Prefix and the same action. Use Filter in all rules."
    )]
    OverlappingPrefix,
    #[error("NewerNoncurrentVersions needs a rule with a Filter.")]
    NewerVersionsWithoutFilter,
    #[error("NewerNoncurrentVersions must be between 1 and {NEWER_VERSIONS_MAX}.")]
    NewerVersionsRange,
    #[error("{0} must be a positive integer.")]
    ZeroDays(&'static str),
    #[error("Date must be at midnight UTC.")]
    NotMidnight,
    #[error("The Expiration and the transitions of a rule must all use Days, or all use Date.")]
    MixedTimings,
    #[error(
        "A rule takes up to {TRANSITIONS_MAX} transitions of a kind, each to a different StorageClass."
    )]
    RepeatedClass,
    #[error("Transitions must have different times, and a colder StorageClass must come later.")]
    TransitionOrder,
    #[error("The expiration must come later than each transition.")]
    ExpirationBeforeTransition,
}

impl LifecycleRules {
    /// Checks all but the existence of the storage classes.
    ///
    /// # Errors
    /// The first mistake.
    pub fn validate(&self) -> Result<(), InvalidRules> {
        if !(1..=RULES_MAX).contains(&self.rules.len()) {
            return Err(InvalidRules::RuleCount(self.rules.len()));
        }
        let mut ids = HashSet::new();
        for (at, rule) in self.rules.iter().enumerate() {
            let is_new = ids.insert(rule.id.as_str());
            require(is_new, RuleFault::DuplicateId)
                .and_then(|()| check_rule(rule))
                .and_then(|()| self.rules.iter().take(at).try_for_each(|old| check_pair(old, rule)))
                .map_err(|fault| InvalidRules::Rule { number: at + 1, fault })?;
        }
        if self.to_stored().len() > STORED_MAX_BYTES { Err(InvalidRules::TooLarge) } else { Ok(()) }
    }

    /// The first target of a transition that no object can move to. `defined` are the cluster's classes, `STANDARD` among them.
    /// Objects move to `STANDARD` only from an operator's class.
    pub fn unknown_target(&self, defined: &[StorageClass]) -> Option<&StorageClass> {
        let mut targets = self.rules.iter().flat_map(|rule| {
            let current = rule.transitions.iter().map(|step| &step.class);
            current.chain(rule.noncurrent_transitions.iter().map(|step| &step.class))
        });
        targets.find(|class| match class.as_str() {
            "STANDARD" => defined.iter().all(|class| coldness(class).is_some()),
            "REDUCED_REDUNDANCY" => true,
            _ => coldness(class).is_none() && !defined.contains(class),
        })
    }
}

fn require(holds: bool, fault: RuleFault) -> Result<(), RuleFault> {
    if holds { Ok(()) } else { Err(fault) }
}

/// Whether the rule has each of the five actions.
fn actions(rule: &LifecycleRule) -> [bool; 5] {
    [
        rule.expiration.is_some(),
        !rule.transitions.is_empty(),
        rule.noncurrent_expiration.is_some(),
        !rule.noncurrent_transitions.is_empty(),
        rule.abort_after_days.is_some(),
    ]
}

/// The first version of AWS's schema knows no precedence, so it refuses rules that compete.
fn check_pair(earlier: &LifecycleRule, rule: &LifecycleRule) -> Result<(), RuleFault> {
    let is_bare = rule.filter.form == FilterForm::BarePrefix;
    require(is_bare == (earlier.filter.form == FilterForm::BarePrefix), RuleFault::MixedSchemas)?;
    let (one, other) = (earlier.filter.key_prefix(), rule.filter.key_prefix());
    let competes = is_bare
        && (one.starts_with(other) || other.starts_with(one))
        && actions(earlier).into_iter().zip(actions(rule)).any(|(one, other)| one && other);
    require(!competes, RuleFault::OverlappingPrefix)
}

fn check_rule(rule: &LifecycleRule) -> Result<(), RuleFault> {
    require(rule.id.chars().count() <= ID_MAX_CHARS, RuleFault::IdTooLong)?;
    check_filter(&rule.filter)?;
    require(actions(rule).contains(&true), RuleFault::NoAction)?;
    if !rule.filter.tags.is_empty() || rule.filter.has_size() {
        let markers = rule.expiration == Some(CurrentExpiration::SoleMarkers(true));
        require(!markers, RuleFault::PrefixFilterOnly("ExpiredObjectDeleteMarker"))?;
        let uploads = rule.abort_after_days.is_some();
        require(!uploads, RuleFault::PrefixFilterOnly("AbortIncompleteMultipartUpload"))?;
    }
    require(rule.abort_after_days != Some(0), RuleFault::ZeroDays("DaysAfterInitiation"))?;
    check_current(rule)?;
    check_noncurrent(rule)
}

fn check_filter(filter: &RuleFilter) -> Result<(), RuleFault> {
    let present =
        [filter.prefix.is_some(), filter.larger_than.is_some(), filter.smaller_than.is_some()];
    let conditions = filter.tags.len() + present.into_iter().filter(|is| *is).count();
    let is_conjunction = filter.form == FilterForm::Conjunction;
    require(is_conjunction || conditions <= 1, RuleFault::SeveralConditions)?;
    require(!is_conjunction || conditions >= 2, RuleFault::FewConditions)?;
    require(filter.key_prefix().len() <= limits::OBJECT_KEY_MAX_BYTES, RuleFault::PrefixTooLong)?;
    let fits = |(key, value): &(String, String)| {
        (1..=TAG_KEY_MAX_CHARS).contains(&key.chars().count())
            && value.chars().count() <= TAG_VALUE_MAX_CHARS
    };
    require(filter.tags.len() <= TAGS_MAX && filter.tags.iter().all(fits), RuleFault::TagLimits)?;
    let keys: HashSet<&str> = filter.tags.iter().map(|(key, _)| key.as_str()).collect();
    require(keys.len() == filter.tags.len(), RuleFault::DuplicateTag)?;
    let lower = filter.larger_than.unwrap_or(0);
    require(filter.smaller_than.is_none_or(|upper| upper > lower), RuleFault::EmptySizeRange)
}

fn check_current(rule: &LifecycleRule) -> Result<(), RuleFault> {
    let expiry = match rule.expiration {
        Some(CurrentExpiration::At(timing)) => Some(timing),
        Some(CurrentExpiration::SoleMarkers(_)) | None => None,
    };
    require(expiry != Some(RuleTiming::Days(0)), RuleFault::ZeroDays("Days of an Expiration"))?;
    let (mut has_days, mut has_dates) = (false, false);
    for timing in rule.transitions.iter().map(|step| step.timing).chain(expiry) {
        match timing {
            RuleTiming::Days(_) => has_days = true,
            RuleTiming::Date(date) if date.0.is_multiple_of(DAY_MS) => has_dates = true,
            RuleTiming::Date(_) => return Err(RuleFault::NotMidnight),
        }
    }
    require(!(has_days && has_dates), RuleFault::MixedTimings)?;
    check_order(rule.transitions.iter().map(|step| (step.timing, &step.class)).collect(), expiry)
}

fn check_noncurrent(rule: &LifecycleRule) -> Result<(), RuleFault> {
    let (steps, expiry) = (&rule.noncurrent_transitions, rule.noncurrent_expiration);
    let timings = steps.iter().map(|step| step.timing).chain(expiry);
    for count in timings.filter_map(|timing| timing.newer_versions) {
        require(rule.filter.form != FilterForm::BarePrefix, RuleFault::NewerVersionsWithoutFilter)?;
        let is_in_range = (1..=NEWER_VERSIONS_MAX).contains(&(count as usize));
        require(is_in_range, RuleFault::NewerVersionsRange)?;
    }
    let is_immediate =
        |timing: NoncurrentTiming| timing.days == Some(0) || timing == NoncurrentTiming::default();
    let fault = RuleFault::ZeroDays("NoncurrentDays of a NoncurrentVersionExpiration");
    require(!expiry.is_some_and(is_immediate), fault)?;
    let steps = steps.iter().map(|step| (step.timing.days.unwrap_or(0), &step.class));
    check_order(steps.collect(), expiry.and_then(|timing| timing.days))
}

fn check_order<T: Ord>(steps: Vec<(T, &StorageClass)>, expiry: Option<T>) -> Result<(), RuleFault> {
    require(steps.len() <= TRANSITIONS_MAX, RuleFault::RepeatedClass)?;
    for (at, (time, class)) in steps.iter().enumerate() {
        for (other_time, other) in steps.iter().take(at) {
            require(class != other, RuleFault::RepeatedClass)?;
            let (first, second) = if time < other_time { (class, other) } else { (other, class) };
            require(time != other_time && !is_colder(first, second), RuleFault::TransitionOrder)?;
        }
        let is_earlier = expiry.as_ref().is_none_or(|expiry| time < expiry);
        require(is_earlier, RuleFault::ExpirationBeforeTransition)?;
    }
    Ok(())
}
