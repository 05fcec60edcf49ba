//! Edits of a bucket policy that leave its other statements alone.

use serde_json::{Value, json};
use tenancy::policy::{
    AccessRequest, Decision, KeyValues, NamedPolicy, ObjectState, Policies, Policy, PolicyKind,
    RequestContext, Subject, SubjectKind, decide,
};
use types::{AccountId, BucketName, UnixMillis};

use crate::problem::Problem;

/// The principal that writes access logs.
const LOG_SERVICE: &str = "logging.s3.amazonaws.com";

/// The write of one file of an access log.
pub(super) struct LogWrite<'a> {
    /// The bucket whose requests are recorded.
    pub(super) source: &'a str,
    pub(super) key: &'a str,
    /// The tenant of both buckets.
    pub(super) owner: AccountId,
    pub(super) region: &'a str,
    pub(super) time: UnixMillis,
}

pub(super) struct PolicyDraft {
    bucket: BucketName,
    document: Value,
    statements: Vec<Value>,
}

impl PolicyDraft {
    /// An empty text is a bucket without a policy.
    pub(super) fn parse(bucket: &str, text: &str) -> Result<Self, Problem> {
        let mut document = match text {
            "" => json!({ "Version": "2012-10-17" }),
            _ => Value::Object(serde_json::from_str(text).map_err(Problem::internal)?),
        };
        let statements = members(&document["Statement"].take()).to_vec();
        Ok(Self {
            bucket: BucketName::new(bucket).map_err(Problem::invalid)?,
            document,
            statements,
        })
    }

    /// Empty if no statement is left.
    pub(super) fn text(&self) -> String {
        if self.statements.is_empty() { String::new() } else { self.text_of(&self.statements) }
    }

    fn text_of(&self, statements: &[Value]) -> String {
        let mut document = self.document.clone();
        document["Statement"] = statements.into();
        format!("{document:#}")
    }

    fn arn(&self, prefix: &str) -> String {
        format!("arn:aws:s3:::{}/{prefix}*", self.bucket)
    }

    /// The prefixes that statements open to everyone, for reading only and without a condition.
    pub(super) fn public_prefixes(&self) -> Vec<&str> {
        let start = format!("arn:aws:s3:::{}/", self.bucket);
        let plain = self.statements.iter().filter(|statement| is_public_read(statement));
        let arns = plain.flat_map(|it| members(&it["Resource"])).filter_map(Value::as_str);
        arns.filter_map(|arn| arn.strip_prefix(&start)?.strip_suffix('*')).collect()
    }

    pub(super) fn add_prefix(&mut self, prefix: &str) {
        if !self.public_prefixes().contains(&prefix) {
            let arn = self.arn(prefix);
            self.statements.push(
                json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": arn }),
            );
        }
    }

    pub(super) fn remove_prefix(&mut self, prefix: &str) {
        let arn = self.arn(prefix);
        self.statements.retain_mut(|statement| {
            if !is_public_read(statement) {
                return true;
            }
            let mut others = members(&statement["Resource"]).to_vec();
            others.retain(|resource| *resource != arn);
            statement["Resource"] = others.as_slice().into();
            !others.is_empty()
        });
    }

    /// Lets the server write the access log of the bucket `source` under `prefix`.
    pub(super) fn admit_logs(&mut self, source: &str, prefix: &str) {
        let statement = json!({
            "Effect": "Allow",
            "Principal": { "Service": LOG_SERVICE },
            "Action": "s3:PutObject",
            "Resource": self.arn(prefix),
            "Condition": { "ArnLike": { "aws:SourceArn": format!("arn:aws:s3:::{source}") } },
        });
        if !self.statements.contains(&statement) {
            self.statements.push(statement);
        }
    }

    /// Decides with the condition keys that the delivery of a log supplies.
    pub(super) fn allows_log(&self, write: &LogWrite<'_>) -> bool {
        let Ok(policy) = Policy::parse(&self.text(), PolicyKind::Bucket(&self.bucket)) else {
            return false;
        };
        let policy = NamedPolicy { name: String::new(), policy: policy.into() };
        let mut keys = KeyValues::new();
        keys.push("aws:SourceArn", format!("arn:aws:s3:::{}", write.source));
        keys.push("aws:SourceAccount", write.owner.to_string());
        keys.push("s3:x-amz-acl", "bucket-owner-full-control");
        let request = AccessRequest {
            subject: &Subject::new(None, SubjectKind::Service(LOG_SERVICE)),
            action: "s3:PutObject",
            resource: &format!("arn:aws:s3:::{}/{}", self.bucket, write.key),
            owner: write.owner,
            region: write.region,
            context: &RequestContext { is_secure: true, ..RequestContext::at(write.time) },
            keys: &keys,
            object: ObjectState::Irrelevant,
        };
        let policies = Policies { resource: Some(&policy), ..Policies::default() };
        decide(&request, &policies).decision == Decision::Allow
    }

    /// Removes each statement that makes the policy public.
    pub(super) fn remove_public(&mut self) {
        let mut statements = std::mem::take(&mut self.statements);
        statements.retain(|statement| !self.is_public(std::slice::from_ref(statement)));
        self.statements = statements;
    }

    /// Whether the public may do more than read [`Self::public_prefixes`].
    pub(super) fn grants_more(&self) -> bool {
        let mut rest = Self {
            bucket: self.bucket.clone(),
            document: self.document.clone(),
            statements: self.statements.clone(),
        };
        self.public_prefixes().into_iter().for_each(|prefix| rest.remove_prefix(prefix));
        rest.is_public(&rest.statements)
    }

    fn is_public(&self, statements: &[Value]) -> bool {
        let policy = Policy::parse(&self.text_of(statements), PolicyKind::Bucket(&self.bucket));
        policy.is_ok_and(|policy| policy.is_public())
    }
}

/// A policy may write a list of one without brackets.
pub(super) fn members(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(all) => all,
        one => std::slice::from_ref(one),
    }
}

fn is_public_read(statement: &Value) -> bool {
    let principal = &statement["Principal"];
    statement["Effect"] == "Allow"
        && (principal == "*" || members(&principal["AWS"]) == ["*"])
        && members(&statement["Action"]) == ["s3:GetObject"]
        && !statement["Resource"].is_null()
        && statement["Condition"].is_null()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_statements_come_and_go_and_the_others_stay() {
        let allow = |principal: &str, action: &str| {
            let resources = ["arn:aws:s3:::web/a/*", "arn:aws:s3:::web/b/*"];
            json!({ "Effect": "Allow", "Principal": { "AWS": principal }, "Action": [action], "Resource": resources })
        };
        let partner = allow("111122223333", "s3:GetObject");
        let all = [partner.clone(), allow("*", "s3:GetObject"), allow("*", "s3:PutObject")];
        let text = json!({ "Version": "2012-10-17", "Statement": all }).to_string();
        let mut draft = PolicyDraft::parse("web", &text).expect("a policy");
        ["b/", "c/"].into_iter().for_each(|prefix| draft.add_prefix(prefix));
        draft.remove_prefix("a/");
        assert_eq!((draft.public_prefixes(), draft.grants_more()), (vec!["b/", "c/"], true));
        draft.remove_public();
        assert_eq!(draft.statements, [partner]);
    }

    #[test]
    fn the_last_statement_takes_the_policy_with_it() {
        let mut draft = PolicyDraft::parse("web", "").expect("no policy");
        draft.add_prefix("");
        assert!(draft.text().contains("arn:aws:s3:::web/*") && !draft.grants_more());
        draft.remove_prefix("");
        assert_eq!(draft.text(), "");
    }
}
