//! The choice of the decisions that get a line.

use std::str::FromStr;

/// The verbs of the actions that change something or issue credentials.
const CHANGING_VERBS: &str = "Add Assume Attach Bypass Change Create Delete Detach GetFederationToken GetSessionToken Put Remove Set Tag Untag Update";
/// The actions with such a verb that write only data.
const DATA_WRITES: [&str; 13] = [
    "s3:PutObject",
    "s3:DeleteObject",
    "s3:DeleteObjectVersion",
    "s3:PutObjectTagging",
    "s3:PutObjectVersionTagging",
    "s3:DeleteObjectTagging",
    "s3:DeleteObjectVersionTagging",
    "sqs:DeleteMessage",
    "sqs:ChangeMessageVisibility",
    "dynamodb:PutItem",
    "dynamodb:UpdateItem",
    "dynamodb:DeleteItem",
    "dynamodb:BatchWriteItem",
];

/// The decisions that get a line. Failed authentications and operators' changes always get one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditScope {
    /// Every decision.
    All,
    /// Denials, and allowed changes of identities, permissions and settings.
    DenialsAndChanges,
}

impl AuditScope {
    pub(crate) fn includes(self, action: &str, is_allowed: bool) -> bool {
        self == Self::All || !is_allowed || is_change(action)
    }
}

impl FromStr for AuditScope {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "all" => Ok(Self::All),
            "denials-and-changes" => Ok(Self::DenialsAndChanges),
            _ => Err("expected all or denials-and-changes"),
        }
    }
}

/// Whether `action` changes an identity, a permission or a setting, or issues credentials.
pub(crate) fn is_change(action: &str) -> bool {
    let name = action.split_once(':').map_or(action, |(_, name)| name);
    !DATA_WRITES.contains(&action) && CHANGING_VERBS.split(' ').any(|verb| name.starts_with(verb))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_narrow_scope_leaves_out_allowed_reads_and_writes_of_data() {
        let narrow = AuditScope::DenialsAndChanges;
        for action in ["s3:GetObject", "s3:PutObject", "dynamodb:UpdateItem", "iam:ListUsers"] {
            assert!(!narrow.includes(action, true), "{action}");
            assert!(narrow.includes(action, false) && AuditScope::All.includes(action, true));
        }
        for action in
            ["s3:PutBucketPolicy", "s3:PutObjectAcl", "iam:AttachUserPolicy", "sts:AssumeRole"]
        {
            assert!(narrow.includes(action, true), "{action}");
        }
    }

    #[test]
    fn every_action_of_iam_reads_or_changes() {
        let all =
            tenancy::action::all().filter_map(|it| Some((it.name, it.name.strip_prefix("iam:")?)));
        for (action, name) in all {
            let reads = ["Get", "List", "Simulate"].iter().any(|verb| name.starts_with(verb));
            assert_ne!(is_change(action), reads, "{action}");
        }
    }
}
