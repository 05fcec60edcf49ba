//! Some actions have the effect of an *ordinary* action: a replica write stores or deletes, and listening lists keys.
//! A policy that denies the ordinary action also denies these, although its author may never have named them.
//!
//! The request's condition keys tell which effects it has, so real, explained and simulated requests get one answer.

use super::Requester;
use super::case::{Case, Question};
use crate::action::{
    Action, DeleteObject, DeleteObjectTagging, DeleteObjectVersion, DeleteObjectVersionTagging,
    Dependence, ListBucket, ListenBucketNotification, PutObject, PutObjectLegalHold,
    PutObjectRetention, PutObjectTagging, PutObjectVersionTagging, ReplicateDelete,
    ReplicateObject, ReplicateTags,
};
use crate::policy::{ConditionKey, ConditionKeys, Decision, ObjectState, Verdict, decide_denies};

const VERSION: &str = "s3:VersionId";
const TAGS: &str = "s3:RequestObjectTagKeys";
const RETENTION: &str = "s3:object-lock-mode";
const LEGAL_HOLD: &str = "s3:object-lock-legal-hold";

/// The condition keys that [`EFFECTS`] reads.
pub(super) const EFFECT_KEYS: [&str; 4] = [VERSION, TAGS, RETENTION, LEGAL_HOLD];

const EFFECTS: &[OrdinaryEffect] = &[
    effect::<ReplicateObject, PutObject>(When::Always),
    effect::<ReplicateObject, PutObjectRetention>(When::Present(RETENTION)),
    effect::<ReplicateObject, PutObjectLegalHold>(When::Present(LEGAL_HOLD)),
    // A replica write may meet a stored version, current or not, and then replaces its tags.
    effect::<ReplicateTags, PutObjectTagging>(When::Always),
    effect::<ReplicateTags, PutObjectVersionTagging>(When::Always),
    effect::<ReplicateTags, DeleteObjectTagging>(When::Absent(TAGS)),
    effect::<ReplicateTags, DeleteObjectVersionTagging>(When::Absent(TAGS)),
    effect::<ReplicateDelete, DeleteObject>(When::Absent(VERSION)),
    effect::<ReplicateDelete, DeleteObjectVersion>(When::Present(VERSION)),
    // The version `null` may be an unversioned object, which both actions protect.
    effect::<ReplicateDelete, DeleteObject>(When::Equals(VERSION, "null")),
    effect::<ListenBucketNotification, ListBucket>(When::Always),
];

/// A Deny of an ordinary action that holds for a request.
pub(super) struct OrdinaryDenial<'a> {
    pub(super) action: &'static str,
    pub(super) verdict: Verdict<'a>,
}

/// Requests for `action` have the effect of `ordinary`.
struct OrdinaryEffect {
    action: &'static str,
    ordinary: &'static str,
    reads_object: bool,
    when: When,
}

/// A test of one condition key.
#[derive(Clone, Copy)]
enum When {
    Always,
    Present(&'static str),
    Absent(&'static str),
    Equals(&'static str, &'static str),
}

const fn effect<A: Action, Ordinary: Action>(when: When) -> OrdinaryEffect {
    let reads_object = <Ordinary::Depends as Dependence>::READS_OBJECT;
    OrdinaryEffect { action: A::NAME, ordinary: Ordinary::NAME, reads_object, when }
}

impl When {
    fn holds(self, keys: &dyn ConditionKeys) -> bool {
        let values = |key: &str| keys.values(&ConditionKey::new(key));
        match self {
            Self::Always => true,
            Self::Present(key) => !values(key).is_empty(),
            Self::Absent(key) => values(key).is_empty(),
            Self::Equals(key, wanted) => values(key).iter().any(|value| value == wanted),
        }
    }
}

impl Case {
    /// `verdict`, unless a Deny of an ordinary action overrules it.
    pub(super) fn with_ordinary_denies<'a>(
        &'a self,
        requester: Requester<'_>,
        question: Question<'_>,
        verdict: Verdict<'a>,
    ) -> Verdict<'a> {
        if verdict.decision == Decision::Deny {
            return verdict;
        }
        self.ordinary_denial(requester, question).map_or(verdict, |denial| denial.verdict)
    }

    /// The first Deny of an ordinary action whose effect the request has. One that depends on the tags of the stored
    /// object holds, because no engine completes these decisions.
    pub(super) fn ordinary_denial(
        &self,
        requester: Requester<'_>,
        question: Question<'_>,
    ) -> Option<OrdinaryDenial<'_>> {
        for effect in EFFECTS.iter().filter(|it| it.action.eq_ignore_ascii_case(question.action)) {
            let object =
                if effect.reads_object { ObjectState::Unread } else { ObjectState::Irrelevant };
            let ordinary = Question { action: effect.ordinary, object, ..question };
            let verdict = self.decide_by(requester, ordinary, decide_denies);
            // The keys come second: for a part, the face must read the upload's record to supply them.
            if verdict.decision != Decision::Allow && effect.when.holds(requester.keys) {
                let verdict = Verdict { decision: Decision::Deny, ..verdict };
                return Some(OrdinaryDenial { action: effect.ordinary, verdict });
            }
        }
        None
    }
}
