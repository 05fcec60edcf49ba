//! Between two Undercrofts, moves the ARNs in a bucket's settings from the source's account to the target's.

use http::Method;
use serde_json::Value;
use setup_file::{replace_account, tests_account, tests_caller_id};
use xml::Element;

use super::document::SettingDocument;
use crate::fault::{FaultKind, MirrorFault, MirrorResult};
use crate::run::MirrorJob;
use crate::stores::StoreKind;
use crate::stores::server::{ServerStore, concerns_all};

/// The elements of settings that hold an ARN. The others are their owner's text.
const ARN_ELEMENTS: [&str; 3] = ["Queue", "Topic", "KMSMasterKeyID"];

/// The accounts of the two keys.
pub(crate) struct AccountMove {
    source: String,
    target: String,
}

async fn account_of(server: &ServerStore) -> MirrorResult<String> {
    let request = || server.client("").server(Method::GET, "/").query("max-buckets", "1");
    let reply = server.send(request).await?;
    let listing = Element::parse_trusted(&reply.body).unwrap_or_default();
    match listing.at("Owner/ID") {
        "" => {
            let message = format!("{} does not name the account of its key", server.side);
            Err(MirrorFault::new(FaultKind::Refused, message))
        }
        account => Ok(account.to_owned()),
    }
}

impl AccountMove {
    /// `None` unless both sides are Undercrofts. A run without identities also does without the right to list buckets.
    pub(super) async fn of(job: &MirrorJob) -> MirrorResult<Option<&Self>> {
        let servers = [&job.source, &job.target_store]
            .map(|it| it.as_server().filter(|server| server.kind == StoreKind::Undercroft));
        let [Some(source), Some(target)] = servers else { return Ok(None) };
        let ask = || async {
            match Box::pin(Self::ask(source, target)).await {
                Err(fault) if !job.moves_identities() && !concerns_all(&fault) => Ok(None),
                found => found.map(Some),
            }
        };
        Ok(job.accounts.get_or_try_init(ask).await?.as_ref())
    }

    async fn ask(source: &ServerStore, target: &ServerStore) -> MirrorResult<Self> {
        Ok(Self { source: account_of(source).await?, target: account_of(target).await? })
    }

    pub(super) fn apply(&self, document: &SettingDocument) -> SettingDocument {
        let mut moved = document.clone();
        match &mut moved {
            SettingDocument::Json(policy) => replace_account(policy, &self.source, &self.target),
            SettingDocument::Xml(root) => self.move_arns(root),
        }
        moved
    }

    fn move_arns(&self, element: &mut Element) {
        if ARN_ELEMENTS.contains(&element.name.as_str()) {
            let mut arn = Value::from(element.text.as_str());
            replace_account(&mut arn, &self.source, &self.target);
            arn.as_str().unwrap_or_default().clone_into(&mut element.text);
        }
        element.children.iter_mut().for_each(|child| self.move_arns(child));
    }

    /// Whether a condition of a moved policy still means callers of the source: by an id, or by a pattern that is no ARN.
    pub(super) fn names_source(&self, moved: &SettingDocument) -> bool {
        let SettingDocument::Json(policy) = moved else { return false };
        tests_caller_id(policy)
            || (self.source != self.target && tests_account(policy, &self.source))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn accounts() -> AccountMove {
        AccountMove { source: "111111111111".to_owned(), target: "222222222222".to_owned() }
    }

    #[test]
    fn only_arns_move() {
        let rules = |account: &str| {
            let text = format!(
                "<N><Q><Queue>arn:aws:sqs:r:{account}:q</Queue><Topic>arn:aws:sns:r:{account}:t</Topic>\
                 <KMSMasterKeyID>arn:aws:kms:r:{account}:key/k</KMSMasterKeyID>\
                 <Value>arn:aws:sqs:r:111111111111:q</Value></Q></N>"
            );
            SettingDocument::Xml(Element::parse_trusted(text.as_bytes()).unwrap())
        };
        assert_eq!(accounts().apply(&rules("111111111111")), rules("222222222222"));
    }

    #[test]
    fn a_condition_that_cannot_move_is_found() {
        for (key, value, stays) in [
            ("aws:PrincipalArn", "arn:aws:iam::111111111111:user/*", false),
            ("aws:PrincipalAccount", "111111111111", false),
            ("s3:prefix", "logs/111111111111/", false),
            ("aws:PrincipalArn", "*:111111111111:user/intern", true),
            ("aws:UserId", "AROAAAAAAAAAAAAAAAAAA:*", true),
        ] {
            let policy = json!({ "Statement": { "Condition": { "StringLike": { key: value } } } });
            let moved = accounts().apply(&SettingDocument::Json(policy));
            assert_eq!(accounts().names_source(&moved), stays, "{value}");
        }
    }
}
