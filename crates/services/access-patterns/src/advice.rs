//! Chooses the class for idle prefixes, and prices their move. `lifecycle` decides which objects a rule would move.

use std::collections::BTreeMap;

use costs::{Money, Prices};
use lifecycle::{
    CurrentTransition, InvalidRules, LifecycleRule, LifecycleRules, RuleCalendar, RuleFilter,
    RuleTiming, TransitionMinimum, VersionFacts,
};
use objects::{Engine, Failure};
use placement::DriveTier;
use types::{StorageClass, UnixMillis};
use usage::model::Redundancy;

use crate::last_read::hash;
use crate::replies::{BucketAdvice, PrefixMove};
use crate::rules;
use crate::sizes::{AGES_DAYS, PrefixSizes, outermost};

/// The classes that exist without a record. Of two with the same price the first wins.
const AWS_CLASSES: &str =
    "STANDARD_IA GLACIER_IR ONEZONE_IA INTELLIGENT_TIERING GLACIER DEEP_ARCHIVE REDUCED_REDUNDANCY";

pub(crate) struct ClassFacts {
    pub(crate) name: StorageClass,
    pub(crate) redundancy: Redundancy,
    pub(crate) is_archive: bool,
    /// Active drives of its tier.
    pub(crate) drives: usize,
}

impl ClassFacts {
    /// All classes, `STANDARD` first.
    pub(crate) async fn load(engine: &Engine) -> Result<Vec<Self>, Failure> {
        let mut names =
            Vec::from_iter(engine.storage_classes().await?.into_iter().map(|it| it.name));
        for name in AWS_CLASSES.split(' ').flat_map(StorageClass::new) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        let (layout, mut classes) = (engine.layout(), Vec::new());
        for name in names {
            let (tier, geometry, is_archive) = engine.transition_target(&name).await?;
            let redundancy =
                Redundancy { tier, data: geometry.data() as u8, total: geometry.total() as u8 };
            let drives = layout.active().filter(|drive| drive.tier == tier).count();
            classes.push(Self { name, redundancy, is_archive, drives });
        }
        Ok(classes)
    }

    /// The remedy if shards of this class would spill over to other tiers.
    pub(crate) fn setup(&self) -> Option<String> {
        let Self { name, drives, redundancy: Redundancy { tier, total, .. }, .. } = self;
        let tier = tier.as_str();
        (*drives < usize::from(*total)).then(|| {
            format!(
                "First set up the {tier} tier: it has {drives} of the {total} drives that {name} needs. Add drives with \
                 `undercroft drive add PATH --tier {tier}`, and fit the class to them with `undercroft class set {name} DATA+PARITY`."
            )
        })
    }

    fn parity(&self) -> u8 {
        self.redundancy.total - self.redundancy.data
    }
}

pub(crate) struct MovePlanner<'a> {
    pub(crate) target: &'a ClassFacts,
    classes: &'a [ClassFacts],
    prices: Prices,
    /// The rules move objects of this age.
    age_days: u16,
}

impl<'a> MovePlanner<'a> {
    /// Fails with the possible targets if `named` is none of them.
    pub(crate) fn new(
        classes: &'a [ClassFacts],
        prices: Prices,
        named: Option<&str>,
        idle_days: u16,
    ) -> Result<Self, Vec<&'a str>> {
        let targets = || {
            classes
                .iter()
                .filter(|it| !matches!(it.name.as_str(), "STANDARD" | "REDUCED_REDUNDANCY"))
        };
        let parity = classes.first().map_or(0, ClassFacts::parity);
        let target = match named {
            Some(name) => targets().find(|it| it.name.as_str() == name),
            // A saving must cost neither durability nor instant reads, unless the operator names the class.
            None => {
                targets().filter(|it| !it.is_archive && it.parity() >= parity).min_by_key(|it| {
                    let price =
                        it.setup().is_none().then(|| prices.monthly(1 << 40, it.redundancy));
                    (it.redundancy.tier == DriveTier::Hot, price.is_none(), price, it.drives == 0)
                })
            }
        };
        let target = target.ok_or_else(|| Vec::from_iter(targets().map(|it| it.name.as_str())))?;
        let [.., oldest] = AGES_DAYS;
        let age_days = AGES_DAYS.into_iter().find(|age| *age >= idle_days).unwrap_or(oldest);
        Ok(Self { target, classes, prices, age_days })
    }

    /// Adds a rule for each idle prefix whose move saves money, unless the owner has a transition there.
    pub(crate) fn advise(
        &self,
        bucket: &str,
        idle: &BTreeMap<String, (u16, &PrefixSizes)>,
        mut rules: LifecycleRules,
    ) -> Result<Option<BucketAdvice>, InvalidRules> {
        let moves = outermost(idle, |prefix, &(idle_days, sizes)| {
            let moving =
                rules.rules.iter().filter(|it| it.is_enabled && !it.transitions.is_empty());
            let mut taken = moving.map(|rule| rule.filter.key_prefix());
            if taken.any(|it| it.starts_with(prefix) || prefix.starts_with(it))
                || !rules::fits_xml(prefix)
            {
                return None;
            }
            self.price(prefix, idle_days, sizes, rules.minimum)
        });
        if moves.is_empty() {
            return Ok(None);
        }
        for PrefixMove { prefix, .. } in &moves {
            let mut rule = self.rule(prefix);
            while rules.rules.iter().any(|other| other.id == rule.id) {
                rule.id = rule_id(&rule.id);
            }
            rules.rules.push(rule);
        }
        rules::use_filters(&mut rules);
        rules.validate()?;
        let lifecycle = self.target.setup().is_none().then(|| rules::to_json(&rules));
        let command = lifecycle.as_ref().map(|json| rules::command(bucket, json, rules.minimum));
        Ok(Some(BucketAdvice { bucket: bucket.to_owned(), moves, lifecycle, command }))
    }

    fn rule(&self, prefix: &str) -> LifecycleRule {
        let timing = RuleTiming::Days(self.age_days.into());
        LifecycleRule {
            id: rule_id(prefix),
            is_enabled: true,
            filter: RuleFilter { prefix: Some(prefix.to_owned()), ..RuleFilter::default() },
            transitions: vec![CurrentTransition { timing, class: self.target.name.clone() }],
            ..LifecycleRule::default()
        }
    }

    /// Objects that the rule would move to a dearer class lower the saving.
    fn price(
        &self,
        prefix: &str,
        idle_days: u16,
        sizes: &PrefixSizes,
        minimum: TransitionMinimum,
    ) -> Option<PrefixMove> {
        let rules = LifecycleRules { rules: vec![self.rule(prefix)], minimum };
        let (mut objects, mut size_bytes, mut before, mut after) = (0, 0, Money::ZERO, Money::ZERO);
        for group in sizes.groups.iter().filter(|group| group.days >= self.age_days) {
            let Some(class) = self.classes.iter().find(|it| it.name.as_str() == group.class) else {
                continue;
            };
            let sample = VersionFacts {
                key: prefix,
                written: UnixMillis(0),
                len: group.bytes.checked_div(group.objects)?,
                tags: &BTreeMap::new(),
                class: Some(&class.name),
            };
            if !rules
                .decide_current(&sample, false, RuleCalendar::REAL, UnixMillis(u64::MAX))
                .is_empty()
            {
                objects += group.objects;
                size_bytes += group.bytes;
                before += self.prices.monthly(group.bytes, class.redundancy);
                after += self.prices.monthly(group.bytes, self.target.redundancy);
            }
        }
        let (prefix, monthly_saving) = (prefix.to_owned(), before.saturating_sub(after).rounded());
        (monthly_saving > Money::ZERO).then_some(PrefixMove {
            prefix,
            idle_days,
            objects,
            size_bytes,
            monthly_saving,
        })
    }
}

fn rule_id(seed: &str) -> String {
    format!("idle-{:016x}", hash(0, seed))
}
