//! The stored form: one byte of format version, then a protobuf message.
//!
//! A reader skips fields that it does not know. So a new condition of a filter must raise the version: a program that
//! skipped it would delete more than the rule says.

use prost::Message as _;
use types::{StorageClass, UnixMillis};

use crate::rule::{
    CurrentExpiration, CurrentTransition, FilterForm, LifecycleRule, LifecycleRules,
    NoncurrentTiming, NoncurrentTransition, RuleFilter, RuleTiming, TransitionMinimum,
};

const FORMAT_VERSION: u8 = 1;

impl LifecycleRules {
    /// The stored form.
    pub fn to_stored(&self) -> Vec<u8> {
        let message = StoredRules {
            rules: self.rules.iter().map(StoredRule::of).collect(),
            archives_take_small: self.minimum == TransitionMinimum::ExceptArchives,
        };
        [vec![FORMAT_VERSION], message.encode_to_vec()].concat()
    }

    /// Reads the stored form; `None` when it is damaged or of another version.
    pub fn from_stored(value: &[u8]) -> Option<Self> {
        let message = StoredRules::decode(value.strip_prefix(&[FORMAT_VERSION])?).ok()?;
        let rules = message.rules.into_iter().map(StoredRule::into_rule).collect::<Option<_>>()?;
        let minimum = match message.archives_take_small {
            true => TransitionMinimum::ExceptArchives,
            false => TransitionMinimum::AllClasses,
        };
        Some(Self { rules, minimum })
    }
}

#[derive(prost::Message)]
struct StoredRules {
    #[prost(message, repeated, tag = "1")]
    rules: Vec<StoredRule>,
    #[prost(bool, tag = "2")]
    archives_take_small: bool,
}

#[derive(prost::Message)]
struct StoredRule {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(bool, tag = "2")]
    is_enabled: bool,
    #[prost(uint32, tag = "3")]
    form: u32,
    #[prost(string, optional, tag = "4")]
    prefix: Option<String>,
    #[prost(message, repeated, tag = "5")]
    tags: Vec<StoredTag>,
    #[prost(uint64, optional, tag = "6")]
    larger_than: Option<u64>,
    #[prost(uint64, optional, tag = "7")]
    smaller_than: Option<u64>,
    #[prost(message, optional, tag = "8")]
    expiration: Option<StoredAction>,
    #[prost(message, repeated, tag = "9")]
    transitions: Vec<StoredAction>,
    #[prost(message, optional, tag = "10")]
    noncurrent_expiration: Option<StoredAction>,
    #[prost(message, repeated, tag = "11")]
    noncurrent_transitions: Vec<StoredAction>,
    #[prost(uint32, optional, tag = "12")]
    abort_after_days: Option<u32>,
}

#[derive(prost::Message)]
struct StoredTag {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    value: String,
}

#[derive(prost::Message)]
struct StoredAction {
    #[prost(uint32, optional, tag = "1")]
    days: Option<u32>,
    #[prost(uint64, optional, tag = "2")]
    date_ms: Option<u64>,
    #[prost(uint32, optional, tag = "3")]
    newer_versions: Option<u32>,
    #[prost(string, tag = "4")]
    class: String,
    #[prost(bool, optional, tag = "5")]
    sole_markers: Option<bool>,
}

impl StoredRule {
    fn of(rule: &LifecycleRule) -> Self {
        let filter = rule.filter.clone();
        let expiration = rule.expiration.map(|expiration| match expiration {
            CurrentExpiration::At(timing) => StoredAction::current(timing),
            CurrentExpiration::SoleMarkers(expires) => {
                StoredAction { sole_markers: Some(expires), ..StoredAction::default() }
            }
        });
        let current = |step: &CurrentTransition| StoredAction::current(step.timing).to(&step.class);
        let noncurrent =
            |step: &NoncurrentTransition| StoredAction::noncurrent(step.timing).to(&step.class);
        Self {
            id: rule.id.clone(),
            is_enabled: rule.is_enabled,
            form: match filter.form {
                FilterForm::Single => 0,
                FilterForm::Conjunction => 1,
                FilterForm::BarePrefix => 2,
            },
            prefix: filter.prefix,
            tags: filter.tags.into_iter().map(|(key, value)| StoredTag { key, value }).collect(),
            larger_than: filter.larger_than,
            smaller_than: filter.smaller_than,
            expiration,
            transitions: rule.transitions.iter().map(current).collect(),
            noncurrent_expiration: rule.noncurrent_expiration.map(StoredAction::noncurrent),
            noncurrent_transitions: rule.noncurrent_transitions.iter().map(noncurrent).collect(),
            abort_after_days: rule.abort_after_days,
        }
    }

    fn into_rule(self) -> Option<LifecycleRule> {
        let filter = RuleFilter {
            form: match self.form {
                0 => FilterForm::Single,
                1 => FilterForm::Conjunction,
                2 => FilterForm::BarePrefix,
                _ => return None,
            },
            prefix: self.prefix,
            tags: self.tags.into_iter().map(|tag| (tag.key, tag.value)).collect(),
            larger_than: self.larger_than,
            smaller_than: self.smaller_than,
        };
        let expiration = match self.expiration {
            None => None,
            Some(StoredAction { sole_markers: Some(expires), .. }) => {
                Some(CurrentExpiration::SoleMarkers(expires))
            }
            Some(action) => Some(CurrentExpiration::At(action.timing()?)),
        };
        let current = |action: &StoredAction| {
            Some(CurrentTransition { timing: action.timing()?, class: action.target()? })
        };
        let noncurrent = |action: &StoredAction| {
            Some(NoncurrentTransition { timing: action.conditions(), class: action.target()? })
        };
        let noncurrent_transitions = self.noncurrent_transitions.iter().map(noncurrent);
        Some(LifecycleRule {
            id: self.id,
            is_enabled: self.is_enabled,
            filter,
            expiration,
            transitions: self.transitions.iter().map(current).collect::<Option<_>>()?,
            noncurrent_expiration: self.noncurrent_expiration.map(|action| action.conditions()),
            noncurrent_transitions: noncurrent_transitions.collect::<Option<_>>()?,
            abort_after_days: self.abort_after_days,
        })
    }
}

impl StoredAction {
    fn current(timing: RuleTiming) -> Self {
        match timing {
            RuleTiming::Days(days) => Self { days: Some(days), ..Self::default() },
            RuleTiming::Date(date) => Self { date_ms: Some(date.0), ..Self::default() },
        }
    }

    fn noncurrent(timing: NoncurrentTiming) -> Self {
        Self { days: timing.days, newer_versions: timing.newer_versions, ..Self::default() }
    }

    fn to(self, class: &StorageClass) -> Self {
        Self { class: class.as_str().to_owned(), ..self }
    }

    fn timing(&self) -> Option<RuleTiming> {
        match (self.days, self.date_ms) {
            (Some(days), None) => Some(RuleTiming::Days(days)),
            (None, Some(date_ms)) => Some(RuleTiming::Date(UnixMillis(date_ms))),
            _ => None,
        }
    }

    fn conditions(&self) -> NoncurrentTiming {
        NoncurrentTiming { days: self.days, newer_versions: self.newer_versions }
    }

    fn target(&self) -> Option<StorageClass> {
        StorageClass::new(&self.class).ok()
    }
}
