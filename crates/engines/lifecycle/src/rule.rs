//! The rules as a client wrote them. They keep the client's form and order, because Terraform compares what it reads back.

use types::{StorageClass, UnixMillis};

/// The lifecycle configuration of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LifecycleRules {
    /// The rules, in the client's order.
    pub rules: Vec<LifecycleRule>,
    /// The classes that take no small objects.
    pub minimum: TransitionMinimum,
}

/// The classes of AWS that take no object under 128 KiB, unless the rule filters by size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TransitionMinimum {
    /// All of them.
    #[default]
    AllClasses,
    /// All but `GLACIER` and `DEEP_ARCHIVE`.
    ExceptArchives,
}

/// A filter, and the actions for the versions and uploads that match it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LifecycleRule {
    /// Unique within the bucket.
    pub id: String,
    /// A disabled rule is stored and has no effect.
    pub is_enabled: bool,
    /// Selects the versions and uploads.
    pub filter: RuleFilter,
    /// Expires current versions.
    pub expiration: Option<CurrentExpiration>,
    /// Move current versions to other classes.
    pub transitions: Vec<CurrentTransition>,
    /// Deletes noncurrent versions.
    pub noncurrent_expiration: Option<NoncurrentTiming>,
    /// Move noncurrent versions to other classes.
    pub noncurrent_transitions: Vec<NoncurrentTransition>,
    /// Aborts multipart uploads this many days after they began.
    pub abort_after_days: Option<u32>,
}

/// Conditions that must all hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleFilter {
    /// The client's notation.
    pub form: FilterForm,
    /// The key begins with this.
    pub prefix: Option<String>,
    /// The version has each of these tags, as key and value.
    pub tags: Vec<(String, String)>,
    /// The version has more bytes than this.
    pub larger_than: Option<u64>,
    /// The version has fewer bytes than this.
    pub smaller_than: Option<u64>,
}

impl RuleFilter {
    /// Whether it is an `And` that selects every object. Validation refuses that, but stored rules may have one.
    pub fn is_empty_conjunction(&self) -> bool {
        self.form == FilterForm::Conjunction
            && self.key_prefix().is_empty()
            && self.tags.is_empty()
            && !self.has_size()
    }
}

/// The notation of a filter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FilterForm {
    /// A prefix directly in the rule: the first version of AWS's schema.
    BarePrefix,
    /// A filter with at most one condition.
    #[default]
    Single,
    /// A filter whose conditions stand in `And`.
    Conjunction,
}

/// The time of an action on a current version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RuleTiming {
    /// This many days after the version was written.
    Days(u32),
    /// From this midnight on, whatever the version's age.
    Date(UnixMillis),
}

/// The expiration of current versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CurrentExpiration {
    /// Objects expire at this time, and so do delete markers that hide no version.
    At(RuleTiming),
    /// If true, delete markers that hide no version expire at any age. False has no effect.
    SoleMarkers(bool),
}

/// A move of current versions to another storage class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CurrentTransition {
    /// The time of the move.
    pub timing: RuleTiming,
    /// The target.
    pub class: StorageClass,
}

/// The conditions of an action on a noncurrent version. Both must hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NoncurrentTiming {
    /// Days since the version became noncurrent; `None` acts like 0.
    pub days: Option<u32>,
    /// The action spares this many of a key's newest noncurrent versions.
    pub newer_versions: Option<u32>,
}

/// A move of noncurrent versions to another storage class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoncurrentTransition {
    /// The conditions of the move.
    pub timing: NoncurrentTiming,
    /// The target.
    pub class: StorageClass,
}

impl LifecycleRules {
    /// An estimate of the memory that the rules take, in bytes.
    pub fn memory_bytes(&self) -> usize {
        const ITEM_BYTES: usize = 128;
        let items = |rule: &LifecycleRule| {
            4 + rule.filter.tags.len() + rule.transitions.len() + rule.noncurrent_transitions.len()
        };
        self.to_stored().len() + ITEM_BYTES * self.rules.iter().map(items).sum::<usize>()
    }
}

impl RuleFilter {
    /// The prefix; empty when the filter has none.
    pub fn key_prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or_default()
    }

    pub(crate) fn has_size(&self) -> bool {
        self.larger_than.is_some() || self.smaller_than.is_some()
    }
}
