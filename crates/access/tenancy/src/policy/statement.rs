//! One statement, and the test whether it applies to a request.

use std::cell::Cell;

use super::condition::KeyCondition;
use super::effort::Effort;
use super::keys::{KnowledgeLevel, PolicyKey};
use super::pattern::{ActionPattern, ArnPattern};
use super::principal::{PolicyPrincipal, PrincipalMatch};
use super::{AccessRequest, SubjectKind};

/// An element such as `Action`, or its negation `NotAction`.
#[derive(Clone, Debug)]
pub(super) struct ElementList<T> {
    pub(super) items: Vec<T>,
    pub(super) is_negated: bool,
}

impl<T> ElementList<T> {
    /// The list that excludes nothing.
    pub(super) fn everything() -> Self {
        Self { items: Vec::new(), is_negated: true }
    }

    /// The list that includes nothing.
    pub(super) fn nothing() -> Self {
        Self { items: Vec::new(), is_negated: false }
    }

    fn includes(&self, matches: impl FnMut(&T) -> bool) -> bool {
        self.items.iter().any(matches) != self.is_negated
    }
}

#[derive(Clone, Debug)]
pub(super) struct PolicyStatement {
    pub(super) sid: Option<String>,
    pub(super) is_allow: bool,
    pub(super) actions: ElementList<ActionPattern>,
    pub(super) resources: ElementList<ArnPattern>,
    /// The highest level that a variable in `resources` needs.
    pub(super) resources_need: KnowledgeLevel,
    /// Set for a statement of a queue's policy whose `Resource` is missing or has a text that is no ARN of a queue.
    pub(super) has_loose_resource: bool,
    /// `None` in a policy that is attached to its principal.
    pub(super) principals: Option<ElementList<PolicyPrincipal>>,
    pub(super) conditions: Vec<KeyCondition>,
}

/// One pass over the policies. It guesses each test that needs more than it knows, always for or always against the caller.
pub(super) struct EvaluationPass<'a> {
    pub(super) request: &'a AccessRequest<'a>,
    /// A request whose allow in a policy from MinIO counts as one of `request`.
    pub(super) implied_by: Option<&'a AccessRequest<'a>>,
    pub(super) knows: KnowledgeLevel,
    pub(super) favours_caller: bool,
    /// The request's resource stands for every ARN that begins with it.
    pub(super) is_prefix: bool,
    pub(super) has_boundary: bool,
    pub(super) has_guessed: Cell<bool>,
    pub(super) effort: &'a Effort,
}

impl EvaluationPass<'_> {
    /// Whether it knows the values of `keys`, which need this level.
    fn can_test<'k>(
        &self,
        needs: KnowledgeLevel,
        mut keys: impl Iterator<Item = &'k PolicyKey>,
    ) -> bool {
        if needs == KnowledgeLevel::Request && self.knows == KnowledgeLevel::Request {
            return !keys.any(|key| self.request.keys.is_open(&key.name));
        }
        needs <= self.knows
    }
}

impl PolicyStatement {
    pub(super) fn keys(&self) -> impl Iterator<Item = &PolicyKey> {
        self.resource_keys().chain(self.conditions.iter().flat_map(KeyCondition::keys))
    }

    fn resource_keys(&self) -> impl Iterator<Item = &PolicyKey> {
        self.resources.items.iter().flat_map(ArnPattern::keys)
    }

    /// `None` when the statement does not apply.
    pub(super) fn applies(&self, pass: &EvaluationPass<'_>) -> Option<PrincipalMatch> {
        if !self.actions.includes(|action| {
            pass.effort.spend(0).is_some() && action.matches(pass.request.action)
        }) {
            return None;
        }
        let mut is_certain = pass.can_test(self.resources_need, self.resource_keys());
        if is_certain && !self.includes_resource(pass) {
            return None;
        }
        let closeness = self.names_caller(pass)?;
        for condition in &self.conditions {
            if !pass.can_test(condition.needs, condition.keys()) {
                is_certain = false;
            } else if !condition.holds(pass.request, self.is_allow, pass.effort) {
                return None;
            }
        }
        if !is_certain {
            pass.has_guessed.set(true);
        }
        (is_certain || self.is_allow == pass.favours_caller).then_some(closeness)
    }

    /// [`Self::applies`] for an allow, and the request that implies that of `pass`.
    pub(super) fn implies(&self, pass: &EvaluationPass<'_>) -> Option<PrincipalMatch> {
        let request = pass.implied_by.filter(|_| self.is_allow)?;
        let implying = EvaluationPass { request, has_guessed: Cell::new(false), ..*pass };
        let closeness = self.applies(&implying);
        if implying.has_guessed.get() {
            pass.has_guessed.set(true);
        }
        closeness
    }

    fn includes_resource(&self, pass: &EvaluationPass<'_>) -> bool {
        let (request, arn) = (pass.request, pass.request.resource);
        let match_benefits = self.is_allow != self.resources.is_negated;
        self.resources.includes(|pattern| {
            match (pass.is_prefix, match_benefits == pass.favours_caller) {
                (false, _) => pattern.matches(arn, request, pass.effort),
                (true, true) => pattern.may_match_under(arn),
                (true, false) => pattern.covers(arn, request, pass.effort),
            }
        })
    }

    fn names_caller(&self, pass: &EvaluationPass<'_>) -> Option<PrincipalMatch> {
        let Some(principals) = &self.principals else { return Some(PrincipalMatch::Direct) };
        let (subject, benefits) = (pass.request.subject, self.is_allow != principals.is_negated);
        let closest = principals
            .items
            .iter()
            .filter_map(|it| pass.effort.spend(0).and_then(|()| it.names(subject, benefits)))
            .max();
        if !principals.is_negated {
            return closest;
        }
        // `NotPrincipal` occurs only in a deny. As on AWS, an account exempts only its root, and nothing exempts a caller with a boundary.
        let is_exempt = match closest {
            Some(PrincipalMatch::Account) => matches!(subject.kind, SubjectKind::Root),
            Some(_) => !pass.has_boundary,
            None => false,
        };
        (!is_exempt).then_some(PrincipalMatch::Direct)
    }
}
