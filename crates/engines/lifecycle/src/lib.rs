//! Lifecycle rules of a bucket: their meaning, their validation and their stored form.
//!
//! The crate is pure: the caller passes the facts of a version and the time, and gets the actions that are due. Not here: XML
//! (`api-s3`), and the scan that applies the actions (`objects`).

mod calendar;
mod class_order;
mod codec;
mod decide;
mod rule;
mod validate;

#[cfg(test)]
mod tests;

pub use calendar::RuleCalendar;
pub use decide::{DueActions, ExpiryDate, NoncurrentAge, RuleTarget, VersionAction, VersionFacts};
pub use rule::{
    CurrentExpiration, CurrentTransition, FilterForm, LifecycleRule, LifecycleRules,
    NoncurrentTiming, NoncurrentTransition, RuleFilter, RuleTiming, TransitionMinimum,
};
pub use validate::{InvalidRules, RuleFault};
