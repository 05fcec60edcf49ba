//! Refusals and their places, named principals, and the meaning of "public".

use super::*;

#[test]
fn a_refusal_names_its_place() {
    let condition = |operator: &str, value| json!({ "Condition": { operator: { "a:b": value } } });
    let principal = |name: &str| json!({ "Principal": { "AWS": name } });
    for (changes, message, place) in [
        (json!({ "Effect": "allow" }), "Invalid effect", ".Effect"),
        (json!({ "Extra": 1 }), "Unknown field Extra", ".Extra"),
        (json!({ "Action": null }), "Missing required field Action", ""),
        (json!({ "NotAction": "*" }), "both Action and NotAction", ".NotAction"),
        (json!({ "Action": [] }), "empty", ".Action"),
        (json!({ "Action": ["s3:Get*", "s3:GetObjekt"] }), "invalid action", ".Action[1]"),
        (json!({ "Action": "s3:Fetch*" }), "invalid action", ".Action"),
        (json!({ "Action": "kms:*" }), "invalid action", ".Action"),
        (json!({ "Resource": "*" }), "invalid resource", ".Resource"),
        (json!({ "Resource": "arn:aws:s3:::photos2/*" }), "invalid resource", ".Resource"),
        (json!({ "Resource": "arn:aws:s3:::photos/${a" }), "invalid resource", ".Resource"),
        (json!({ "Principal": null }), "Missing required field Principal", ""),
        (json!({ "Principal": null, "NotPrincipal": "*" }), "effect Deny", ".NotPrincipal"),
        (principal("arn:aws:iam::000000000001:user/*"), "Invalid principal", ".Principal.AWS"),
        (principal("arn:aws:iam::000000000001:group/a"), "Invalid principal", ".Principal.AWS"),
        (json!({ "Principal": { "*": OTHER } }), "Invalid principal", ".Principal.*"),
        (json!({ "Principal": { "*": [] } }), "empty", ".Principal.*"),
        (json!({ "Principal": { "*": "*", "AWS": OTHER } }), "Invalid principal", ".Principal.*"),
        (condition("StringIs", "x"), "Invalid Condition type", ".Condition.StringIs"),
        (condition("NullIfExists", "true"), "Invalid Condition type", ".Condition.NullIfExists"),
        (condition("IpAddress", "10.0.0.0/33"), "Invalid value", ".Condition.IpAddress.a:b"),
        (condition("DateEquals", "soon"), "Invalid value", ".Condition.DateEquals.a:b"),
        (condition("NumericEquals", "NaN"), "Invalid value", ".Condition.NumericEquals.a:b"),
        (condition("Bool", "yes"), "Invalid value", ".Condition.Bool.a:b"),
    ] {
        let fine = statement("Allow", json!({ "Principal": "*" }));
        let mut all = json!({ "Principal": "*" });
        all.as_object_mut().expect("an object").extend(changes.as_object().cloned().expect("one"));
        let both = json!([fine, statement("Allow", all)]);
        let error = parse(&both, PolicyKind::Bucket(&bucket())).expect_err(message);
        assert!(error.message.contains(message), "{changes}: {error}");
        assert_eq!(error.place, format!("Statement[1]{place}"), "{changes}");
    }
}

#[test]
fn malformed_and_oversized_documents_are_refused() {
    let allow = r#"{"Sid":"a","Effect":"Allow","Action":"kms:*","Resource":"*"}"#;
    assert!(Policy::parse(&format!(r#"{{"Statement":{allow}}}"#), PolicyKind::Identity).is_ok());
    for (text, expected) in [
        (format!("{{\"Statement\":{allow},\n\"Statement\":[]}}"), "key Statement (at line 2"),
        (format!(r#"{{"Statement":[{allow},{allow}]}}"#), "must be unique"),
        (format!(r#"{{"Version":"2010-10-17","Statement":{allow}}}"#), "(at Version)"),
        (
            json!({ "Statement": statement("Deny", json!({ "Principal": "*" })) }).to_string(),
            "principal",
        ),
        ("{}".to_owned(), "Missing required field Statement"),
        ("[]".to_owned(), "expected an object"),
        ("[".repeat(100_000), "recursion limit"),
        (" ".repeat(200_000), "maximum allowed document size"),
    ] {
        let error = Policy::parse(&text, PolicyKind::Identity).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
    let long = statement("Allow", json!({ "Principal": "*", "Sid": "a".repeat(20 * 1024) }));
    let error = parse(&long, PolicyKind::Bucket(&bucket())).expect_err("too long");
    assert!(error.message.contains("20480 bytes"), "{error}");
}

#[test]
fn a_bucket_policy_can_name_every_action_of_this_server() {
    for action in crate::action::all().filter(|action| action.name.starts_with("s3:")) {
        bucket_policy("Allow", json!({ "Principal": "*", "Action": action.name }));
    }
}

#[test]
fn a_wildcard_under_a_wildcard_is_everyone_except_in_a_trust_policy() {
    for principal in [json!({ "*": "*" }), json!({ "*": ["*"] })] {
        assert!(bucket_policy("Allow", json!({ "Principal": principal })).policy.is_public());
        let trust =
            json!({ "Effect": "Allow", "Action": "sts:AssumeRole", "Principal": principal });
        let error = parse(&trust, PolicyKind::Trust).expect_err("AWS refuses it");
        assert!(error.message.contains("a trust policy names"), "{error}");
    }
}

#[test]
fn each_principal_is_listed_once() {
    let arn = format!("arn:aws:iam::{OWNER}:role/team/job");
    let names = [OTHER, &format!("arn:aws:iam::{OTHER}:root"), &arn, "*"];
    let policy = bucket_policy("Allow", json!({ "Principal": { "AWS": names } })).policy;
    let (account, other, name) = (account(OWNER), account(OTHER), "job".to_owned());
    let role = NamedPrincipal::Entity { arn, account, is_role: true, name };
    assert_eq!(policy.principals(), [NamedPrincipal::Account(other), role]);
}

#[test]
fn only_fixed_callers_or_networks_make_a_policy_private() {
    for (operator, key, value, is_public) in [
        ("IpAddress", "aws:SourceIp", "10.0.0.0/8", false),
        ("IpAddress", "aws:SourceIp", "0.0.0.0/1", true),
        ("NotIpAddress", "aws:SourceIp", "10.0.0.0/8", true),
        ("StringEquals", "aws:PrincipalAccount", OTHER, false),
        ("StringEquals", "aws:PrincipalAccount", "anonymous", true),
        ("StringEquals", "aws:PrincipalAccount", "${aws:PrincipalAccount}", true),
        ("StringEqualsIfExists", "aws:SourceVpc", "vpc-1", true),
        ("ForAllValues:StringEquals", "aws:SourceVpc", "vpc-1", true),
        ("StringLike", "aws:SourceVpc", "vpc-*", true),
        ("ArnEquals", "aws:SourceArn", "arn:aws:s3:::logs", false),
        ("StringEquals", "aws:Referer", "home", true),
    ] {
        let changes = json!({ "Principal": "*", "Condition": { operator: { key: value } } });
        assert_eq!(
            bucket_policy("Allow", changes).policy.is_public(),
            is_public,
            "{operator} {value}"
        );
    }
    assert!(!bucket_policy("Deny", json!({ "Principal": "*" })).policy.is_public());
    let for_no_queue =
        json!([{ "Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage" }]);
    assert!(!parse(&for_no_queue, PolicyKind::Queue).expect("is stored").is_public());
    assert!(!bucket_policy("Allow", json!({ "Principal": { "AWS": OTHER } })).policy.is_public());
}
