//! The work of a decision.

use serde_json::json;

use super::{OWNER, TestCase, bucket_policy, root};
use crate::policy::{Decision, ObjectState, decide};

#[test]
fn a_pattern_reads_a_long_key_once() {
    let resources: Vec<_> =
        (0..400).map(|it| format!("arn:aws:s3:::photos/*/keep{it}/*")).collect();
    let mut case = TestCase::new(root(OWNER));
    case.resource = Some(bucket_policy("Deny", json!({ "Principal": "*", "Resource": resources })));
    for (end, expected) in [("keep400/x", Decision::Allow), ("keep399/x", Decision::Deny)] {
        case.arn = format!("arn:aws:s3:::photos/{}{end}", "k/".repeat(500));
        let verdict = decide(&case.request(ObjectState::Irrelevant), &case.policies());
        assert_eq!(verdict.decision, expected);
        assert!(verdict.steps < 400 * 1200, "{}", verdict.steps);
    }
}

#[test]
fn a_decision_that_takes_too_much_work_denies() {
    let operands: Vec<_> = (0..2000).map(|it| it.to_string()).collect();
    for (operand, value, count) in [
        (json!(format!("*{}b", "a?".repeat(5000))), "a".repeat(60_000), 1),
        (json!("${aws:UserAgent}".repeat(1000)), "a".repeat(60_000), 1),
        (json!(operands), "a".to_owned(), 50_000),
    ] {
        let mut case = TestCase::new(root(OWNER));
        let condition = json!({ "StringLike": { "aws:UserAgent": operand } });
        case.resource =
            Some(bucket_policy("Deny", json!({ "Principal": "*", "Condition": condition })));
        assert!(case.is_allowed());
        (0..count).for_each(|_| case.keys.push("aws:UserAgent", &value));
        let verdict = decide(&case.request(ObjectState::Irrelevant), &case.policies());
        assert_eq!(verdict.decision, Decision::Deny);
        assert_eq!(verdict.reason.to_string(), "the policies take too much work for this request");
        assert!(verdict.steps < 17_000_000, "{}", verdict.steps);
    }
}
