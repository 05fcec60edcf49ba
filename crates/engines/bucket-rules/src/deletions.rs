//! Remembers since when replication rules have sent the deletions of each key.
//!
//! A deletion that a rule has kept back must stay here under every later rule, because the target's copy may be the last
//! one. An edit can move keys from one rule to another, so this history belongs to prefixes, not to rules.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::ReplicationRule;

/// A rule that would remember more prefixes applies the latest start to all its keys, and so sends fewer deletions.
const FORMER_EXCEPTIONS_MAX: usize = 16;

/// The revisions from which the deletions of some keys are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletionsStart {
    /// See [`ReplicationRule::deletes_since`].
    pub deletes_since: u64,
    /// See [`ReplicationRule::markers_since`].
    pub markers_since: Option<u64>,
}

impl DeletionsStart {
    fn latest(self, other: Self) -> Self {
        Self {
            deletes_since: self.deletes_since.max(other.deletes_since),
            markers_since: self.markers_since.max(other.markers_since),
        }
    }
}

impl ReplicationRule {
    /// The start of the deletions of `key`, on which this rule decides.
    pub fn deletions_of(&self, key: &str) -> DeletionsStart {
        let own =
            DeletionsStart { deletes_since: self.deletes_since, markers_since: self.markers_since };
        // Of the prefixes of one key, the longest sorts last.
        let exception = self.former_exceptions.iter().rfind(|(prefix, _)| key.starts_with(*prefix));
        exception.map_or(own, |(_, start)| *start)
    }
}

/// The rules of one destination before an edit.
struct FormerRules<'a> {
    rules: Vec<&'a ReplicationRule>,
    /// The revision of the bucket from which the new rules hold.
    revision: u64,
    /// The start for keys on which no rule has decided. A disabled or narrowed rule may have kept their markers back.
    undecided: DeletionsStart,
}

impl<'a> FormerRules<'a> {
    fn new(rules: Vec<&'a ReplicationRule>, revision: u64, next_commit: u64) -> Self {
        let withheld_until = |rule: &&ReplicationRule| {
            let exceptions = rule.former_exceptions.values().filter_map(|it| it.markers_since);
            let latest = exceptions.chain(rule.markers_since).max();
            if rule.sends_markers() { latest } else { Some(revision) }
        };
        let markers_since = rules.iter().filter_map(withheld_until).max();
        let undecided = DeletionsStart { deletes_since: next_commit, markers_since };
        Self { rules, revision, undecided }
    }

    /// Every prefix at which the start may change.
    fn prefixes(&self) -> BTreeSet<&'a String> {
        let exceptions = self.rules.iter().flat_map(|rule| rule.former_exceptions.keys());
        exceptions.chain(self.rules.iter().map(|rule| &rule.prefix)).collect()
    }

    /// The start of the deletions of `key` under the rule `new`.
    fn start_of(&self, key: &str, new: &ReplicationRule) -> DeletionsStart {
        let mut start = self.undecided;
        // A disabled rule decides on no key, so it keeps one start for all.
        if let Some(old) = deciding(&self.rules, key).filter(|_| new.is_enabled) {
            start = old.deletions_of(key);
            if old.deletes != Some(true) {
                start.deletes_since = self.undecided.deletes_since;
            }
            if !old.sends_markers() {
                start.markers_since = Some(self.revision);
            }
        }
        start.markers_since.take_if(|_| !new.sends_markers());
        start
    }
}

/// The rule that decides on the deletions of `key`, among those of one destination. A deletion has no tags.
fn deciding<'a>(rules: &[&'a ReplicationRule], key: &str) -> Option<&'a ReplicationRule> {
    let matches = |rule: &&ReplicationRule| {
        rule.is_enabled && rule.tags.is_empty() && key.starts_with(&rule.prefix)
    };
    rules.iter().copied().filter(matches).min_by_key(|rule| Reverse(rule.priority))
}

/// Notes in `rules` the starts that their keys had under the `former` rules. For the revisions, see
/// [`crate::ReplicationRules::inherit`].
pub(crate) fn inherit(
    rules: &mut [ReplicationRule],
    former: &[ReplicationRule],
    revision: u64,
    next_commit: u64,
) {
    let new = rules.to_vec();
    for destination in BTreeSet::from_iter(new.iter().map(|rule| &rule.destination)) {
        let is_relevant = |rule: &&ReplicationRule| rule.destination == *destination;
        let peers = Vec::from_iter(new.iter().filter(is_relevant));
        let former =
            FormerRules::new(former.iter().filter(is_relevant).collect(), revision, next_commit);
        let mut prefixes_by_rule: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
        for prefix in former.prefixes() {
            if let Some(rule) = deciding(&peers, prefix) {
                prefixes_by_rule.entry(&rule.prefix).or_default().push(prefix);
            }
        }
        for rule in rules.iter_mut().filter(|rule| rule.destination == *destination) {
            let prefixes = prefixes_by_rule.get(rule.prefix.as_str());
            note_starts(rule, &former, prefixes.map_or(&[], Vec::as_slice));
        }
    }
}

/// `prefixes` are sorted, so each follows the shorter ones from which it may differ.
fn note_starts(rule: &mut ReplicationRule, former: &FormerRules<'_>, prefixes: &[&String]) {
    let mut own = former.start_of(&rule.prefix, rule);
    rule.deletes_since = own.deletes_since;
    rule.markers_since = own.markers_since;
    rule.former_exceptions.clear();
    for prefix in prefixes {
        let start = former.start_of(prefix, rule);
        if start != rule.deletions_of(prefix) {
            rule.former_exceptions.insert((*prefix).clone(), start);
        }
    }
    if rule.former_exceptions.len() > FORMER_EXCEPTIONS_MAX {
        let exceptions = std::mem::take(&mut rule.former_exceptions);
        own = exceptions.into_values().fold(own, DeletionsStart::latest);
        rule.deletes_since = own.deletes_since;
        rule.markers_since = own.markers_since;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::ReplicationRules;

    const PREFIXES: [&str; 5] = ["", "a", "ab", "abc", "b"];

    fn rule(prefix: &str, priority: usize, sends: bool) -> ReplicationRule {
        ReplicationRule {
            is_enabled: true,
            priority: Some(priority as i32),
            prefix: prefix.to_owned(),
            markers: Some(sends),
            deletes: Some(sends),
            ..ReplicationRule::default()
        }
    }

    /// The rules after each list has replaced the one before it, at the revisions 10, 20 and so on.
    fn edited(edits: &[Vec<ReplicationRule>]) -> ReplicationRules {
        let mut stored = ReplicationRules::default();
        for (rules, number) in edits.iter().zip(1..) {
            let mut new = ReplicationRules { role: String::new(), rules: rules.clone() };
            new.inherit(&stored, 10 * number, 10 * number);
            stored = new;
        }
        stored
    }

    fn start_of(rules: &ReplicationRules, key: &str) -> Option<DeletionsStart> {
        rules.deciding(key, &BTreeMap::new()).pop().map(|rule| rule.deletions_of(key))
    }

    #[test]
    fn the_end_of_an_exception_releases_none_of_its_deletions_and_delays_no_other() {
        let wide = rule("", 1, true);
        let exception = rule("keep/", 2, false);
        let rules = edited(&[vec![wide.clone(), exception], vec![wide.clone()], vec![wide]]);
        let kept = DeletionsStart { deletes_since: 20, markers_since: Some(20) };
        assert_eq!(start_of(&rules, "keep/k"), Some(kept));
        let sent = DeletionsStart { deletes_since: 10, markers_since: None };
        assert_eq!(start_of(&rules, "other"), Some(sent));
    }

    #[test]
    fn too_many_exceptions_become_one_late_start() {
        let wide = rule("", 0, true);
        let exceptions = (1..=FORMER_EXCEPTIONS_MAX + 1).map(|n| rule(&format!("{n}/"), n, false));
        let rules = edited(&[exceptions.chain([wide.clone()]).collect(), vec![wide]]);
        assert!(rules.rules[0].former_exceptions.is_empty());
        let late = DeletionsStart { deletes_since: 20, markers_since: Some(20) };
        assert_eq!(start_of(&rules, "1/k"), Some(late));
    }

    fn any_rules() -> impl Strategy<Value = Vec<ReplicationRule>> {
        let one = (0..PREFIXES.len(), any::<bool>(), prop::bool::weighted(0.8));
        prop::collection::vec(one, 1..5).prop_map(|drawn| {
            let build = |(priority, (prefix, sends, is_enabled)): (usize, (usize, bool, bool))| {
                ReplicationRule { is_enabled, ..rule(PREFIXES[prefix], priority, sends) }
            };
            drawn.into_iter().enumerate().map(build).collect()
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        /// The judge looks at each edit alone: the last rule that matches a key has the highest priority.
        #[test]
        fn a_key_starts_after_the_last_edit_that_sent_none_of_its_deletions(
            edits in prop::collection::vec(any_rules(), 1..6),
        ) {
            let rules = edited(&edits);
            for key in PREFIXES {
                let sends = |rules: &Vec<ReplicationRule>| {
                    rules.iter().rfind(|it| it.is_enabled && key.starts_with(&it.prefix))?.deletes
                };
                let history = Vec::from_iter(edits.iter().map(sends));
                if history.last() != Some(&Some(true)) {
                    continue;
                }
                let end_of = |edit: usize| 10 * (edit as u64 + 2);
                let unsent = history.iter().rposition(|it| *it != Some(true));
                let withheld = history.iter().rposition(|it| *it == Some(false));
                let start = start_of(&rules, key).expect("a rule decides");
                prop_assert_eq!(start.deletes_since, unsent.map_or(10, end_of));
                // A time without any rule for the key may have erased the history of its markers.
                if withheld == unsent {
                    prop_assert!(start.markers_since >= withheld.map(end_of));
                }
            }
        }
    }
}
