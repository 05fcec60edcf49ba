//! The actions that a user interface may offer.

use serde_json::Value;

use super::*;

const FILE: &str = "arn:aws:s3:::photos/k";

fn allow(action: &str, resource: &str) -> Value {
    json!({ "Effect": "Allow", "Action": action, "Resource": resource })
}

fn provided(mut statement: Value, operator: &str, key: &str, value: &str) -> Value {
    statement["Condition"] = json!({ operator: { key: value } });
    statement
}

impl TestTenant {
    async fn user_with(&self, statements: &[Value]) -> Principal {
        let text = json!({ "Version": "2012-10-17", "Statement": statements }).to_string();
        self.user(inline(text)).await.1
    }

    async fn offers(&self, caller: &Principal, action: &str, arn: &str) -> bool {
        let context = RequestContext::at(NOW);
        let answers = self.gate.prospects(caller, &context, KeyValues::new(), &[action], arn).await;
        answers.expect("decided") == [true]
    }
}

#[tokio::test]
async fn only_a_condition_that_a_request_could_meet_counts_as_met() {
    for (action, key, is_offered) in [
        ("s3:PutObject", "s3:x-amz-server-side-encryption", true),
        ("s3:GetObject", "s3:ExistingObjectTag/team", true),
        ("s3:PutObject", "aws:RequestTag/team", true),
        ("s3:PutObject", "aws:username", false),
        ("s3:PutObject", "aws:UserAgent", false),
        ("s3:PutObject", "ldap:username", false),
    ] {
        let tenant = TestTenant::new().await;
        let needs = provided(allow(action, "*"), "StringEquals", key, "x");
        let caller = tenant.user_with(&[needs]).await;
        assert_eq!(tenant.offers(&caller, action, FILE).await, is_offered, "an Allow on {key}");

        let mut unless = provided(allow(action, "*"), "StringNotEquals", key, "x");
        unless["Effect"] = "Deny".into();
        let caller = tenant.user_with(&[allow(action, "*"), unless]).await;
        assert_eq!(tenant.offers(&caller, action, FILE).await, is_offered, "a Deny on {key}");
        assert!(tenant.audit.0.lock().is_empty());
    }
}

#[tokio::test]
async fn a_final_star_asks_about_any_resource_unless_the_action_lists_an_account() {
    let tenant = TestTenant::new().await;
    let statements = [
        allow("s3:*", "arn:aws:s3:::photos/mine/*"),
        allow("s3:*", "arn:aws:s3:::team-*"),
        allow("dynamodb:*", "arn:aws:dynamodb:*:*:table/orders"),
        allow("iam:CreateAccessKey", "arn:aws:iam::*:user/${aws:username}"),
    ];
    let caller = tenant.user_with(&statements).await;
    let tables = "arn:aws:dynamodb:us-east-1:000000000001:table";
    for (action, arn, is_offered) in [
        ("s3:PutObject", "arn:aws:s3:::photos/*", true),
        ("s3:PutObject", "arn:aws:s3:::photos/mine/a/*", true),
        ("s3:PutObject", "arn:aws:s3:::photos/team/*", false),
        ("s3:PutObject", FILE, false),
        ("s3:CreateBucket", "arn:aws:s3:::*", true),
        ("s3:DeleteBucket", "arn:aws:s3:::other-*", false),
        ("s3:ListAllMyBuckets", "*", false),
        ("dynamodb:Scan", "*", true),
        ("dynamodb:ListTables", "*", false),
        ("dynamodb:Scan", &format!("{tables}/orders"), true),
        ("dynamodb:DeleteBackup", &format!("{tables}/users/backup/*"), false),
        ("iam:CreateAccessKey", "arn:aws:iam::000000000001:user/ann", true),
        ("iam:CreateAccessKey", "arn:aws:iam::000000000001:user/bob", false),
        ("sqs:SendMessage", "*", false),
    ] {
        assert_eq!(tenant.offers(&caller, action, arn).await, is_offered, "{action} on {arn}");
    }
}

#[tokio::test]
async fn a_buckets_policy_binds_root_and_admits_a_user() {
    let tenant = TestTenant::new().await;
    let root = principal("ROOT", CredentialKind::Configured);
    let user = tenant.user_with(&[allow("s3:ListBucket", "*")]).await;
    let statement =
        |effect| json!({ "Effect": effect, "Principal": "*", "Action": "s3:PutObject" });
    let any_file = "arn:aws:s3:::photos/*";
    assert!(tenant.offers(&root, "s3:PutObject", any_file).await);
    assert!(!tenant.offers(&user, "s3:PutObject", any_file).await);
    tenant.set_bucket_policy(statement("Allow")).await;
    assert!(tenant.offers(&user, "s3:PutObject", any_file).await);
    tenant.set_bucket_policy(statement("Deny")).await;
    assert!(!tenant.offers(&root, "s3:PutObject", any_file).await);
}

#[tokio::test]
async fn a_site_that_takes_no_writes_offers_only_reads() {
    let tenant = TestTenant::new().await;
    let root = principal("ROOT", CredentialKind::Configured);
    tenant.gate.write_hold().begin();
    for (write, read, arn) in [
        ("s3:PutObject", "s3:GetObject", FILE),
        ("dynamodb:PutItem", "dynamodb:GetItem", "*"),
        ("iam:CreateUser", "iam:ListUsers", "*"),
        ("sqs:ReceiveMessage", "sqs:GetQueueAttributes", "*"),
    ] {
        assert!(!tenant.offers(&root, write, arn).await, "{write}");
        assert!(tenant.offers(&root, read, arn).await, "{read}");
    }
}
