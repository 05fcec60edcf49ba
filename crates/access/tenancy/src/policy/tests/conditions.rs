//! Operators, global keys, variables and wildcards.

use super::*;

/// A user whose request has some keys of each type, and tries to supply global ones.
fn case() -> TestCase {
    let mut case = TestCase::new(user(OWNER));
    case.subject.tags = vec![("Team".into(), "red".into()), ("wild".into(), "*".into())];
    case.subject.claims = vec![("idp.example:sub".into(), "7".into())];
    case.subject.token_issued_at = Some(UnixMillis(1_767_225_000_250));
    for (key, value) in [
        ("t:word", "Tree"),
        ("t:n", "10"),
        ("t:set", "a"),
        ("t:set", "b"),
        ("t:arn", "arn:aws:s3:::x/y:z"),
        ("t:bytes", "AAE="),
        ("aws:SourceIp", "10.0.0.1"),
        ("aws:PrincipalTag/forged", "x"),
        ("aws:PrincipalOrgID", "o-1"),
        ("s3:ExistingObjectTag/forged", "x"),
    ] {
        case.keys.push(key, value);
    }
    case
}

/// Rows of operator, key, values and whether the condition holds.
const CONDITIONS: &str = "
    StringEquals T:WORD x|Tree yes
    StringEquals t:word tree no
    StringEquals t:word T* no
    StringEquals t:none x no
    StringNotEquals t:word x|Tree no
    StringNotEquals t:none x yes
    StringEqualsIgnoreCase t:word tREE yes
    StringNotEqualsIgnoreCase t:word tREE no
    StringLike t:word T?e* yes
    StringLike t:word *e?e no
    StringNotLike t:word x* yes
    StringEqualsIfExists t:none x yes
    StringEqualsIfExists t:word x no
    NumericEquals t:n 10.0 yes
    NumericNotEquals t:n 10 no
    NumericLessThan t:n 9 no
    NumericLessThanEquals t:n 10 yes
    NumericGreaterThan t:n 9 yes
    NumericGreaterThanEquals t:word 0 no
    DateEquals aws:CurrentTime 2026-01-01 yes
    DateNotEquals aws:CurrentTime 1767225600 no
    DateLessThan aws:CurrentTime 2026-01-01T01:00+01:00 no
    DateLessThanEquals aws:EpochTime 2026-01-01T00:00:00Z yes
    DateGreaterThan aws:TokenIssueTime 2025-12-31T23:50:00.249Z yes
    DateGreaterThanEquals aws:TokenIssueTime 2025-12-31T23:50:00.251Z no
    Bool aws:SecureTransport False yes
    Bool t:none false no
    BoolIfExists aws:MultiFactorAuthPresent false yes
    BinaryEquals t:bytes AAE= yes
    IpAddress aws:SourceIp 192.0.2.0/29 yes
    IpAddress aws:SourceIp 192.0.2.8/29|10.0.0.1|::/0 no
    IpAddress aws:SourceIp 0.0.0.0/0 yes
    NotIpAddress aws:SourceIp 192.0.2.7 no
    ArnLike t:arn arn:aws:s3:*:*:x/* yes
    ArnEquals t:arn arn:aws:s3:*:*:z no
    ArnNotLike aws:PrincipalArn arn:aws:iam::*:user/a?n no
    ArnNotEquals t:none arn:aws:s3:::x yes
    Null t:none true yes
    Null t:word true no
    ForAllValues:StringEquals t:set a|b|c yes
    ForAllValues:StringEquals t:set a no
    ForAllValues:StringEquals t:none a yes
    ForAllValues:StringNotEquals t:set a no
    ForAnyValue:StringEquals t:set a yes
    ForAnyValue:StringNotEquals t:set a yes
    ForAnyValue:StringNotEquals t:none a no
    StringEquals aws:username ann yes
    StringEquals aws:userid IDann yes
    StringEquals aws:PrincipalType User yes
    StringEquals aws:PrincipalAccount ${s3:ResourceAccount} yes
    StringEquals aws:PrincipalTag/team red yes
    StringEquals idp.example:sub 7 yes
    Null aws:PrincipalTag/forged true yes
    Null aws:PrincipalOrgID true yes
    Null s3:ExistingObjectTag/forged true yes
    StringLike t:word ${aws:PrincipalTag/wild} no
    StringLike aws:PrincipalTag/wild ${*} yes
    StringLike t:word ${*} no
    StringEquals t:word ${t:none,'Tree'} yes
    StringLike t:word ${t:none}* no
    StringNotEquals t:word ${t:none} yes
    ForAnyValue:StringEquals t:set ${t:set} no";

#[test]
fn each_condition_means_the_same_in_an_allow_and_in_a_deny() {
    for row in CONDITIONS.lines().skip(1) {
        let words: Vec<&str> = row.split_whitespace().collect();
        let values: Vec<&str> = words[2].split('|').collect();
        let changes = json!({ "Condition": { words[0]: { words[1]: values } } });
        let allowing = TestCase { identity: vec![own_policy("Allow", changes.clone())], ..case() };
        let denying =
            TestCase { identity: vec![allow_all(), own_policy("Deny", changes)], ..case() };
        assert_eq!([allowing.is_allowed(), !denying.is_allowed()], [words[3] == "yes"; 2], "{row}");
    }
}

#[test]
fn ambiguous_conditions_count_against_the_caller() {
    // Several values without a set operator, and no value with contradicting operators.
    for (operator, key) in
        [("StringEquals", "t:set"), ("ForAnyValue:StringEqualsIfExists", "t:none")]
    {
        let changes = json!({ "Condition": { operator: { key: "a" } } });
        let identities = [
            vec![own_policy("Allow", changes.clone())],
            vec![allow_all(), own_policy("Deny", changes)],
        ];
        let allowed = identities.map(|identity| TestCase { identity, ..case() }.is_allowed());
        assert_eq!(allowed, [false; 2], "{operator}");
    }
}

#[test]
fn resources_and_actions_match_by_wildcards_and_variables() {
    for (element, pattern, arn, expected) in [
        ("Resource", "arn:aws:s3:::photos/${aws:username}/*", "photos/ann/1", true),
        ("Resource", "arn:aws:s3:::photos/${aws:username}/*", "photos/anna/1", false),
        ("Resource", "arn:aws:s3:::photos/${aws:PrincipalTag/wild}", "photos/x", false),
        ("Resource", "arn:aws:s3:::photos/?", "photos/é", true),
        ("Resource", "arn:aws:s3:::photos/A", "photos/a", false),
        ("Resource", "arn:aws:s3:::photos", "photos/a", false),
        ("Resource", "arn:aws:s3:*", "photos/a:b", true),
        ("Resource", "arn:aws:s3:*:*:photos/*", "other/x:photos/a", false),
        ("NotResource", "arn:aws:s3:::photos/a*", "photos/b", true),
        ("NotResource", "arn:aws:s3:::photos/a*", "photos/ab", false),
        ("Action", "S3:getOBJECT", "photos/a", true),
        ("Action", "s3:*Obj?ct", "photos/a", true),
        ("Action", "s3:GetObject?*", "photos/a", false),
        ("NotAction", "s3:get*", "photos/a", false),
        ("NotAction", "iam:*", "photos/a", true),
    ] {
        let mut changes = json!({ element.trim_start_matches("Not"): null });
        changes[element] = pattern.into();
        let (identity, arn) = (vec![own_policy("Allow", changes)], format!("arn:aws:s3:::{arn}"));
        assert_eq!(TestCase { identity, arn, ..case() }.is_allowed(), expected, "{pattern}");
    }
}

#[test]
fn the_first_version_has_no_variables() {
    let home = statement("Allow", json!({ "Resource": "arn:aws:s3:::photos/${aws:username}" }));
    let policy = Policy::parse(&json!({ "Statement": home }).to_string(), PolicyKind::Identity);
    let case = TestCase { identity: vec![named(policy.expect("a policy"))], ..case() };
    let at = |key: &str| TestCase { arn: format!("arn:aws:s3:::photos/{key}"), ..case.clone() };
    assert_eq!([at("ann").is_allowed(), at("${aws:username}").is_allowed()], [false, true]);
}

#[test]
fn many_wildcards_do_not_multiply_the_work() {
    let pattern = format!("arn:aws:s3:::photos/{}b", "*a".repeat(500));
    let identity = vec![own_policy("Allow", json!({ "Resource": pattern }))];
    let arn = format!("arn:aws:s3:::photos/{}", "a".repeat(1024));
    assert!(!TestCase { identity, arn, ..case() }.is_allowed());
}
