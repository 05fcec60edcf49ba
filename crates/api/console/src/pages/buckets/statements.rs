//! Retells the statements of a policy that apply to one bucket. It decides no request: only the gate does that.

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::Value;
use tenancy::action;
use tenancy::policy::matches_ignoring_case;

use super::policy::members;

const ON_BUCKET: [(&str, &str); 2] =
    [("s3:ListBucket", "list"), ("s3:PutBucketPolicy", "change the bucket policy")];
const ON_OBJECTS: [(&str, &str); 3] =
    [("s3:GetObject", "read"), ("s3:PutObject", "write"), ("s3:DeleteObject", "delete")];
/// These concern no existing bucket, although their policies name the resource `*`.
const OF_TENANT: [&str; 4] = [
    "s3:ListAllMyBuckets",
    "s3:CreateBucket",
    "s3:GetAccountPublicAccessBlock",
    "s3:PutAccountPublicAccessBlock",
];
/// Each wildcard of a resource can leave a pattern of keys that is nearly as long as the resource. This bounds both.
const WILDCARDS_MAX: usize = 16;
/// About the HTML around one statement.
const STATEMENT_BYTES: usize = 256;

/// One statement, as far as it concerns the bucket.
#[derive(Clone, Debug, Serialize)]
pub(super) struct BucketStatement {
    is_allow: bool,
    /// The common actions that it names, in words.
    abilities: Vec<&'static str>,
    has_other_actions: bool,
    /// Patterns of keys. Empty if it applies to all keys, or only to the bucket itself.
    keys: BTreeSet<String>,
    /// Whether `keys` are the exceptions of `NotResource`.
    excepts_keys: bool,
    /// The condition keys that it tests.
    conditions: BTreeSet<String>,
    /// Empty unless it belongs to a bucket policy.
    principals: Vec<String>,
    excepts_principals: bool,
}

/// The parts of a bucket that some patterns of resources match.
#[derive(Default)]
struct Coverage {
    has_bucket: bool,
    keys: BTreeSet<String>,
    /// Whether the bucket's name matches only for some values of a variable.
    has_variable: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token {
    Literal(char),
    AnyCharacter,
    AnyText,
    Variable,
}

/// `None` if the text is no policy, or if a resource has too many wildcards to retell.
pub(super) fn about(bucket: &str, policy: &str) -> Option<Vec<BucketStatement>> {
    let document: Value = serde_json::from_str(policy).ok()?;
    let mut retold = Vec::new();
    for statement in members(&document["Statement"]) {
        let (resources, _) = element(statement, "Resource");
        retold.extend(retell(statement, Coverage::of(bucket, &resources)?));
    }
    Some(retold)
}

impl BucketStatement {
    /// About the bytes that it adds to a page.
    pub(super) fn weight(&self) -> usize {
        let texts = self.keys.iter().chain(&self.conditions).chain(&self.principals);
        STATEMENT_BYTES + texts.map(String::len).sum::<usize>()
    }
}

/// The texts of an element such as `Action`, or else those of `NotAction`, and whether they are negated.
fn element<'a>(statement: &'a Value, name: &str) -> (Vec<&'a str>, bool) {
    let negated = &statement[format!("Not{name}")];
    let value = if negated.is_null() { &statement[name] } else { negated };
    let lists = value.as_object().map_or(vec![value], |kinds| kinds.values().collect());
    let texts = lists.into_iter().flat_map(members).filter_map(Value::as_str);
    (texts.collect(), !negated.is_null())
}

/// `listed` is the coverage of its resources. `None` if it does not concern the bucket.
fn retell(statement: &Value, mut listed: Coverage) -> Option<BucketStatement> {
    let (_, excepts_keys) = element(statement, "Resource");
    let has_all_keys = listed.keys.contains("*");
    let on_bucket = listed.has_bucket != excepts_keys;
    let on_objects = if excepts_keys { !has_all_keys } else { !listed.keys.is_empty() };
    // An exception with a variable may or may not mean this bucket.
    let is_open = excepts_keys && listed.has_variable;
    if !(on_bucket || on_objects || is_open) {
        return None;
    }
    let (actions, excepts_actions) = element(statement, "Action");
    let names = |action: &str| {
        actions.iter().any(|pattern| matches_ignoring_case(pattern, action)) != excepts_actions
    };
    let of_bucket = ON_BUCKET.iter().filter(|_| on_bucket || is_open);
    let of_objects = ON_OBJECTS.iter().filter(|_| on_objects || is_open);
    let common = of_objects.chain(of_bucket).filter(|(action, _)| names(action));
    let abilities = Vec::from_iter(common.map(|(_, words)| *words));
    let is_other = |action: &&str| {
        let is_common = ON_BUCKET.iter().chain(&ON_OBJECTS).any(|(common, _)| common == action);
        action.starts_with("s3:") && !is_common && !OF_TENANT.contains(action)
    };
    let has_other_actions = action::all().map(|known| known.name).filter(is_other).any(names);
    if abilities.is_empty() && !has_other_actions {
        return None;
    }
    let tests = statement["Condition"].as_object().into_iter().flat_map(|all| all.values());
    let mut conditions: BTreeSet<_> =
        tests.filter_map(Value::as_object).flat_map(|keys| keys.keys().cloned()).collect();
    if listed.has_variable {
        conditions.insert("a variable in the bucket's name".to_owned());
    }
    if has_all_keys {
        listed.keys.clear();
    }
    let (principals, excepts_principals) = element(statement, "Principal");
    Some(BucketStatement {
        is_allow: statement["Effect"] == "Allow",
        abilities,
        has_other_actions,
        keys: listed.keys,
        excepts_keys,
        conditions,
        principals: principals.into_iter().map(str::to_owned).collect(),
        excepts_principals,
    })
}

impl Coverage {
    /// `None` if a pattern has too many wildcards.
    fn of(bucket: &str, patterns: &[&str]) -> Option<Self> {
        let arn = format!("arn:aws:s3:::{bucket}");
        let mut coverage = Self::default();
        for pattern in patterns {
            if pattern.matches('*').count() + pattern.matches("${").count() > WILDCARDS_MAX {
                return None;
            }
            let has_bucket = remainders(pattern, &arn).contains(&"");
            let mut keys = remainders(pattern, &format!("{arn}/"));
            keys.retain(|rest| !rest.is_empty());
            // One star before many `?` also leaves many.
            if keys.len() > WILDCARDS_MAX {
                return None;
            }
            let before_keys = pattern.split('/').next().unwrap_or_default();
            coverage.has_variable |= before_keys.contains("${") && (has_bucket || !keys.is_empty());
            coverage.has_bucket |= has_bucket;
            coverage.keys.extend(keys.into_iter().map(str::to_owned));
        }
        Some(coverage)
    }
}

/// The ends of `pattern` that can be left over when its beginning has matched all of `text`.
fn remainders<'a>(pattern: &'a str, text: &str) -> Vec<&'a str> {
    let mut rests = vec![pattern];
    for character in text.chars() {
        rests = with_empty_wildcards(rests);
        rests = Vec::from_iter(rests.into_iter().filter_map(|rest| step(rest, character)));
    }
    // A leading wildcard of a rest covers the same rest without it.
    if text.ends_with('/') { rests } else { with_empty_wildcards(rests) }
}

/// Adds the rests that remain if leading wildcards match nothing.
fn with_empty_wildcards(rests: Vec<&str>) -> Vec<&str> {
    let mut lengths = BTreeSet::new();
    let mut all = Vec::new();
    for mut rest in rests {
        while lengths.insert(rest.len()) {
            all.push(rest);
            let Some((Token::AnyText | Token::Variable, after)) = first_token(rest) else { break };
            rest = after;
        }
    }
    all
}

/// The rest of a pattern after it has matched `character`.
fn step(rest: &str, character: char) -> Option<&str> {
    let (token, after) = first_token(rest)?;
    match token {
        Token::Literal(own) => (own == character).then_some(after),
        Token::AnyCharacter => Some(after),
        Token::AnyText => Some(rest),
        Token::Variable => (character != '/').then_some(rest),
    }
}

fn first_token(pattern: &str) -> Option<(Token, &str)> {
    if let Some((_, after)) = pattern.strip_prefix("${").and_then(|rest| rest.split_once('}')) {
        return Some((Token::Variable, after));
    }
    let mut characters = pattern.chars();
    let token = match characters.next()? {
        '*' => Token::AnyText,
        '?' => Token::AnyCharacter,
        literal => Token::Literal(literal),
    };
    Some((token, characters.as_str()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn retold(statement: &Value) -> Option<BucketStatement> {
        about("docs", &json!({ "Statement": statement }).to_string()).expect("a policy").pop()
    }

    #[test]
    fn a_statement_counts_only_for_the_parts_that_its_resources_match() {
        for (resource, abilities, keys) in [
            ("*", "read list", ""),
            ("arn:aws:s3:::do*", "read list", ""),
            ("arn:aws:s3:::d?cs", "list", ""),
            ("arn:aws:s3:::docs/*", "read", ""),
            ("arn:aws:s3:::docs/${aws:username}/*", "read", "${aws:username}/*"),
            ("arn:aws:s3:::*/logs/*", "read", "*/logs/* logs/*"),
            ("arn:aws:s3:::docs-old/*", "", ""),
            ("arn:aws:s3:::doc", "", ""),
            ("arn:aws:dynamodb:*", "", ""),
        ] {
            let actions = ["s3:getobject", "s3:ListBucket"];
            let found =
                retold(&json!({ "Effect": "Allow", "Action": actions, "Resource": resource }));
            let found = found.map(|it| (it.abilities.join(" "), Vec::from_iter(it.keys).join(" ")));
            assert_eq!(found.unwrap_or_default(), (abilities.into(), keys.into()), "{resource}");
        }
    }

    #[test]
    fn a_resource_with_many_wildcards_is_not_retold() {
        let is_retold = |resource: String| {
            let statement = json!({ "Effect": "Deny", "Action": "s3:*", "Resource": resource });
            about("docs", &json!({ "Statement": statement }).to_string()).is_some()
        };
        assert!(is_retold(format!("arn:aws:s3:::docs/{}", "a*".repeat(16))));
        assert!(!is_retold("*".repeat(2000)));
        assert!(!is_retold(format!("arn:aws:s3:::{}", "${aws:username}".repeat(17))));
        assert!(!is_retold(format!("*{}", "?".repeat(2000))));
    }

    #[test]
    fn negations_conditions_and_variables_are_not_lost() {
        let deny = json!({
            "Effect": "Deny",
            "NotPrincipal": { "AWS": ["111122223333"] },
            "NotAction": "s3:Get*",
            "NotResource": ["arn:aws:s3:::docs", "arn:aws:s3:::docs/tmp/*"],
            "Condition": { "IpAddress": { "aws:SourceIp": "192.0.2.0/24" } },
        });
        let deny = retold(&deny).expect("it applies");
        assert!(!deny.is_allow && deny.excepts_keys && deny.excepts_principals, "{deny:?}");
        assert_eq!(deny.abilities, ["write", "delete"]);
        assert!(deny.keys.contains("tmp/*") && deny.conditions.contains("aws:SourceIp"));

        let own = json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::${aws:username}/*" });
        assert_eq!(retold(&own).expect("it may apply").conditions.len(), 1);
        let listing =
            json!({ "Effect": "Allow", "Action": "s3:ListAllMyBuckets", "Resource": "*" });
        assert!(retold(&listing).is_none());
    }
}
