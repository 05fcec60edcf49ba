//! The rules that copy a bucket's versions to other servers.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::deletions::{self, DeletionsStart};
use crate::{RuleFault, are_distinct, require};

/// AWS's limit.
const RULES_MAX: usize = 1000;
/// A version has one bit for each.
const DESTINATIONS_MAX: u8 = 8;

/// A bucket's replication configuration, or its part for one destination.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationRules {
    /// AWS's role. It is stored and has no effect: each target has its own key.
    pub role: String,
    /// In the order of the document.
    pub rules: Vec<ReplicationRule>,
}

/// Copies some versions to one destination. A switch is `None` if the document lacks it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicationRule {
    /// The client's name for it.
    pub id: String,
    /// A disabled rule selects nothing.
    pub is_enabled: bool,
    /// Among the rules that match a version, the highest decides.
    pub priority: Option<i32>,
    /// Set for AWS's first form, which has a prefix in place of a filter and always sends delete markers.
    pub is_legacy: bool,
    /// The start of the keys.
    pub prefix: String,
    /// Tags that a version must have.
    pub tags: BTreeMap<String, String>,
    /// The name of the bucket's target.
    pub destination: String,
    /// The class of the replicas; `None` leaves it to the target.
    pub storage_class: Option<String>,
    /// Whether clients' delete markers are sent.
    pub markers: Option<bool>,
    /// Whether a version that a client removes is removed at the target too.
    pub deletes: Option<bool>,
    /// Whether versions that are older than the rule are sent.
    pub existing: Option<bool>,
    /// Whether changes to the tags and locks of replicas are sent.
    pub replica_changes: Option<bool>,
    /// AWS's switch for metrics, which this server always has.
    pub metrics: Option<bool>,
    /// AWS's switch for objects under named keys, which this server always sends.
    pub named_keys: Option<bool>,
    /// The first revision of the bucket at which the rule selected what it selects now.
    pub since: u64,
    /// The first revision since which it sends deletes.
    pub deletes_since: u64,
    /// The revision up to which an earlier rule for its destination kept delete markers back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub markers_since: Option<u64>,
    /// Longer prefixes for which these two differ, because another rule has decided on their keys.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub former_exceptions: BTreeMap<String, DeletionsStart>,
    /// The destination's bit in a version's record of failures.
    pub slot: u8,
}

impl ReplicationRule {
    /// Whether clients' delete markers are sent.
    pub fn sends_markers(&self) -> bool {
        self.is_legacy || self.markers == Some(true)
    }

    /// Whether the rule answers for a version that was written under this revision of its bucket.
    pub fn covers(&self, written_under: u64) -> bool {
        self.existing == Some(true) || written_under >= self.since
    }

    fn selects_like(&self, other: &Self) -> bool {
        (self.is_enabled, &self.destination, &self.prefix, &self.tags)
            == (other.is_enabled, &other.destination, &other.prefix, &other.tags)
    }
}

impl ReplicationRules {
    /// Checks the rules as AWS does.
    ///
    /// # Errors
    /// The first fault.
    pub fn validate(&self) -> Result<(), RuleFault> {
        let rules = &self.rules;
        require(rules.len() <= RULES_MAX, format!("A bucket has at most {RULES_MAX} rules."))?;
        require(are_distinct(rules.iter().map(|rule| &rule.id)), "Rule Id must be unique")?;
        let priorities = rules.iter().filter_map(|rule| Some((&rule.destination, rule.priority?)));
        require(are_distinct(priorities), "Found duplicate priority for one destination.")?;
        let destinations = BTreeSet::from_iter(rules.iter().map(|rule| &rule.destination));
        let remedy = format!("A bucket replicates to at most {DESTINATIONS_MAX} destinations.");
        require(destinations.len() <= DESTINATIONS_MAX.into(), remedy)?;
        let deletes_by_tag = |rule: &ReplicationRule| {
            !rule.tags.is_empty() && (rule.sends_markers() || rule.deletes == Some(true))
        };
        require(
            !rules.iter().any(deletes_by_tag),
            "Delete marker replication is not supported if any Tag filter is specified, nor is delete replication.",
        )
    }

    /// Carries over from `former` what the server has noted in unchanged rules. The others hold from `revision` on,
    /// which follows that of the bucket's last change. They send removals from the revision `next_commit` on.
    /// Returns the destinations that must now get existing versions.
    pub fn inherit(&mut self, former: &Self, revision: u64, next_commit: u64) -> BTreeSet<String> {
        let slot_of = |rule: &ReplicationRule| (rule.destination.clone(), rule.slot);
        let mut slots = BTreeMap::from_iter(former.rules.iter().map(slot_of));
        slots.retain(|name, _| self.rules.iter().any(|rule| rule.destination == *name));
        let mut to_fill = BTreeSet::new();
        for rule in &mut self.rules {
            let free = (0..DESTINATIONS_MAX).find(|slot| !slots.values().any(|it| it == slot));
            rule.slot = *slots.entry(rule.destination.clone()).or_insert(free.unwrap_or_default());
            let same = former.rules.iter().find(|old| old.selects_like(rule));
            rule.since = same.map_or(revision, |old| old.since);
            let had_existing = same.is_some_and(|old| old.existing == Some(true));
            if rule.is_enabled && rule.existing == Some(true) && !had_existing {
                to_fill.insert(rule.destination.clone());
            }
        }
        deletions::inherit(&mut self.rules, &former.rules, revision, next_commit);
        to_fill
    }

    /// The enabled rules of each destination.
    pub fn by_destination(&self) -> BTreeMap<String, Self> {
        let mut destinations: BTreeMap<_, Self> = BTreeMap::new();
        for rule in self.rules.iter().filter(|rule| rule.is_enabled) {
            destinations.entry(rule.destination.clone()).or_default().rules.push(rule.clone());
        }
        destinations
    }

    /// The deciding rule for each destination that gets a version with this key and these tags.
    pub fn deciding(&self, key: &str, tags: &BTreeMap<String, String>) -> Vec<&ReplicationRule> {
        let matches = |rule: &&ReplicationRule| {
            rule.is_enabled
                && key.starts_with(&rule.prefix)
                && rule.tags.iter().all(|(name, value)| tags.get(name) == Some(value))
        };
        let mut rules: Vec<_> = self.rules.iter().filter(matches).collect();
        rules.sort_by_key(|rule| (rule.slot, std::cmp::Reverse(rule.priority)));
        rules.dedup_by_key(|rule| rule.slot);
        rules
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(list: &[(&str, &str, i32)]) -> ReplicationRules {
        let rule = |&(destination, prefix, priority): &(&str, &str, i32)| ReplicationRule {
            id: priority.to_string(),
            is_enabled: true,
            priority: Some(priority),
            prefix: prefix.to_owned(),
            destination: destination.to_owned(),
            ..ReplicationRule::default()
        };
        ReplicationRules { role: String::new(), rules: list.iter().map(rule).collect() }
    }

    #[test]
    fn the_highest_priority_decides_for_each_destination() {
        let mut all = rules(&[("east", "", 1), ("west", "a/", 2), ("east", "a/b", 3)]);
        all.inherit(&ReplicationRules::default(), 1, 6);
        let ids =
            |key| Vec::from_iter(all.deciding(key, &BTreeMap::new()).iter().map(|it| &*it.id));
        assert_eq!((ids("a/b"), ids("a/c"), ids("b")), (vec!["3", "2"], vec!["1", "2"], vec!["1"]));
    }

    #[test]
    fn only_an_unchanged_rule_covers_older_versions() {
        let mut former = rules(&[("east", "a/", 1), ("west", "", 2)]);
        former.inherit(&ReplicationRules::default(), 10, 15);
        let mut new = rules(&[("north", "", 1), ("west", "", 5), ("west", "b/", 6)]);
        (new.rules[0].existing, new.rules[1].deletes) = (Some(true), Some(true));
        assert_eq!(new.inherit(&former, 20, 25), BTreeSet::from(["north".to_owned()]));
        let noted = new.rules.iter().map(|it| (it.slot, it.covers(15), it.deletes_since));
        assert_eq!(Vec::from_iter(noted), [(0, true, 25), (1, true, 25), (1, false, 25)]);
        let mut narrowed = rules(&[("west", "a/", 1), ("west", "b/c", 2)]);
        narrowed.inherit(&new, 30, 35);
        assert_eq!(Vec::from_iter(narrowed.rules.iter().map(|it| it.deletes_since)), [25, 35]);
        assert!(new.clone().inherit(&new, 30, 35).is_empty());
    }
}
