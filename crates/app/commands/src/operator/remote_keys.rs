//! Reads the key for another S3 server from a key file.
//!
//! Not here: AWS's variables and profiles (`aws-keys`).

use std::path::Path;

use anyhow::Context as _;
use aws_keys::FoundKey;
use s3_client::Credentials;
use serde_json::Value;

use super::document::read_as;

/// A key, and the region that was configured with it.
pub(crate) struct RemoteKey {
    pub(crate) credentials: Credentials,
    pub(crate) region: Option<String>,
}

/// A name in a key file, and its value.
struct KeyField {
    name: String,
    value: String,
}

impl From<RemoteKey> for FoundKey {
    fn from(RemoteKey { credentials, region }: RemoteKey) -> Self {
        Self { key: credentials.into(), region }
    }
}

impl RemoteKey {
    /// The only key in a file, or in the standard input for `-`.
    pub(crate) fn of_file(file: &Path) -> anyhow::Result<Self> {
        parse_key(&read_as("key", file)?).with_context(|| {
            format!(
                "{} must hold exactly one key: ID:SECRET, or the output of `undercroft key create`",
                file.display()
            )
        })
    }
}

/// The members of a JSON document that are text, at any depth.
fn json_fields(value: &Value, fields: &mut Vec<KeyField>) {
    match value {
        Value::Object(members) => {
            for (name, member) in members {
                match member {
                    Value::String(value) => {
                        fields.push(KeyField { name: name.clone(), value: value.clone() });
                    }
                    member => json_fields(member, fields),
                }
            }
        }
        Value::Array(elements) => elements.iter().for_each(|element| json_fields(element, fields)),
        _ => {}
    }
}

/// A line of INI, shell, YAML or plain text. A secret may have any character, so only a pair of quotes is removed.
fn line_field(line: &str) -> Option<KeyField> {
    let (name, value) = line.split_once([':', '='])?;
    let value = value.trim();
    // Members of JSON that were copied without their braces end in a comma.
    let listed = value.strip_suffix(',').unwrap_or(value);
    let within = |quote: char| listed.strip_prefix(quote)?.strip_suffix(quote);
    let value = within('"').or_else(|| within('\'')).unwrap_or(value);
    Some(KeyField { name: name.to_owned(), value: value.to_owned() })
}

/// Finds the parts of a key under their usual names, in JSON, INI, shell or plain text.
fn parse_key(text: &str) -> Option<RemoteKey> {
    let lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with(['#', ';']));
    let mut lines = Vec::from_iter(lines);
    let mut fields = Vec::new();
    match serde_json::from_str(&lines.join("\n")) {
        Ok(document @ (Value::Object(_) | Value::Array(_))) => {
            json_fields(&document, &mut fields);
            lines.clear();
        }
        _ => fields.extend(lines.iter().copied().filter_map(line_field)),
    }
    let mut ids = Vec::new();
    let mut secrets = Vec::new();
    let mut session_token = None;
    let mut region = None;
    for KeyField { name, value } in fields {
        let name = name.to_ascii_lowercase().replace(|it: char| !it.is_ascii_alphabetic(), "");
        match name.trim_start_matches("export").trim_start_matches("aws") {
            "accesskey" | "accesskeyid" | "miniorootuser" => ids.push(value),
            "secretkey" | "secretaccesskey" | "miniorootpassword" => secrets.push(value),
            _ if value.is_empty() || value == "null" => {}
            "sessiontoken" => session_token = Some(value),
            "region" | "defaultregion" => region = Some(value),
            _ => {}
        }
    }
    let (id, secret) = match (&ids[..], &secrets[..], &lines[..]) {
        ([id], [secret], _) => (id.as_str(), secret.as_str()),
        _ if session_token.is_some() || region.is_some() => return None,
        ([], [], [line]) => line.split_once([':', ' ', '\t'])?,
        ([], [], [id, secret]) => (*id, *secret),
        _ => return None,
    };
    let access_key_id = id.trim().to_owned();
    let secret_access_key = secret.trim().to_owned();
    if access_key_id.is_empty()
        || access_key_id.contains([':', ' '])
        || secret_access_key.is_empty()
    {
        return None;
    }
    Some(RemoteKey {
        credentials: Credentials { access_key_id, secret_access_key, session_token },
        region,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(key: RemoteKey) -> String {
        let Credentials { access_key_id, secret_access_key, session_token } = key.credentials;
        let all =
            [access_key_id, secret_access_key].into_iter().chain(session_token).chain(key.region);
        Vec::from_iter(all).join(" ")
    }

    #[test]
    fn a_key_is_read_as_people_save_it() {
        for text in [
            "ID:s/e+c=\n",
            "# west\r\nID s/e+c=\r\n",
            "ID\ns/e+c=",
            "[west]\naws_access_key_id = ID\naws_secret_access_key = s/e+c=\n",
            "export AWS_ACCESS_KEY_ID='ID'\nexport AWS_SECRET_ACCESS_KEY=\"s/e+c=\"",
            r#"{"tenant":"1","access_key_id":"ID","secret_access_key":"s/e+c=","bearer_token":"t"}"#,
            "Tenant:  1\nAccess key:  ID\nSecret access key:  s/e+c=\n\nKeep them now: they cannot be shown again.",
        ] {
            assert_eq!(parse_key(text).map(words).as_deref(), Some("ID s/e+c="), "{text}");
        }
        for text in [
            "",
            "ID",
            "aws_access_key_id = ID",
            "accessKey=A\nsecretKey=a\naccessKey=B\nsecretKey=b",
        ] {
            assert_eq!(parse_key(text).map(words).as_deref(), None, "{text}");
        }
    }

    #[test]
    fn a_key_file_keeps_its_session_token() {
        for text in [
            "[a]\naws_access_key_id = ID\naws_secret_access_key = s\naws_session_token = t==",
            r#"{"Version": 1, "AccessKeyId": "ID", "SecretAccessKey": "s", "SessionToken": "t=="}"#,
        ] {
            assert_eq!(parse_key(text).map(words).as_deref(), Some("ID s t=="), "{text}");
        }
    }

    #[test]
    fn a_secret_keeps_its_punctuation() {
        for text in [
            "ID:a,b&{1}'",
            "MINIO_ROOT_USER=ID\nMINIO_ROOT_PASSWORD=\"a,b&{1}'\"\n",
            "[default]\naws_access_key_id = ID\naws_secret_access_key = a,b&{1}'\n",
            r#"{"accessKey":"ID","secretKey":"a,b\u0026{1}'"}"#,
            r#"{"Credentials": {"AccessKeyId": "ID", "SecretAccessKey": "a,b&{1}'"}}"#,
            "\"accessKey\": \"ID\",\n\"secretKey\": \"a,b&{1}'\",",
        ] {
            assert_eq!(parse_key(text).map(words).as_deref(), Some("ID a,b&{1}'"), "{text}");
        }
    }
}
