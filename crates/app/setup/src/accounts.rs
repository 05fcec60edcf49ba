//! The placeholders for account numbers in documents. Each cluster draws the number of its root tenant, so a file that
//! spelled it out would fit one cluster only. A second `$` before a placeholder makes it plain text.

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

fn fill_one(text: &str, placeholder: &str, number: AccountId) -> String {
    let escaped = format!("${placeholder}");
    let parts = text.split(&escaped).map(|part| part.replace(placeholder, &number.to_string()));
    Vec::from_iter(parts).join(placeholder)
}

/// The text that [`AccountNumbers::fill`] turns into `text`.
fn escape(text: &str) -> String {
    text.replace(OWN, &format!("${OWN}")).replace(ROOT, &format!("${ROOT}"))
}

impl AccountNumbers {
    pub(crate) fn fill(self, text: &str) -> String {
        fill_one(&fill_one(text, OWN, self.own), ROOT, self.root)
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
        let Ok(mut tree) = serde_json::from_str(text) else {
            return PolicyDocument::of_text(&escape(text));
        };
        self.make_portable(&mut tree);
        PolicyDocument::of_text(&tree.to_string())
    }

    pub(crate) fn make_portable(self, value: &mut Value) {
        // The names of members need it too. An escape leaves the JSON valid.
        if let Ok(escaped) = serde_json::from_str(&escape(&value.to_string())) {
            *value = escaped;
        }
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

    #[test]
    fn a_literal_placeholder_survives_an_export() {
        let own = "111111111111".parse().unwrap();
        let numbers = AccountNumbers { own, root: "222222222222".parse().unwrap() };
        for text in ["${account}", "a/$${account}/${root_account}", "$$${root_account}$", "${$}"] {
            let stored = json!({ "Condition": { text: [text, "111111111111"] } }).to_string();
            assert_eq!(numbers.fill_policy(&numbers.portable_policy(&stored)), stored);
        }
        assert_eq!(numbers.fill("$${account}:${account}"), "${account}:111111111111");
    }
}
