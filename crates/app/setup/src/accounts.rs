//! The placeholders for account numbers in documents. Each cluster draws the number of its root tenant, so a file that
//! spelled it out would fit one cluster only.

use serde_json::Value;
use setup_file::{AwsDocument, PolicyDocument, replace_account};
use types::AccountId;

pub(crate) const OWN: &str = "${account}";
const ROOT: &str = "${root_account}";

/// The numbers that the placeholders of one tenant's documents stand for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AccountNumbers {
    pub(crate) own: AccountId,
    pub(crate) root: AccountId,
}

impl AccountNumbers {
    pub(crate) fn fill(self, text: &str) -> String {
        text.replace(OWN, &self.own.to_string()).replace(ROOT, &self.root.to_string())
    }

    pub(crate) fn fill_policy(self, policy: &PolicyDocument) -> String {
        self.fill(&policy.text())
    }

    pub(crate) fn fill_document(self, document: &mut AwsDocument) {
        document.values_mut().for_each(|value| self.fill_value(value));
    }

    fn fill_value(self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.fill(text),
            Value::Array(items) => items.iter_mut().for_each(|it| self.fill_value(it)),
            Value::Object(members) => self.fill_document(members),
            _ => {}
        }
    }

    pub(crate) fn portable_policy(self, text: &str) -> PolicyDocument {
        let Ok(mut tree) = serde_json::from_str(text) else { return PolicyDocument::of_text(text) };
        self.make_portable(&mut tree);
        PolicyDocument::of_text(&tree.to_string())
    }

    pub(crate) fn make_portable(self, value: &mut Value) {
        replace_account(value, &self.own.to_string(), OWN);
        replace_account(value, &self.root.to_string(), ROOT);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_accounts_get_placeholders() {
        let numbers = AccountNumbers {
            own: "111111111111".parse().unwrap(),
            root: "222222222222".parse().unwrap(),
        };
        let policy = |own: &str, root: &str| {
            json!({
                "Sid": "111111111111",
                "Principal": { "AWS": [own, format!("arn:aws:iam::{root}:user/a"), "333333333333"] },
                "Resource": "arn:aws:s3:::logs-111111111111/a:111111111111:b",
                "Condition": { "StringEquals": { "aws:SourceAccount": own } },
            })
            .to_string()
        };
        let stored = policy("111111111111", "222222222222");
        let portable = numbers.portable_policy(&stored);
        assert_eq!(portable.text(), policy("${account}", "${root_account}"));
        assert_eq!(numbers.fill_policy(&portable), stored);
    }
}
