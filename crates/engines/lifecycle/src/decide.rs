//! Decides which actions are due for a version or an upload.
//!
//! When rules overlap, AWS's precedence holds: the earliest expiration counts, a permanent deletion goes before a transition,
//! a transition goes before a new delete marker, and the coldest class wins.

use std::collections::BTreeMap;

use types::{StorageClass, UnixMillis};

use crate::calendar::RuleCalendar;
use crate::class_order::{coldness, is_colder, min_bytes};
use crate::rule::{CurrentExpiration, LifecycleRule, LifecycleRules, NoncurrentTiming};

/// The facts of a version that filters and actions depend on.
#[derive(Clone, Copy, Debug)]
pub struct VersionFacts<'a> {
    /// The object's key.
    pub key: &'a str,
    /// The time at which it was written.
    pub written: UnixMillis,
    /// The size in bytes; 0 for a delete marker.
    pub len: u64,
    /// The tags, by key.
    pub tags: &'a BTreeMap<String, String>,
    /// The storage class; `None` for a delete marker.
    pub class: Option<&'a StorageClass>,
}

/// The place of a noncurrent version in the history of its key.
#[derive(Clone, Copy, Debug)]
pub struct NoncurrentAge {
    /// The time at which it became noncurrent.
    pub since: UnixMillis,
    /// The number of newer noncurrent versions. The caller may stop counting at [`LifecycleRules::most_spared`].
    pub newer_versions: usize,
}

/// An action on a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionAction<'a> {
    /// Delete the version; in a versioned bucket, hide a current object behind a delete marker.
    Expire,
    /// Move the version to this class.
    Transition(&'a StorageClass),
}

/// The due actions in order of precedence. The caller applies the first that it can: a lock may refuse a deletion, and a
/// class may have no room.
pub type DueActions<'a> = Vec<VersionAction<'a>>;

/// A deadline, and the rule that sets it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpiryDate {
    /// The time from which the action is due.
    pub at: UnixMillis,
    /// The rule's id.
    pub rule: String,
}

/// The kinds of things that rules act on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleTarget {
    /// Noncurrent objects and noncurrent delete markers.
    NoncurrentVersions,
    /// Current objects.
    CurrentObjects,
    /// Current delete markers.
    CurrentMarkers,
    /// Multipart uploads in progress.
    Uploads,
}

impl LifecycleRules {
    /// The prefixes below which enabled rules act on `target`: ascending, and none begins with another.
    pub fn prefixes(&self, target: RuleTarget) -> Vec<&str> {
        let rules = self.enabled().filter(|rule| rule.acts_on(target));
        let mut prefixes: Vec<&str> = rules.map(|rule| rule.filter.key_prefix()).collect();
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.starts_with(*earlier));
        prefixes
    }

    /// The most noncurrent versions of `key` that an action spares.
    pub fn most_spared(&self, key: &str) -> usize {
        let timings = self.covering(key).flat_map(|rule| {
            let steps = rule.noncurrent_transitions.iter().map(|step| step.timing);
            steps.chain(rule.noncurrent_expiration)
        });
        timings.filter_map(|timing| timing.newer_versions).max().unwrap_or(0) as usize
    }

    /// The time at which a current object expires.
    pub fn expiry(&self, object: &VersionFacts<'_>, calendar: RuleCalendar) -> Option<ExpiryDate> {
        earliest(self.matching(object), |rule| match rule.expiration? {
            CurrentExpiration::At(timing) => Some(calendar.deadline(timing, object.written)),
            CurrentExpiration::SoleMarkers(_) => None,
        })
    }

    /// The time at which an upload is aborted.
    pub fn abort(
        &self,
        key: &str,
        initiated: UnixMillis,
        calendar: RuleCalendar,
    ) -> Option<ExpiryDate> {
        earliest(self.covering(key), |rule| {
            Some(calendar.after_days(initiated, rule.abort_after_days?))
        })
    }

    /// The actions for a current object. `is_kept` says that expiry keeps it as a noncurrent version.
    pub fn decide_current(
        &self,
        object: &VersionFacts<'_>,
        is_kept: bool,
        calendar: RuleCalendar,
        now: UnixMillis,
    ) -> DueActions<'_> {
        let expires = self.expiry(object, calendar).is_some_and(|expiry| expiry.at <= now);
        let steps = self.matching(object).flat_map(|rule| {
            let steps = rule.transitions.iter();
            steps.map(move |step| {
                (rule, calendar.deadline(step.timing, object.written), &step.class)
            })
        });
        let mut actions = deletion_first(expires, self.choose_class(object, steps, now));
        if is_kept {
            actions.reverse();
        }
        actions
    }

    /// The actions for a noncurrent object or delete marker.
    pub fn decide_noncurrent(
        &self,
        version: &VersionFacts<'_>,
        age: NoncurrentAge,
        calendar: RuleCalendar,
        now: UnixMillis,
    ) -> DueActions<'_> {
        let deadline = move |timing: NoncurrentTiming| {
            let is_spared = age.newer_versions < timing.newer_versions.unwrap_or(0) as usize;
            (!is_spared).then(|| calendar.after_days(age.since, timing.days.unwrap_or(0)))
        };
        let mut expiries =
            self.matching(version).filter_map(|rule| deadline(rule.noncurrent_expiration?));
        let expires = expiries.any(|at| at <= now);
        let steps = self.matching(version).flat_map(|rule| {
            let steps = rule.noncurrent_transitions.iter();
            steps.filter_map(move |step| Some((rule, deadline(step.timing)?, &step.class)))
        });
        deletion_first(expires, self.choose_class(version, steps, now))
    }

    /// Whether a current delete marker expires, provided that its key has no other version.
    pub fn expires_sole_marker(
        &self,
        marker: &VersionFacts<'_>,
        calendar: RuleCalendar,
        now: UnixMillis,
    ) -> bool {
        self.matching(marker).any(|rule| match rule.expiration {
            Some(CurrentExpiration::At(timing)) => calendar.deadline(timing, marker.written) <= now,
            Some(CurrentExpiration::SoleMarkers(expires)) => expires,
            None => false,
        })
    }

    fn enabled(&self) -> impl Iterator<Item = &LifecycleRule> {
        self.rules.iter().filter(|rule| rule.is_enabled)
    }

    /// The enabled rules whose prefix covers `key`.
    fn covering<'r>(&'r self, key: &str) -> impl Iterator<Item = &'r LifecycleRule> {
        self.enabled().filter(move |rule| key.starts_with(rule.filter.key_prefix()))
    }

    fn matching<'r>(
        &'r self,
        version: &VersionFacts<'_>,
    ) -> impl Iterator<Item = &'r LifecycleRule> {
        self.covering(version.key).filter(move |rule| rule.accepts(version))
    }

    /// The class to move `version` to. The choice among the due steps ignores the version's present class, so two rules
    /// never move a version back and forth: the latest step wins, and among AWS's classes the coldest.
    fn choose_class<'r>(
        &self,
        version: &VersionFacts<'_>,
        steps: impl Iterator<Item = (&'r LifecycleRule, UnixMillis, &'r StorageClass)>,
        now: UnixMillis,
    ) -> Option<&'r StorageClass> {
        let present = version.class?;
        let due = steps.filter(|(rule, at, class)| {
            *at <= now && (rule.filter.has_size() || version.len >= min_bytes(class, self.minimum))
        });
        let due: Vec<_> = due.map(|(_, at, class)| (at, class)).collect();
        let (_, latest) = *due.iter().max()?;
        let colder = due.iter().map(|(_, class)| *class).filter(|class| is_colder(class, latest));
        let target = colder.max_by_key(|class| coldness(class)).unwrap_or(latest);
        (target != present && !is_colder(present, target)).then_some(target)
    }
}

impl LifecycleRule {
    /// Whether the version meets the conditions on size and tags.
    fn accepts(&self, version: &VersionFacts<'_>) -> bool {
        let filter = &self.filter;
        filter.larger_than.is_none_or(|bound| version.len > bound)
            && filter.smaller_than.is_none_or(|bound| version.len < bound)
            && filter.tags.iter().all(|(key, value)| version.tags.get(key) == Some(value))
    }

    fn acts_on(&self, target: RuleTarget) -> bool {
        let expires_objects = matches!(self.expiration, Some(CurrentExpiration::At(_)));
        match target {
            RuleTarget::NoncurrentVersions => {
                self.noncurrent_expiration.is_some() || !self.noncurrent_transitions.is_empty()
            }
            RuleTarget::CurrentObjects => expires_objects || !self.transitions.is_empty(),
            RuleTarget::CurrentMarkers => {
                expires_objects || self.expiration == Some(CurrentExpiration::SoleMarkers(true))
            }
            RuleTarget::Uploads => self.abort_after_days.is_some(),
        }
    }
}

fn earliest<'r>(
    rules: impl Iterator<Item = &'r LifecycleRule>,
    deadline: impl Fn(&LifecycleRule) -> Option<UnixMillis>,
) -> Option<ExpiryDate> {
    let deadlines = rules.filter_map(|rule| Some((deadline(rule)?, rule)));
    let (at, rule) = deadlines.min_by_key(|(at, _)| *at)?;
    Some(ExpiryDate { at, rule: rule.id.clone() })
}

fn deletion_first(expires: bool, class: Option<&StorageClass>) -> DueActions<'_> {
    let expiry = expires.then_some(VersionAction::Expire);
    expiry.into_iter().chain(class.map(VersionAction::Transition)).collect()
}
