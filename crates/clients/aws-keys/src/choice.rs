//! Chooses the source of the key, in the order of the AWS CLI. It contacts no server.

use std::fmt;

use aws_config::profile::Profile;
use s3_client::Credentials;

use crate::profiles::{ProfileFiles, SplitProfile};
use crate::{KeySearchError, Variables};

const CONTAINER_VARIABLES: [&str; 2] =
    ["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"];
/// The settings of a web identity, and the variables that override them.
const WEB_IDENTITY: [[&str; 2]; 3] = [
    ["web_identity_token_file", "AWS_WEB_IDENTITY_TOKEN_FILE"],
    ["role_arn", "AWS_ROLE_ARN"],
    ["role_session_name", "AWS_ROLE_SESSION_NAME"],
];

/// A source of keys.
#[derive(Debug)]
pub(crate) enum KeyOrigin {
    Fixed(Credentials),
    /// The role, the single sign-on or the program of this profile.
    Profile(String),
    /// The settings complete the profile, whose endpoint of STS holds too.
    WebIdentity {
        profile: String,
        settings: String,
    },
    Container,
    Instance,
}

pub(crate) struct KeyChoice {
    pub(crate) origin: KeyOrigin,
    pub(crate) region: Option<String>,
}

impl fmt::Display for KeyOrigin {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fixed(key) => write!(out, "the key {}", key.access_key_id),
            Self::Profile(name) => write!(out, "the profile {name}"),
            Self::WebIdentity { .. } => out.write_str("the role of the web identity"),
            Self::Container => out.write_str("the container's role"),
            Self::Instance => out.write_str("the EC2 instance's role"),
        }
    }
}

/// `flag` is the profile of a command's flag, which overrides the variables.
pub(crate) async fn choose(
    flag: Option<&str>,
    files: &ProfileFiles,
    variable: Variables<'_>,
) -> Result<Option<KeyChoice>, KeySearchError> {
    let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
    if flag.is_none()
        && let Some(access_key_id) = variable("AWS_ACCESS_KEY_ID")
    {
        let secret_access_key =
            variable("AWS_SECRET_ACCESS_KEY").ok_or(KeySearchError::NoSecret)?;
        let session_token =
            variable("AWS_SESSION_TOKEN").or_else(|| variable("AWS_SECURITY_TOKEN"));
        let key = Credentials { access_key_id, secret_access_key, session_token };
        return Ok(Some(KeyChoice { origin: KeyOrigin::Fixed(key), region }));
    }
    let chosen = flag.map(str::to_owned);
    let chosen = chosen.or_else(|| variable("AWS_PROFILE"));
    let chosen = chosen.or_else(|| variable("AWS_DEFAULT_PROFILE"));
    let name = chosen.as_deref().unwrap_or("default");
    let profile = files.profile(name).await?;
    let is_defined = profile.in_config.is_some() || profile.in_credentials.is_some();
    if chosen.is_some() && !is_defined {
        return Err(KeySearchError::NoProfile(name.to_owned()));
    }
    let overriding = |name: &str| variable(name).filter(|_| flag.is_none());
    let origin = match web_identity(&profile, name, &overriding)? {
        Some(origin) => Some(origin),
        None => origin_in(&profile, name)?.or_else(|| role_of_machine(variable)),
    };
    // One variable cannot be meant for the profiles of both sides of a mirror.
    let of_profile = profile.setting("region").map(str::to_owned);
    let region = if flag.is_some() { of_profile.or(region) } else { region.or(of_profile) };
    match origin {
        None if chosen.is_some() => Err(KeySearchError::NoProfile(name.to_owned())),
        origin => Ok(origin.map(|origin| KeyChoice { origin, region })),
    }
}

/// A profile's role goes first, unless it is one for a web identity.
fn web_identity(
    profile: &SplitProfile,
    name: &str,
    variable: Variables<'_>,
) -> Result<Option<KeyOrigin>, KeySearchError> {
    let [token, role, _] = WEB_IDENTITY;
    let value = |[setting, overriding]: [&str; 2]| {
        variable(overriding).or_else(|| profile.setting(setting).map(str::to_owned))
    };
    let has_own_role = profile.setting(role[0]).is_some() && profile.setting(token[0]).is_none();
    if has_own_role || value(token).is_none() {
        return Ok(None);
    }
    value(role).ok_or(KeySearchError::NoRole)?;
    let line = |names: [&str; 2]| Some(format!("{} = {}\n", names[0], value(names)?));
    let lines = String::from_iter(WEB_IDENTITY.into_iter().filter_map(line));
    let settings = format!("[{name}]\n{lines}");
    Ok(Some(KeyOrigin::WebIdentity { profile: name.to_owned(), settings }))
}

fn origin_in(profile: &SplitProfile, name: &str) -> Result<Option<KeyOrigin>, KeySearchError> {
    let has = |setting| profile.setting(setting).is_some();
    let indirect = KeyOrigin::Profile(name.to_owned());
    if has("role_arn") || has("sso_session") || has("sso_start_url") {
        return Ok(Some(indirect));
    }
    if let Some(key) = fixed_key(profile.in_credentials.as_ref())? {
        return Ok(Some(KeyOrigin::Fixed(key)));
    }
    if has("login_session") {
        return Err(KeySearchError::LoginSession(name.to_owned()));
    }
    if has("credential_process") {
        return Ok(Some(indirect));
    }
    Ok(fixed_key(profile.in_config.as_ref())?.map(KeyOrigin::Fixed))
}

fn fixed_key(profile: Option<&Profile>) -> Result<Option<Credentials>, KeySearchError> {
    let Some(profile) = profile else { return Ok(None) };
    let setting = |name| profile.get(name).filter(|value| !value.is_empty()).map(str::to_owned);
    let Some(access_key_id) = setting("aws_access_key_id") else { return Ok(None) };
    let half = || KeySearchError::HalfKey(profile.name().to_owned());
    let secret_access_key = setting("aws_secret_access_key").ok_or_else(half)?;
    let session_token = setting("aws_session_token").or_else(|| setting("aws_security_token"));
    Ok(Some(Credentials { access_key_id, secret_access_key, session_token }))
}

/// Unlike the CLI, this asks for an instance's role only on request. Most targets are not at AWS, and must not get the
/// instance's token because an operator has forgotten their key.
fn role_of_machine(variable: Variables<'_>) -> Option<KeyOrigin> {
    if CONTAINER_VARIABLES.iter().any(|name| variable(name).is_some()) {
        return Some(KeyOrigin::Container);
    }
    let is_wanted = variable("AWS_EC2_METADATA_DISABLED")?.eq_ignore_ascii_case("false");
    is_wanted.then_some(KeyOrigin::Instance)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "\u{feff}[default]\nregion = a\naws_session_token = stale\n\
                          [profile west] ; old\nregion = b\ns3 =\n  region = nested\n\
                          [profile admin]\nrole_arn = arn\nsource_profile = west\n\
                          [profile vault]\ncredential_process = get-key\n\
                          [profile web]\nlogin_session = arn\n\
                          [profile half]\naws_access_key_id = H\n\
                          [profile pod]\nweb_identity_token_file = own\nrole_arn = own\n\
                          [profile bare]\nregion = c";
    const CREDENTIALS: &str = "[default]\naws_access_key_id = D\naws_secret_access_key = d\n\
        [west]\r\nAWS_ACCESS_KEY_ID=W\r\naws_secret_access_key=w#=,{}\r\naws_session_token=t";
    const VARIABLE_KEY: [(&str, &str); 2] =
        [("AWS_ACCESS_KEY_ID", "V"), ("AWS_SECRET_ACCESS_KEY", "v")];

    /// The choice and its region, or the error, in words.
    async fn chosen(flag: Option<&str>, variables: &[(&str, &str)], has_files: bool) -> String {
        let text = |text: &str| Ok(if has_files { text.to_owned() } else { String::new() });
        let files = ProfileFiles { config: text(CONFIG), credentials: text(CREDENTIALS) };
        let variable =
            |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        match choose(flag, &files, &variable).await {
            Ok(Some(KeyChoice { origin: KeyOrigin::Fixed(key), region })) => {
                let parts = [key.access_key_id, key.secret_access_key];
                Vec::from_iter(parts.into_iter().chain(key.session_token).chain(region)).join(" ")
            }
            Ok(Some(KeyChoice { origin: KeyOrigin::WebIdentity { settings, .. }, .. })) => settings,
            Ok(Some(choice)) => choice.origin.to_string(),
            Ok(None) => "none".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[tokio::test]
    async fn a_profile_joins_both_files_but_never_within_a_key() {
        assert_eq!(chosen(None, &[], true).await, "D d a");
        assert_eq!(chosen(Some("west"), &[("AWS_REGION", "r")], true).await, "W w#=,{} t b");
        assert_eq!(chosen(Some("admin"), &[], true).await, "the profile admin");
        assert_eq!(chosen(Some("vault"), &[], true).await, "the profile vault");
        assert!(chosen(Some("web"), &[], true).await.contains("login_session"));
    }

    #[tokio::test]
    async fn no_variable_of_the_cli_leads_to_the_default_profile() {
        let token = ("AWS_WEB_IDENTITY_TOKEN_FILE", "token");
        for name in ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"] {
            assert_eq!(chosen(None, &[(name, "west")], true).await, "W w#=,{} t b");
            assert!(chosen(None, &[(name, "wset"), token], true).await.contains("no key"));
            assert!(chosen(None, &[(name, "bare")], true).await.contains("no key"));
        }
        assert!(chosen(None, &[token], true).await.contains("AWS_ROLE_ARN"));
        assert_eq!(chosen(None, &VARIABLE_KEY, true).await, "V v");
    }

    #[tokio::test]
    async fn variables_override_each_setting_of_a_web_identity() {
        let variables = [("AWS_PROFILE", "pod"), ("AWS_ROLE_ARN", "other")];
        let settings = |role| format!("[pod]\nweb_identity_token_file = own\nrole_arn = {role}\n");
        assert_eq!(chosen(None, &variables, true).await, settings("other"));
        assert_eq!(chosen(Some("pod"), &variables, true).await, settings("own"));
    }

    #[tokio::test]
    async fn half_a_key_leads_to_no_other_source() {
        let container = [(CONTAINER_VARIABLES[1], "http://127.0.0.1:1/")];
        assert!(chosen(Some("half"), &container, true).await.contains("aws_secret_access_key"));
    }

    #[tokio::test]
    async fn a_mistyped_profile_does_not_fall_back_to_the_variables() {
        assert!(chosen(Some("wset"), &VARIABLE_KEY, true).await.contains("no key"));
    }

    #[tokio::test]
    async fn the_role_of_an_instance_is_asked_for_only_on_request() {
        let switch = |value| [("AWS_EC2_METADATA_DISABLED", value)];
        assert_eq!(chosen(None, &[], false).await, "none");
        assert_eq!(chosen(None, &switch("true"), false).await, "none");
        assert_eq!(chosen(None, &switch("false"), false).await, "the EC2 instance's role");
        let container = [(CONTAINER_VARIABLES[1], "http://127.0.0.1:1/")];
        assert_eq!(chosen(None, &container, false).await, "the container's role");
    }
}
