//! Finds the actions that this server does not have. Identity policies may name them, so a misspelled one would go unnoticed.

use std::collections::BTreeSet;

use serde_json::Value;
use tenancy::action;
use tenancy::policy::matches_ignoring_case;

/// More unknown actions of one policy are only counted.
const WARNINGS_MAX: usize = 10;

/// Operations of S3 whose actions have other names, in lower case.
const OPERATIONS: [(&str, &str); 4] = [
    ("listobjects listobjectsv2 headbucket", "s3:ListBucket"),
    ("listbuckets", "s3:ListAllMyBuckets"),
    ("headobject", "s3:GetObject"),
    ("copyobject createmultipartupload uploadpart completemultipartupload", "s3:PutObject"),
];

/// One warning for each action of a policy's `text` that matches none of this server.
pub(super) fn warnings(text: &str) -> Vec<String> {
    let document: Value = serde_json::from_str(text).unwrap_or_default();
    let lists =
        items(&document["Statement"]).iter().flat_map(|it| [&it["Action"], &it["NotAction"]]);
    let patterns: BTreeSet<_> = lists.flat_map(items).filter_map(Value::as_str).collect();
    let mut unknown = patterns.into_iter().filter(|pattern| !exists(pattern));
    let mut warnings: Vec<_> = unknown.by_ref().take(WARNINGS_MAX).map(describe).collect();
    if let more @ 1.. = unknown.count() {
        warnings.push(format!("{more} more actions do not exist here"));
    }
    warnings
}

/// A warning if `pattern` matches no action of this server.
pub(super) fn warning(pattern: &str) -> Option<String> {
    (!exists(pattern)).then(|| describe(pattern))
}

/// The known action that `wrong` probably means; `wrong` may lack its service.
pub(super) fn nearest(wrong: &str) -> Option<&'static str> {
    let wrong = wrong.get(..wrong.len().min(128))?.to_ascii_lowercase();
    let operation = wrong.strip_prefix("s3:").unwrap_or(&wrong);
    if let Some((_, name)) = OPERATIONS.iter().find(|it| it.0.split(' ').any(|it| it == operation))
    {
        return Some(name);
    }
    let edits = |name: &str| {
        let name = name.to_ascii_lowercase();
        let bare = name.split_once(':').filter(|_| !wrong.contains(':'));
        strsim::damerau_levenshtein(&wrong, bare.map_or(&name, |(_, bare)| bare))
    };
    let (edits, name) = action::all().map(|it| (edits(it.name), it.name)).min_by_key(|it| it.0)?;
    (edits <= wrong.len() / 3).then_some(name)
}

fn exists(pattern: &str) -> bool {
    action::all().any(|known| matches_ignoring_case(pattern, known.name))
}

fn describe(pattern: &str) -> String {
    let hint = nearest(pattern).map(|name| format!("; the nearest is {name}")).unwrap_or_default();
    format!("the action {} does not exist here{hint}", pattern.escape_debug())
}

/// The language allows one value in place of a list.
pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_actions_that_match_nothing_are_reported() {
        let policy = json!({ "Statement": [
            { "Action": ["S3:getobject", "s3:List*", "*", "s3:GetObjekt"] },
            { "NotAction": "kms:*" },
        ] });
        let expected = [
            "the action kms:* does not exist here",
            "the action s3:GetObjekt does not exist here; the nearest is s3:GetObject",
        ];
        assert_eq!(warnings(&policy.to_string()), expected);
        assert_eq!(nearest("s3:ListObjectsV2"), Some("s3:ListBucket"));
    }

    #[test]
    fn many_warnings_are_counted() {
        let actions: Vec<_> = (0..12).map(|number| format!("ec2:A{number}")).collect();
        let found = warnings(&json!({ "Statement": { "Action": actions } }).to_string());
        assert_eq!(
            found.get(WARNINGS_MAX..),
            Some(&["2 more actions do not exist here".into()][..])
        );
    }
}
