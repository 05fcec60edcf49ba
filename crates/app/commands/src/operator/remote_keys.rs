//! Finds the key for another S3 server: in a key file, in AWS's variables, or in one of AWS's profiles.
//!
//! Not here: roles, single sign-on and instance metadata. The AWS CLI exports their temporary keys to a key file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use s3_client::Credentials;

use super::document::read_as;

/// Settings with which AWS's tools obtain another key than the profile's own.
const INDIRECT_SETTINGS: [&str; 3] = ["role_arn", "sso_session", "sso_start_url"];

/// A key, and the region that was configured with it.
pub(crate) struct RemoteKey {
    pub(crate) credentials: Credentials,
    pub(crate) region: Option<String>,
}

/// Reads a variable of the environment that is not empty.
pub(crate) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

impl From<Credentials> for RemoteKey {
    fn from(credentials: Credentials) -> Self {
        Self { credentials, region: None }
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

    /// The key that the AWS CLI would use with this `--profile`. `None` if nothing is configured.
    pub(crate) fn of_aws(
        profile: Option<&str>,
        variable: Variables<'_>,
    ) -> anyhow::Result<Option<Self>> {
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        if profile.is_none()
            && let Some(access_key_id) = variable("AWS_ACCESS_KEY_ID")
        {
            let secret_access_key = variable("AWS_SECRET_ACCESS_KEY")
                .context("AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not")?;
            let session_token = variable("AWS_SESSION_TOKEN");
            let credentials = Credentials { access_key_id, secret_access_key, session_token };
            return Ok(Some(Self { credentials, region }));
        }
        let chosen = profile.map(str::to_owned).or_else(|| variable("AWS_PROFILE"));
        let name = chosen.as_deref().unwrap_or("default");
        let config = aws_file("AWS_CONFIG_FILE", "config", variable)?;
        let credentials = aws_file("AWS_SHARED_CREDENTIALS_FILE", "credentials", variable)?;
        let Some(mut key) = parse_profile(name, &config, &credentials)? else {
            ensure!(
                chosen.is_none(),
                "AWS's config and credentials files have no key for the profile {name}"
            );
            return Ok(None);
        };
        // One variable cannot be meant for the profiles of both sides.
        key.region = if profile.is_some() { key.region.or(region) } else { region.or(key.region) };
        Ok(Some(key))
    }
}

/// A missing file is empty.
fn aws_file(setting: &str, name: &str, variable: Variables<'_>) -> anyhow::Result<String> {
    let usual = || Some(Path::new(&variable("HOME")?).join(".aws").join(name));
    let Some(path) = variable(setting).map(PathBuf::from).or_else(usual) else {
        return Ok(String::new());
    };
    match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
        read => read.with_context(|| format!("cannot read {}", path.display())),
    }
}

fn parse_profile(name: &str, config: &str, credentials: &str) -> anyhow::Result<Option<RemoteKey>> {
    let configured = section(config, |title| match title.strip_prefix("profile ") {
        Some(rest) => rest.trim().trim_matches(['"', '\'']) == name,
        None => title == "default" && name == "default",
    });
    let stored = section(credentials, |title| title == name);
    let setting = |name: &str| stored.get(name).or(configured.get(name));
    // The three parts of a key never come from different files.
    let key = [&stored, &configured].into_iter().find_map(|settings| {
        Some(Credentials {
            access_key_id: settings.get("aws_access_key_id")?.clone(),
            secret_access_key: settings.get("aws_secret_access_key")?.clone(),
            session_token: settings.get("aws_session_token").cloned(),
        })
    });
    let mut indirect =
        INDIRECT_SETTINGS.into_iter().chain(key.is_none().then_some("credential_process"));
    if let Some(indirect) = indirect.find(|it| setting(it).is_some()) {
        bail!(
            "the profile {name} uses {indirect}, which Undercroft does not support: save the output of \
             `aws configure export-credentials --profile {name}`, and give that as the key file"
        );
    }
    Ok(key.map(|credentials| RemoteKey { credentials, region: setting("region").cloned() }))
}

/// The settings of one section, without those that are nested under another by indentation.
fn section(text: &str, is_wanted: impl Fn(&str) -> bool) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    let mut is_inside = false;
    let mut outer_indent = usize::MAX;
    for line in text.trim_start_matches('\u{feff}').lines() {
        let content = line.trim_start();
        let indent = line.len() - content.len();
        if content.starts_with(['#', ';']) {
            continue;
        }
        if let Some(rest) = content.strip_prefix('[') {
            is_inside = rest.split_once(']').is_some_and(|(title, _)| is_wanted(title.trim()));
            outer_indent = usize::MAX;
        } else if let Some((name, value)) = content.split_once('=')
            && is_inside
            && indent <= outer_indent
        {
            outer_indent = indent;
            settings.insert(name.trim().to_ascii_lowercase(), value.trim().to_owned());
        }
    }
    settings.retain(|_, value| !value.is_empty());
    settings
}

/// Finds the parts of a key under their usual names, in JSON, INI, shell or plain text.
fn parse_key(text: &str) -> Option<RemoteKey> {
    let lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with(['#', ';']));
    let lines = Vec::from_iter(lines);
    let fields = lines
        .iter()
        .flat_map(|line| line.split(['{', ',', '}']))
        .filter_map(|it| it.split_once([':', '=']));
    let mut ids = Vec::new();
    let mut secrets = Vec::new();
    let mut session_token = None;
    let mut region = None;
    for (name, value) in fields {
        let name = name.to_ascii_lowercase().replace(|it: char| !it.is_ascii_alphabetic(), "");
        let value = value.trim().trim_matches(['"', '\'']).to_owned();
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
    fn a_profile_joins_both_files() {
        let config = "[default]\nregion = a\naws_session_token = stale\n\
                      [profile west] ; old\nregion = b\ns3 =\n  region = nested\n\
                      [profile admin]\nrole_arn = arn";
        let credentials = "[default]\naws_access_key_id = D\naws_secret_access_key = d\n\
                           [west]\r\nAWS_ACCESS_KEY_ID=W\r\naws_secret_access_key=w#=\r\naws_session_token=t";
        let read = |name| parse_profile(name, config, credentials).map(|it| it.map(words));
        assert_eq!(read("default").unwrap().as_deref(), Some("D d a"));
        assert_eq!(read("west").unwrap().as_deref(), Some("W w#= t b"));
        assert_eq!(read("east").unwrap(), None);
        assert!(read("admin").unwrap_err().to_string().contains("export-credentials"));
    }

    #[test]
    fn a_mistyped_profile_does_not_fall_back_to_the_variables() {
        let all = BTreeMap::from([
            ("AWS_ACCESS_KEY_ID", "ID"),
            ("AWS_SECRET_ACCESS_KEY", "s"),
            ("AWS_REGION", "r"),
        ]);
        let variable = |name: &str| all.get(name).map(|it| (*it).to_owned());
        assert_eq!(
            RemoteKey::of_aws(None, &variable).unwrap().map(words).as_deref(),
            Some("ID s r")
        );
        assert!(RemoteKey::of_aws(Some("wset"), &variable).is_err());
    }
}
