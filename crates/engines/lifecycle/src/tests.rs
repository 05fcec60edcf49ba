//! Tables and properties of validation, decisions and the stored form.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use proptest::{collection, option, sample};
use types::{StorageClass, UnixMillis};

use crate::calendar::DAY_MS;
use crate::*;

const REAL: RuleCalendar = RuleCalendar::REAL;
static NO_TAGS: BTreeMap<String, String> = BTreeMap::new();
const LARGE: u64 = 128 * 1024;
const CLASSES: [&str; 6] = ["STANDARD", "STANDARD_IA", "GLACIER_IR", "GLACIER", "FAST", "SLOW"];

fn day(number: u64) -> UnixMillis {
    UnixMillis(number * DAY_MS)
}

fn class(name: &str) -> StorageClass {
    StorageClass::new(name).unwrap()
}

fn tag(key: &str, value: &str) -> (String, String) {
    (key.to_owned(), value.to_owned())
}

fn after(days: u32) -> Option<CurrentExpiration> {
    Some(CurrentExpiration::At(RuleTiming::Days(days)))
}

fn on(date: UnixMillis) -> Option<CurrentExpiration> {
    Some(CurrentExpiration::At(RuleTiming::Date(date)))
}

fn steps(steps: &[(u32, &str)]) -> Vec<CurrentTransition> {
    let step = |(days, name): &(u32, &str)| CurrentTransition {
        timing: RuleTiming::Days(*days),
        class: class(name),
    };
    steps.iter().map(step).collect()
}

fn noncurrent(days: Option<u32>, newer_versions: Option<u32>) -> Option<NoncurrentTiming> {
    Some(NoncurrentTiming { days, newer_versions })
}

/// An enabled rule that expires all objects after 100 days, with a change.
fn rule(change: impl FnOnce(&mut LifecycleRule)) -> LifecycleRule {
    let mut rule = LifecycleRule { is_enabled: true, expiration: after(100), ..Default::default() };
    change(&mut rule);
    rule
}

/// [`rule`] with its conditions in `And`.
fn and(change: impl FnOnce(&mut LifecycleRule)) -> LifecycleRule {
    let mut rule = rule(change);
    rule.filter.form = FilterForm::Conjunction;
    rule
}

/// Rules without an id get their position as id.
fn rules(all: impl IntoIterator<Item = LifecycleRule>) -> LifecycleRules {
    let name = |(at, rule): (usize, LifecycleRule)| match rule.id.is_empty() {
        true => LifecycleRule { id: at.to_string(), ..rule },
        false => rule,
    };
    LifecycleRules { rules: all.into_iter().enumerate().map(name).collect(), ..Default::default() }
}

/// An object that was written at noon of day 0.
fn object(class: &StorageClass, len: u64) -> VersionFacts<'_> {
    let written = UnixMillis(DAY_MS / 2);
    VersionFacts { key: "logs/a", written, len, tags: &NO_TAGS, class: Some(class) }
}

fn names(actions: DueActions<'_>) -> String {
    let names = actions.into_iter().map(|action| match action {
        VersionAction::Expire => "expire",
        VersionAction::Transition(class) => class.as_str(),
    });
    names.collect::<Vec<_>>().join(" ")
}

#[test]
fn each_mistake_in_a_rule_has_its_fault() {
    use RuleFault::*;
    let bare = |rule: &mut LifecycleRule| rule.filter.form = FilterForm::BarePrefix;
    let cases = [
        (rule(|r| r.id = "é".repeat(256)), IdTooLong),
        (rule(|r| r.expiration = None), NoAction),
        (rule(|r| r.filter.prefix = Some("a".repeat(1025))), PrefixTooLong),
        (rule(|r| r.filter.tags = vec![tag("", "v")]), TagLimits),
        (and(|r| r.filter.tags = vec![tag("k", "1"), tag("k", "2")]), DuplicateTag),
        (and(|_| {}), FewConditions),
        (and(|r| r.filter.prefix = Some(String::new())), FewConditions),
        (rule(|r| r.filter.smaller_than = Some(0)), EmptySizeRange),
        (
            and(|r| (r.filter.larger_than, r.filter.smaller_than) = (Some(5), Some(5))),
            EmptySizeRange,
        ),
        (rule(|r| r.expiration = after(0)), ZeroDays("Days of an Expiration")),
        (rule(|r| r.abort_after_days = Some(0)), ZeroDays("DaysAfterInitiation")),
        (rule(|r| r.expiration = on(UnixMillis(DAY_MS + 1))), NotMidnight),
        (rule(|r| (r.expiration, r.transitions) = (on(day(9)), steps(&[(1, "A")]))), MixedTimings),
        (rule(|r| r.transitions = steps(&[(1, "A"), (2, "A")])), RepeatedClass),
        (rule(|r| r.transitions = steps(&[(1, "A"), (1, "B")])), TransitionOrder),
        (rule(|r| r.transitions = steps(&[(9, "STANDARD_IA"), (1, "GLACIER")])), TransitionOrder),
        (rule(|r| r.transitions = steps(&[(100, "A")])), ExpirationBeforeTransition),
        (rule(|r| r.noncurrent_expiration = noncurrent(Some(1), Some(0))), NewerVersionsRange),
        (rule(|r| r.noncurrent_expiration = noncurrent(Some(1), Some(101))), NewerVersionsRange),
        (
            rule(|r| r.noncurrent_expiration = noncurrent(None, None)),
            ZeroDays("NoncurrentDays of a NoncurrentVersionExpiration"),
        ),
        (
            LifecycleRule { noncurrent_expiration: noncurrent(Some(1), Some(1)), ..rule(bare) },
            NewerVersionsWithoutFilter,
        ),
        (
            rule(|r| (r.filter.larger_than, r.abort_after_days) = (Some(1), Some(1))),
            PrefixFilterOnly("AbortIncompleteMultipartUpload"),
        ),
        (
            rule(|r| {
                r.filter.tags = vec![tag("k", "v")];
                r.expiration = Some(CurrentExpiration::SoleMarkers(true));
            }),
            PrefixFilterOnly("ExpiredObjectDeleteMarker"),
        ),
        (
            rule(|r| {
                r.filter.form = FilterForm::Single;
                r.filter.tags = vec![tag("a", ""), tag("b", "")];
            }),
            SeveralConditions,
        ),
    ];
    for (wrong, fault) in cases {
        assert_eq!(rules([wrong]).validate(), Err(InvalidRules::Rule { number: 1, fault }));
    }
}

#[test]
fn rules_are_checked_against_each_other() {
    let second = |fault| Err(InvalidRules::Rule { number: 2, fault });
    let with = |form, prefix: &str| {
        rule(|r| (r.filter.form, r.filter.prefix) = (form, Some(prefix.to_owned())))
    };
    let (bare, single) = (FilterForm::BarePrefix, FilterForm::Single);
    let named = rule(|r| r.id = "é".repeat(255));
    assert_eq!(rules([named.clone(), named]).validate(), second(RuleFault::DuplicateId));
    let mixed = rules([with(bare, "a"), with(single, "b")]);
    assert_eq!(mixed.validate(), second(RuleFault::MixedSchemas));
    let nested = rules([with(bare, "ab"), with(bare, "a")]);
    assert_eq!(nested.validate(), second(RuleFault::OverlappingPrefix));
    let aborts = LifecycleRule { expiration: None, abort_after_days: Some(1), ..with(bare, "a") };
    assert_eq!(rules([with(bare, "ab"), aborts]).validate(), Ok(()));
    let many = |count, prefix: &str| rules(vec![with(single, prefix); count]).validate();
    assert_eq!(many(1000, "a"), Ok(()));
    assert_eq!(many(1001, "a"), Err(InvalidRules::RuleCount(1001)));
    assert_eq!(many(0, "a"), Err(InvalidRules::RuleCount(0)));
    assert_eq!(many(600, &"a".repeat(1000)), Err(InvalidRules::TooLarge));
}

#[test]
fn the_earliest_expiration_of_the_matching_rules_counts() {
    let all = rules([
        rule(|r| r.expiration = after(30)),
        rule(|r| (r.expiration, r.filter.prefix) = (after(3), Some("logs/".to_owned()))),
        rule(|r| (r.expiration, r.is_enabled) = (after(1), false)),
        rule(|r| (r.expiration, r.filter.tags) = (on(day(2)), vec![tag("a", "1"), tag("b", "2")])),
        rule(|r| {
            r.expiration = after(2);
            (r.filter.larger_than, r.filter.smaller_than) = (Some(10), Some(12));
        }),
    ]);
    let standard = StorageClass::STANDARD;
    let both = BTreeMap::from([tag("b", "2"), tag("c", ""), tag("a", "1")]);
    let one = BTreeMap::from([tag("a", "1"), tag("b", "")]);
    for (version, days, rule_id) in [
        (VersionFacts { key: "log", ..object(&standard, 0) }, 31, "0"),
        (object(&standard, 10), 4, "1"),
        (object(&standard, 11), 3, "4"),
        (object(&standard, 12), 4, "1"),
        (VersionFacts { tags: &both, ..object(&standard, 0) }, 2, "3"),
        (VersionFacts { tags: &one, ..object(&standard, 0) }, 4, "1"),
    ] {
        let expected = ExpiryDate { at: day(days), rule: rule_id.to_owned() };
        assert_eq!(all.expiry(&version, REAL), Some(expected), "{version:?}");
    }
}

#[test]
fn current_objects_follow_the_precedence_of_aws() {
    let all = rules([
        rule(|r| r.transitions = steps(&[(10, "STANDARD_IA"), (30, "GLACIER")])),
        rule(|r| r.transitions = steps(&[(40, "GLACIER_IR")])),
    ]);
    for (present, len, is_kept, today, expected) in [
        ("STANDARD", LARGE, false, 10, ""),
        ("STANDARD", LARGE, false, 11, "STANDARD_IA"),
        ("STANDARD", LARGE - 1, false, 50, ""),
        ("STANDARD_IA", LARGE, false, 11, ""),
        ("GLACIER_IR", LARGE, false, 11, ""),
        ("FAST", LARGE, false, 11, "STANDARD_IA"),
        ("STANDARD", LARGE, false, 50, "GLACIER"),
        ("STANDARD", LARGE, false, 101, "expire GLACIER"),
        ("STANDARD", LARGE, true, 101, "GLACIER expire"),
        ("GLACIER", LARGE, true, 101, "expire"),
    ] {
        let present = class(present);
        let actions = all.decide_current(&object(&present, len), is_kept, REAL, day(today));
        assert_eq!(names(actions), expected, "{present:?} on day {today}");
    }
}

#[test]
fn a_size_filter_or_the_setting_lifts_the_minimum_size() {
    use TransitionMinimum::{AllClasses, ExceptArchives};
    let standard = StorageClass::STANDARD;
    for (target, minimum, larger_than, moves) in [
        ("GLACIER", AllClasses, None, false),
        ("GLACIER", ExceptArchives, None, true),
        ("GLACIER_IR", ExceptArchives, None, false),
        ("GLACIER_IR", AllClasses, Some(0), true),
        ("SLOW", AllClasses, None, true),
    ] {
        let moving =
            rule(|r| (r.transitions, r.filter.larger_than) = (steps(&[(0, target)]), larger_than));
        let all = LifecycleRules { minimum, ..rules([moving]) };
        let actions = all.decide_current(&object(&standard, 1), false, REAL, day(1));
        assert_eq!(!actions.is_empty(), moves, "{target} {minimum:?}");
    }
}

#[test]
fn a_noncurrent_version_needs_both_its_days_and_its_newer_versions() {
    let all = rules([rule(|r| {
        r.noncurrent_expiration = noncurrent(Some(5), Some(2));
        let timing = NoncurrentTiming { days: Some(1), newer_versions: Some(1) };
        r.noncurrent_transitions = vec![NoncurrentTransition { timing, class: class("SLOW") }];
    })]);
    let standard = StorageClass::STANDARD;
    let decide = |version: &VersionFacts<'_>, newer_versions, today| {
        let age = NoncurrentAge { since: UnixMillis(day(200).0 + 1), newer_versions };
        names(all.decide_noncurrent(version, age, REAL, day(today)))
    };
    let version = object(&standard, 1);
    assert_eq!(all.most_spared(version.key), 2);
    assert_eq!(decide(&version, 0, 999), "");
    assert_eq!(decide(&version, 1, 999), "SLOW");
    assert_eq!(decide(&version, 2, 201), "");
    assert_eq!(decide(&version, 2, 205), "SLOW");
    assert_eq!(decide(&version, 2, 206), "expire SLOW");
    assert_eq!(decide(&VersionFacts { class: None, ..version }, 2, 206), "expire");
}

#[test]
fn sole_markers_expire_by_their_flag_or_their_age() {
    let standard = StorageClass::STANDARD;
    let marker = VersionFacts { class: None, ..object(&standard, 0) };
    let flag = |expires| Some(CurrentExpiration::SoleMarkers(expires));
    for (expiration, today, expected) in
        [(flag(true), 0, true), (flag(false), 9, false), (after(2), 2, false), (after(2), 3, true)]
    {
        let all = rules([rule(|r| r.expiration = expiration)]);
        assert_eq!(all.expires_sole_marker(&marker, REAL, day(today)), expected, "{expiration:?}");
    }
}

#[test]
fn a_shortened_day_has_four_ticks() {
    let calendar = RuleCalendar::with_day(Duration::from_secs(2));
    let all = rules([rule(|r| r.abort_after_days = Some(3))]);
    let deadline = all.abort("a", UnixMillis(1100), calendar).map(|deadline| deadline.at);
    assert_eq!(deadline, Some(UnixMillis(7500)));
    assert_eq!(RuleCalendar::with_day(Duration::MAX), REAL);
    assert_eq!(RuleCalendar::with_day(Duration::ZERO).next_tick(UnixMillis(5)), UnixMillis(6));
}

#[test]
fn golden_bytes() {
    let all = rules([and(|r| {
        (r.filter.prefix, r.filter.tags) = (Some("p".to_owned()), vec![tag("k", "v")]);
        (r.filter.larger_than, r.filter.smaller_than) = (Some(0), Some(9));
        (r.transitions, r.abort_after_days) = (steps(&[(0, "A")]), Some(7));
        r.noncurrent_expiration = noncurrent(Some(2), Some(3));
    })]);
    let hex = types::hex::encode(&all.to_stored());
    let expected = "01 0a29 0a0130 1001 1801 220170 2a060a016b120176 3000 3809 42020864 4a050800220141 \
                    520408021803 6007";
    assert_eq!(hex, expected.replace(' ', ""));
    assert_eq!(LifecycleRules::from_stored(&[2]), None);
}

fn any_class() -> impl Strategy<Value = StorageClass> {
    sample::select(CLASSES.to_vec()).prop_map(class)
}

fn any_timing() -> impl Strategy<Value = RuleTiming> {
    prop_oneof![
        (0..9u32).prop_map(RuleTiming::Days),
        (0..9u64).prop_map(|number| RuleTiming::Date(day(number))),
    ]
}

fn any_noncurrent() -> impl Strategy<Value = NoncurrentTiming> {
    (option::of(0..9u32), option::of(1..4u32))
        .prop_map(|(days, newer_versions)| NoncurrentTiming { days, newer_versions })
}

prop_compose! {
    fn any_rule()(
        is_enabled in any::<bool>(),
        form in sample::select(vec![FilterForm::BarePrefix, FilterForm::Single, FilterForm::Conjunction]),
        prefix in option::of(sample::select(vec!["", "l", "logs/", "logs/b", "m"])),
        larger_than in option::of(0..2 * LARGE),
        expiration in option::of(prop_oneof![
            any_timing().prop_map(CurrentExpiration::At),
            any::<bool>().prop_map(CurrentExpiration::SoleMarkers),
        ]),
        current in collection::vec((any_timing(), any_class()), 0..3),
        noncurrent_expiration in option::of(any_noncurrent()),
        older in collection::vec((any_noncurrent(), any_class()), 0..3),
        abort_after_days in option::of(1..9u32),
    ) -> LifecycleRule {
        let prefix = prefix.map(str::to_owned);
        LifecycleRule {
            id: String::new(),
            is_enabled,
            filter: RuleFilter { form, prefix, larger_than, ..RuleFilter::default() },
            expiration,
            transitions: current.into_iter().map(|(timing, class)| CurrentTransition { timing, class }).collect(),
            noncurrent_expiration,
            noncurrent_transitions: older.into_iter().map(|(timing, class)| NoncurrentTransition { timing, class }).collect(),
            abort_after_days,
        }
    }
}

fn any_rules() -> impl Strategy<Value = LifecycleRules> {
    collection::vec(any_rule(), 0..6).prop_map(rules)
}

proptest! {
    #[test]
    fn the_stored_form_round_trips(all in any_rules(), cut in 0..200usize) {
        let all = LifecycleRules { minimum: TransitionMinimum::ExceptArchives, ..all };
        let value = all.to_stored();
        prop_assert_eq!(LifecycleRules::from_stored(&value), Some(all.clone()));
        prop_assert_ne!(LifecycleRules::from_stored(&value[..cut % value.len()]), Some(all));
    }

    #[test]
    fn a_deadline_is_the_first_midnight_after_the_days(start in 0..1u64 << 50, days: u32) {
        let (deadline, end) = (REAL.after_days(UnixMillis(start), days).0, start + day(days.into()).0);
        prop_assert!(deadline.is_multiple_of(DAY_MS) && end < deadline && deadline <= end + DAY_MS);
    }

    #[test]
    fn a_moved_object_stays_and_rule_order_is_irrelevant(all in any_rules(), present in any_class(), today in 0..12u64) {
        let decide = |all: &LifecycleRules, class: &StorageClass| {
            names(all.decide_current(&object(class, LARGE), true, REAL, day(today)))
        };
        let first = decide(&all, &present);
        if let Some(target) = first.split(' ').find(|name| CLASSES.contains(name)) {
            prop_assert!(["", "expire"].contains(&decide(&all, &class(target)).as_str()));
        }
        prop_assert_eq!(decide(&rules(all.rules.iter().rev().cloned()), &present), first);
    }

    #[test]
    fn one_prefix_covers_each_version_with_a_due_action(all in any_rules()) {
        let (standard, now) = (StorageClass::STANDARD, day(99));
        let (version, age) = (object(&standard, LARGE), NoncurrentAge { since: day(1), newer_versions: 9 });
        for (target, is_due) in [
            (RuleTarget::CurrentObjects, !all.decide_current(&version, false, REAL, now).is_empty()),
            (RuleTarget::NoncurrentVersions, !all.decide_noncurrent(&version, age, REAL, now).is_empty()),
            (RuleTarget::CurrentMarkers, all.expires_sole_marker(&version, REAL, now)),
            (RuleTarget::Uploads, all.abort(version.key, day(1), REAL).is_some()),
        ] {
            let covering = all.prefixes(target).iter().filter(|prefix| version.key.starts_with(**prefix)).count();
            prop_assert!(covering <= 1 && (covering == 1 || !is_due));
        }
    }
}
