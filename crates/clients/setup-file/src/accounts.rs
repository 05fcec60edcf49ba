//! Finds the account numbers in AWS's documents, so that a document can move to another tenant.

use serde_json::Value;

/// The members whose value may be a bare account number.
const ACCOUNT_MEMBERS: [&str; 3] = ["AWS", "CanonicalUser", "Condition"];

/// Replaces `old` by `new` only where it means an account. The name of a bucket may hold the same digits.
pub fn replace_account(document: &mut Value, old: &str, new: &str) {
    each_text(document, false, &|text, may_be_bare| {
        let mut fields = Vec::from_iter(text.splitn(6, ':'));
        let number = match fields.as_mut_slice() {
            ["arn", _, _, _, number, _] => number,
            [number] if may_be_bare => number,
            _ => return,
        };
        if *number == old {
            *number = new;
            *text = fields.join(":");
        }
    });
}

fn each_text(value: &mut Value, may_be_bare: bool, change: &dyn Fn(&mut String, bool)) {
    match value {
        Value::String(text) => change(text, may_be_bare),
        Value::Array(items) => items.iter_mut().for_each(|it| each_text(it, may_be_bare, change)),
        Value::Object(members) => {
            for (name, member) in members {
                each_text(member, may_be_bare || ACCOUNT_MEMBERS.contains(&name.as_str()), change);
            }
        }
        _ => {}
    }
}
