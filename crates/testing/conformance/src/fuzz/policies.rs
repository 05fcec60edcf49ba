//! Policy documents, which tenants write.

use tenancy::policy::{
    AccessRequest, Decision, KeyValues, NamedPolicy, ObjectState, Policies, Policy, PolicyKind,
    RequestContext, Subject, SubjectKind, decide, may_allow,
};
use types::{AccountId, BucketName};

const QUEUE_ARN: &str = "arn:aws:sqs:us-east-1:000000000001:jobs";

/// A refusal names a place. An accepted policy decides, and [`may_allow`] agrees with its decision.
pub(super) fn policies(data: &[u8]) {
    let (Ok(bucket), Some(owner)) = (BucketName::new("photos"), AccountId::new(1)) else { return };
    let text = String::from_utf8_lossy(data);
    let (subject, context) =
        (Subject::new(None, SubjectKind::Anonymous), RequestContext::default());
    let mut keys = KeyValues::new();
    keys.push("aws:Referer", text.as_ref());
    for kind in [
        PolicyKind::Identity,
        PolicyKind::Bucket(&bucket),
        PolicyKind::Table,
        PolicyKind::Queue,
        PolicyKind::Trust,
    ] {
        let policy = match Policy::parse(&text, kind) {
            Ok(policy) => NamedPolicy { name: String::new(), policy: policy.into() },
            Err(error) => {
                assert!(!error.place.is_empty(), "{error}");
                continue;
            }
        };
        let policies = Policies { resource: Some(&policy), ..Policies::default() };
        let (action, arn, prefix) = match kind {
            PolicyKind::Queue => ("sqs:SendMessage", QUEUE_ARN, "arn:aws:sqs:"),
            _ => ("s3:GetObject", "arn:aws:s3:::photos/anonymous/é", "arn:aws:s3:::photos/"),
        };
        let request = |resource| AccessRequest {
            subject: &subject,
            action,
            resource,
            owner,
            region: "us-east-1",
            context: &context,
            keys: &keys,
            object: ObjectState::Unread,
        };
        let decision = decide(&request(arn), &policies).decision;
        assert!(decision == Decision::Deny || may_allow(&request(prefix), &policies));
    }
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":["s3:Get*t"],
        "Resource":"arn:aws:s3:::photos/${aws:userid, 'x'}/?*","Condition":{"StringNotLike":{"aws:Referer":"*a${*}é"},
        "DateLessThan":{"aws:CurrentTime":"2030-01-01T00:00:00Z"},"NotIpAddress":{"aws:SourceIp":["10.0.0.0/8","::1"]}}}]}"#,
        r#"{"Statement":{"Effect":"Deny","NotAction":"kms:*","NotResource":"arn:aws:s3:*:*:a/*",
        "Condition":{"ForAnyValue:NumericEqualsIfExists":{"s3:max-keys":[1,2.5]},"Null":{"s3:ExistingObjectTag/a":true}}}}"#,
        r#"{"Statement":{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":["arn:aws:iam::000000000001:role/a/b"]}}}"#,
        r#"{"Statement":[{"Sid":"a","Effect":"Allow","Principal":"*","Action":"SQS:Send*","Resource":"arn:aws:sqs:*:000000000001:j?bs"},
        {"Effect":"Deny","Principal":{"Service":"s3.amazonaws.com"},"Action":"sqs:*","Resource":"*",
        "Condition":{"ArnNotLike":{"aws:SourceArn":"arn:aws:s3:*:*:photos"},"Null":{"aws:ResourceTag/team":true}}}]}"#,
    ];
    seeds.map(|seed| seed.as_bytes().to_vec()).into()
}
