//! The operator's limits on the rules of a target. A tenant may narrow the rules, and never widen them.

use std::collections::BTreeMap;

use bucket_rules::{ReplicationRule, ReplicationRules};
use serde::{Deserialize, Serialize};
use tenancy::Authorized;
use tenancy::action::PutReplicationConfiguration;

use crate::error::ReplicationError;
use crate::handle::{Replication, RuleOptions};

/// The options of `replicate add` that bind the tenant. The default is that of a target which 0.3 has stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TargetLimits {
    /// `None` when the choice is not recorded. The target then keeps deleted versions unless a rule already deletes.
    pub keeps_deleted: Option<bool>,
    /// The prefix of each rule must begin with this.
    pub prefix: String,
    pub(crate) only_new: bool,
}

impl TargetLimits {
    /// The limits of a new target, or of one that replaces `former`.
    pub(crate) fn new(options: &RuleOptions, former: Option<&Self>) -> Self {
        let unlimited = Self { keeps_deleted: Some(false), ..Self::default() };
        let former = former.unwrap_or(&unlimited);
        Self {
            keeps_deleted: options.keeps_deleted.or(former.keeps_deleted),
            prefix: options.prefix.as_ref().unwrap_or(&former.prefix).clone(),
            only_new: options.only_new.unwrap_or(former.only_new),
        }
    }

    /// Takes forbidden deletions out of stored rules. A machine of 0.3 accepts such rules, and so does a request that
    /// races with the operator's.
    pub(crate) fn enforce(&self, mut rules: ReplicationRules) -> ReplicationRules {
        if self.keeps_deleted == Some(true) {
            for rule in &mut rules.rules {
                rule.deletes = Some(false);
            }
        }
        rules
    }

    /// The option that forbids `rule` in place of the `former` rules.
    fn exceeded_by(&self, rule: &ReplicationRule, former: &ReplicationRules) -> Option<String> {
        let deletes =
            |it: &ReplicationRule| it.destination == rule.destination && it.deletes == Some(true);
        let keeps_deleted = self.keeps_deleted.unwrap_or_else(|| !former.rules.iter().any(deletes));
        if keeps_deleted && deletes(rule) {
            return Some("--keep-deleted".to_owned());
        }
        if self.only_new && rule.existing == Some(true) {
            return Some("--only-new".to_owned());
        }
        (!rule.prefix.starts_with(&self.prefix)).then(|| format!("--prefix {}", self.prefix))
    }
}

impl Replication {
    /// Replaces a bucket's rules for its tenant. The caller has validated them.
    ///
    /// # Errors
    /// [`ReplicationError::NoTarget`], [`ReplicationError::OverLimit`], or the engine's failure.
    #[runtime::boxed]
    pub async fn set_rules(
        &self,
        proof: &Authorized<PutReplicationConfiguration>,
        new: &ReplicationRules,
    ) -> Result<(), ReplicationError> {
        let bucket = proof.resource();
        let mut by_target: BTreeMap<&str, Vec<&ReplicationRule>> = BTreeMap::new();
        for rule in &new.rules {
            by_target.entry(&rule.destination).or_default().push(rule);
        }
        let mut targets = Vec::new();
        for (name, rules) in by_target {
            let missing = || ReplicationError::NoTarget(bucket.name.to_string(), name.to_owned());
            if !bucket_rules::is_target_name(name) {
                return Err(missing());
            }
            let (target, _) = self.find_target(bucket.id, name).await?.ok_or_else(missing)?;
            targets.push((target, rules));
        }
        let replace = |stored: &mut ReplicationRules| {
            for (target, rules) in &targets {
                let exceeded =
                    rules.iter().find_map(|rule| target.limits.exceeded_by(rule, stored));
                if let Some(option) = exceeded {
                    return Err(ReplicationError::OverLimit {
                        target: target.name.clone(),
                        option,
                    });
                }
            }
            stored.clone_from(new);
            Ok(())
        };
        Box::pin(self.engine.change_replication_rules(proof, replace)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(deletes: Option<bool>) -> ReplicationRules {
        let rule = ReplicationRule { deletes, ..ReplicationRule::default() };
        ReplicationRules { role: String::new(), rules: vec![rule] }
    }

    #[test]
    fn a_target_without_recorded_limits_deletes_only_if_it_did() {
        let deleting = rules(Some(true));
        let limits = TargetLimits::default();
        assert_eq!(limits.exceeded_by(&deleting.rules[0], &deleting), None);
        for former in [rules(Some(false)), rules(None), ReplicationRules::default()] {
            let option = limits.exceeded_by(&deleting.rules[0], &former);
            assert_eq!(option.as_deref(), Some("--keep-deleted"));
        }
    }

    #[test]
    fn stored_rules_cannot_delete_in_a_backup() {
        let backup = TargetLimits { keeps_deleted: Some(true), ..TargetLimits::default() };
        assert_eq!(backup.enforce(rules(Some(true))), rules(Some(false)));
        assert_eq!(TargetLimits::default().enforce(rules(Some(true))), rules(Some(true)));
    }
}
