//! The bucket policies of `mc anonymous set`.

use serde_json::{Value, json};

const WRITES: [&str; 4] =
    ["s3:AbortMultipartUpload", "s3:DeleteObject", "s3:ListMultipartUploadParts", "s3:PutObject"];
/// Marks the statements of a prefix, so that a later call replaces only these.
const SID: &str = "Anonymous";

/// The rights of callers without a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AnonymousAccess {
    reads: bool,
    writes: bool,
}

impl AnonymousAccess {
    /// Reads `download`, `upload`, `public`, `private` or `none`.
    pub fn parse(word: &str) -> Option<Self> {
        let (reads, writes) = match word {
            "download" => (true, false),
            "upload" => (false, true),
            "public" => (true, true),
            "private" | "none" => (false, false),
            _ => return None,
        };
        Some(Self { reads, writes })
    }

    /// The policy `stored` with this access for `prefix`; `None` if no statement remains. A whole bucket that becomes
    /// private loses its policy.
    pub fn apply(self, stored: Option<&Value>, bucket: &str, prefix: &str) -> Option<String> {
        let (arn, sid) = (
            format!("arn:aws:s3:::{bucket}"),
            format!("{SID}{}", types::hex::encode(prefix.as_bytes())),
        );
        let old = stored
            .and_then(|it| it["Statement"].as_array())
            .filter(|_| self.reads || self.writes || !prefix.is_empty());
        let is_replaced =
            |it: &Value| it["Sid"].as_str().and_then(|it| it.split('x').next()) == Some(&sid);
        let mut all =
            Vec::from_iter(old.into_iter().flatten().filter(|it| !is_replaced(it)).cloned());
        let mut allow = |part: &str, actions: &[&str], resource: &str, prefix: &str| {
            let mut it = json!({
                "Sid": format!("{sid}x{part}"),
                "Effect": "Allow",
                "Principal": { "AWS": ["*"] },
                "Action": actions,
                "Resource": [resource],
            });
            if !prefix.is_empty() {
                it["Condition"] = json!({ "StringEquals": { "s3:prefix": [prefix] } });
            }
            all.push(it);
        };
        let (mut on_bucket, mut on_objects) = (vec!["s3:GetBucketLocation"], Vec::new());
        if self.reads && prefix.is_empty() {
            on_bucket.push("s3:ListBucket");
        } else if self.reads {
            allow("List", &["s3:ListBucket"], &arn, prefix);
        }
        on_objects.extend(self.reads.then_some("s3:GetObject"));
        if self.writes {
            on_bucket.push("s3:ListBucketMultipartUploads");
            on_objects.extend(WRITES);
        }
        if !on_objects.is_empty() {
            allow("Bucket", &on_bucket, &arn, "");
            allow("Objects", &on_objects, &format!("{arn}/{prefix}*"), "");
        }
        (!all.is_empty()).then(|| json!({ "Version": "2012-10-17", "Statement": all }).to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_prefix_keeps_its_own_access() {
        let set = |word, stored: Option<String>, prefix| {
            let stored = stored.map(|text| serde_json::from_str(&text).expect("JSON"));
            AnonymousAccess::parse(word).expect("a word").apply(stored.as_ref(), "b", prefix)
        };
        let both = set("upload", set("download", None, "a"), "ab");
        let left = set("none", both.clone(), "a").expect("a policy");
        assert!(left.contains("b/ab*") && !left.contains("GetObject"), "{left}");
        assert_eq!(set("private", both, ""), None);
    }
}
