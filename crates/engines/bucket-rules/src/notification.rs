//! The rules that send a bucket's events to queues and other targets.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::wildcards::{FILTERS_MAX_BYTES, KeyPattern};
use crate::{ChangeKind, RuleFault, are_distinct, is_target_name, require};

/// AWS's limit.
const RULES_MAX: usize = 100;
/// One batch changes the cursors of all targets.
const TARGETS_MAX: usize = 12;
/// AWS's events whose cause this server lacks. A rule may name them.
const NEVER_DUE: [&str; 5] = [
    "s3:ReducedRedundancyLostObject",
    "s3:IntelligentTiering",
    "s3:Replication:OperationMissedThreshold",
    "s3:Replication:OperationReplicatedAfterThreshold",
    "s3:Replication:OperationNotTracked",
];

/// A bucket's notification configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotificationRules {
    /// In the order of the document.
    pub rules: Vec<NotificationRule>,
}

/// Sends some events of some keys to one target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotificationRule {
    /// The `configurationId` of its events.
    pub id: String,
    /// The target, as the client has spelled it.
    pub arn: String,
    /// Patterns for [`ChangeKind::is_selected_by`].
    pub events: Vec<String>,
    /// The start of the keys.
    pub prefix: Option<String>,
    /// The end of the keys.
    pub suffix: Option<String>,
}

/// A target of the bucket's owner.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EventTarget {
    /// A queue that clients read.
    Queue(String),
    /// A webhook or a NATS subject.
    Push(String),
}

impl EventTarget {
    /// The target that an ARN names, and the ARN's account. MinIO's ARNs have none.
    pub fn parse(arn: &str) -> Option<(Self, Option<&str>)> {
        let (target, account) = match arn.split(':').collect::<Vec<_>>()[..] {
            ["arn", "aws", "sqs", _, account, name] => (Self::Queue(name.into()), Some(account)),
            ["arn", "aws", "sns", _, account, name] => (Self::Push(name.into()), Some(account)),
            ["arn", "minio", "sqs", _, name, "webhook" | "nats"] => (Self::Push(name.into()), None),
            _ => return None,
        };
        is_target_name(target.name()).then_some((target, account))
    }

    /// Its name within its tenant.
    pub fn name(&self) -> &str {
        let (Self::Queue(name) | Self::Push(name)) = self;
        name
    }

    /// Its ARN in AWS's form.
    pub fn arn(&self, region: &str, account: types::AccountId) -> String {
        let service = if matches!(self, Self::Queue(_)) { "sqs" } else { "sns" };
        format!("arn:aws:{service}:{region}:{account}:{}", self.name())
    }
}

impl NotificationRule {
    /// Whether the rule sends this change of `key`.
    pub fn selects(&self, kind: ChangeKind, key: &str) -> bool {
        self.selects_kind(kind) && self.selects_key(key)
    }

    /// Whether its receiver expects MinIO's form of the message.
    pub fn is_for_minio(&self) -> bool {
        self.arn.starts_with("arn:minio:")
    }

    fn selects_key(&self, key: &str) -> bool {
        let fits_literally = fits(self.prefix.as_deref(), |prefix| key.starts_with(prefix))
            && fits(self.suffix.as_deref(), |suffix| key.ends_with(suffix));
        // Release 0.3 has stored patterns of any length.
        fits_literally || self.pattern().is_some_and(|it| it.is_within_limit() && it.matches(key))
    }

    /// AWS has no wildcards, so only a rule with MinIO's ARN can have a pattern.
    fn pattern(&self) -> Option<KeyPattern<'_>> {
        let prefix = self.prefix.as_deref().unwrap_or_default();
        let suffix = self.suffix.as_deref().unwrap_or_default();
        KeyPattern::new(prefix, suffix).filter(|_| self.is_for_minio())
    }

    fn selects_kind(&self, kind: ChangeKind) -> bool {
        self.events.iter().any(|pattern| kind.is_selected_by(pattern))
    }

    fn overlaps(&self, other: &Self) -> bool {
        let [a, b, y, z] = [&self.prefix, &other.prefix, &self.suffix, &other.suffix]
            .map(|filter| filter.as_deref().unwrap_or_default());
        (a.starts_with(b) || b.starts_with(a))
            && (y.ends_with(z) || z.ends_with(y))
            && ChangeKind::ALL.iter().any(|it| self.selects_kind(*it) && other.selects_kind(*it))
    }

    fn validate(&self) -> Result<(), RuleFault> {
        require(
            EventTarget::parse(&self.arn).is_some(),
            "The ARN is not well formed. Use arn:aws:sqs:REGION:ACCOUNT:NAME for a queue, and \
             arn:aws:sns:REGION:ACCOUNT:NAME for a webhook or NATS.",
        )?;
        require(
            self.pattern().is_none_or(|pattern| pattern.is_within_limit()),
            format!(
                "With wildcards, a prefix and a suffix have at most {FILTERS_MAX_BYTES} bytes together."
            ),
        )?;
        for event in &self.events {
            if event.starts_with("s3:ObjectAccessed:") {
                return Err(RuleFault::NotImplemented(
                    "Reads cause no events. Leave out s3:ObjectAccessed; with mc, add --event put,delete.",
                ));
            }
            let is_known = ChangeKind::ALL.iter().any(|kind| kind.is_selected_by(event));
            let remedy = format!("The event {event} is not supported for notifications.");
            require(is_known || NEVER_DUE.contains(&event.as_str()), remedy)?;
        }
        Ok(())
    }
}

/// AWS's manual asks for URL-encoded filters and MinIO's for plain ones, so both match.
fn fits(filter: Option<&str>, matches: impl Fn(&str) -> bool) -> bool {
    let Some(filter) = filter else { return true };
    matches(filter)
        || (filter.contains(['%', '+'])
            && types::percent::decode(&filter.replace('+', " ")).is_some_and(|it| matches(&it)))
}

impl NotificationRules {
    /// Checks the rules as AWS does, except that rules for different targets may overlap.
    ///
    /// # Errors
    /// The first fault.
    pub fn validate(&self) -> Result<(), RuleFault> {
        require(self.rules.len() <= RULES_MAX, format!("A bucket has at most {RULES_MAX} rules."))?;
        self.rules.iter().try_for_each(NotificationRule::validate)?;
        require(are_distinct(self.rules.iter().map(|it| &it.id)), "Two rules have the same Id.")?;
        let targets = self.by_target();
        let remedy = format!("A bucket sends events to at most {TARGETS_MAX} targets.");
        require(targets.len() <= TARGETS_MAX, remedy)?;
        let is_ambiguous = |rules: &Vec<NotificationRule>| {
            (1..rules.len()).any(|at| rules[..at].iter().any(|other| other.overlaps(&rules[at])))
        };
        require(
            !targets.values().any(is_ambiguous),
            "Configuration is ambiguously defined. Two rules for one target overlap in their events, prefixes \
             and suffixes.",
        )
    }

    /// The rules of each target.
    pub fn by_target(&self) -> BTreeMap<EventTarget, Vec<NotificationRule>> {
        let mut targets: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for rule in &self.rules {
            if let Some((target, _)) = EventTarget::parse(&rule.arn) {
                targets.entry(target).or_default().push(rule.clone());
            }
        }
        targets
    }

    /// Whether any rule sends this change of `key`.
    pub fn selects(&self, kind: ChangeKind, key: &str) -> bool {
        self.rules.iter().any(|rule| rule.selects(kind, key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(queue: &str, event: &str, prefix: &str) -> NotificationRule {
        NotificationRule {
            id: format!("{queue}{event}{prefix}"),
            arn: format!("arn:aws:sqs:us-east-1:000000000001:{queue}"),
            events: vec![event.to_owned()],
            prefix: Some(prefix.to_owned()),
            suffix: None,
        }
    }

    #[test]
    fn a_rule_selects_by_group_and_by_both_spellings_of_a_filter() {
        let rule = rule("q", "s3:ObjectCreated:*", "day%3D1+a/");
        assert!(rule.selects(ChangeKind::Copy, "day=1 a/x"));
        assert!(rule.selects(ChangeKind::Put, "day%3D1+a/x"));
        assert!(!rule.selects(ChangeKind::Put, "day=2 a/x"));
        assert!(!rule.selects(ChangeKind::Tagged, "day=1 a/x"));
        assert!(!ChangeKind::Expired.is_selected_by("s3:ObjectRemoved:*"));
        assert!(!ChangeKind::Sealed.is_selected_by("s3:"));
    }

    fn for_minio(prefix: &str, suffix: &str) -> NotificationRule {
        NotificationRule {
            arn: "arn:minio:sqs::app:webhook".to_owned(),
            suffix: Some(suffix.to_owned()),
            ..rule("q", "s3:ObjectCreated:*", prefix)
        }
    }

    /// MinIO 2025.01.20 delivers the events of these keys.
    #[test]
    fn wildcards_select_the_keys_that_they_do_in_minio() {
        let keys = ["a.json", "u/1/in/x.json", "u/1/2/in/x", "ab", "axb", "aba", "a.json.gz"];
        for (prefix, suffix, expected) in [
            ("", "*.json", "a.json u/1/in/x.json"),
            ("u/*/in/", "", "u/1/in/x.json u/1/2/in/x"),
            ("u/*/in/", ".json", "u/1/in/x.json"),
            ("", ".js*", "a.json u/1/in/x.json a.json.gz"),
            ("a*", "*b", "ab axb"),
            ("a*b", "", "ab axb aba"),
            ("a?", "", "a.json ab axb aba a.json.gz"),
        ] {
            let rule = for_minio(prefix, suffix);
            let selected = keys.into_iter().filter(|key| rule.selects(ChangeKind::Put, key));
            assert_eq!(Vec::from_iter(selected).join(" "), expected, "{prefix} {suffix}");
        }
    }

    #[test]
    fn wildcards_need_minios_arn_and_short_filters() {
        let of_aws = rule("q", "s3:ObjectCreated:*", "*/");
        assert!(!of_aws.selects(ChangeKind::Put, "a/b") && of_aws.selects(ChangeKind::Put, "*/b"));
        let is_valid = |suffix| for_minio(&"a".repeat(127), suffix).validate().is_ok();
        assert_eq!(["*", "*b", "bb"].map(is_valid), [true, false, true]);
    }

    #[test]
    fn only_rules_of_one_target_must_not_overlap() {
        let all = rule("q", "s3:ObjectCreated:*", "a/");
        let with = |other| NotificationRules { rules: vec![all.clone(), other] }.validate().is_ok();
        assert!(!with(rule("q", "s3:ObjectCreated:Put", "a/b")));
        assert!(with(rule("q", "s3:ObjectCreated:Put", "b")));
        assert!(with(rule("q", "s3:ObjectRemoved:*", "a/")));
        assert!(with(rule("other", "s3:ObjectCreated:*", "a/")));
        assert!(!with(rule("other", "s3:ObjectCreated", "")));
        assert!(!with(rule("a/b", "s3:ObjectCreated:*", "")));
    }
}
