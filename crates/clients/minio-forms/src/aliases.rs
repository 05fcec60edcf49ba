//! The names under which mc knows servers: in its `config.json`, and in `MC_HOST_NAME`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// A server and its key.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ServerAlias {
    /// `http://HOST:PORT`, or `https://`.
    pub url: String,
    /// The key's id.
    pub access_key: String,
    /// The key's secret.
    pub secret_key: String,
    /// The token of a temporary key.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub session_token: String,
    /// Fields that only mc reads.
    #[serde(flatten)]
    pub others: BTreeMap<String, serde_json::Value>,
}

/// The content of `config.json`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AliasFile {
    /// The version of mc's format.
    pub version: String,
    /// By name.
    pub aliases: BTreeMap<String, ServerAlias>,
}

/// The folder of `config.json`, from the variables of the environment.
pub fn config_dir(variable: impl Fn(&str) -> Option<String>) -> PathBuf {
    let at_home = || PathBuf::from(variable("HOME").unwrap_or_default()).join(".mc");
    variable("MC_CONFIG_DIR").map_or_else(at_home, PathBuf::from)
}

impl ServerAlias {
    /// Reads `https://ID:SECRET[:TOKEN]@HOST`, the value of `MC_HOST_NAME`.
    pub fn of_variable(text: &str) -> Option<Self> {
        let (scheme, rest) = text.trim().split_once("://")?;
        let (key, host) = rest.rsplit_once('@').unwrap_or(("", rest));
        let mut parts = key.splitn(3, ':').map(str::to_owned);
        let [access_key, secret_key, session_token] =
            [(); 3].map(|()| parts.next().unwrap_or_default());
        Some(Self {
            url: format!("{scheme}://{host}"),
            access_key,
            secret_key,
            session_token,
            ..Self::default()
        })
    }
}
