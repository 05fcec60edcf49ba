//! MinIO's variables as aliases of our settings. Only `server` reads them: a stray `MINIO_ROOT_USER` must not open another store.

use std::ffi::OsString;
use std::path::Path;

use minio_forms::anonymous::AnonymousAccess;
use settings::{EnvironmentVariables, is_service_link, read_secret, refusal};

use crate::dialect;

const KEYS: [&str; 2] = ["UNDERCROFT_ACCESS_KEY_ID", "UNDERCROFT_SECRET_ACCESS_KEY"];
/// The current names, then the older ones.
const MINIO_KEYS: [[&str; 2]; 2] =
    [["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"], ["MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"]];
/// The first alias that is set wins.
const ALIASES: [(&str, &str); 6] = [
    ("MINIO_SITE_REGION", "UNDERCROFT_REGION"),
    ("MINIO_REGION", "UNDERCROFT_REGION"),
    ("MINIO_REGION_NAME", "UNDERCROFT_REGION"),
    ("MINIO_DOMAIN", "UNDERCROFT_DOMAIN"),
    ("MINIO_BROWSER_REDIRECT_URL", "UNDERCROFT_CONSOLE_URL"),
    ("MINIO_SERVER_URL", "UNDERCROFT_S3_URL"),
];
const BUCKETS: &str = "MINIO_DEFAULT_BUCKETS";
const BROWSER: &str = "MINIO_BROWSER";
pub(crate) const CONSOLE_LISTEN: &str = "UNDERCROFT_CONSOLE_LISTEN";
pub(crate) const ADDRESS: &str = "MINIO_ADDRESS";
pub(crate) const CONSOLE_ADDRESS: &str = "MINIO_CONSOLE_ADDRESS";
pub(crate) const VOLUMES: &str = "MINIO_VOLUMES";

/// The directory of a relative `_FILE`: the one in which Docker mounts secrets.
const SECRETS_DIR: &str = "/run/secrets";

/// A warning for commands other than `server`, if MinIO's keys are the only keys in the environment.
pub fn unused_keys(environment: &EnvironmentVariables) -> Option<String> {
    let name = MINIO_KEYS.as_flattened().iter().find(|name| is_set(environment, name))?;
    let [id, secret] = KEYS;
    (!is_set(environment, id)).then(|| {
        format!("only `undercroft server` reads {name}; the other commands take {id} and {secret}")
    })
}

/// Sets our variables from MinIO's; ours win. Returns warnings about what has no effect.
pub(crate) fn apply(
    environment: &mut EnvironmentVariables,
    is_minio: bool,
) -> Result<Vec<String>, clap::Error> {
    apply_keys(environment)?;
    for (alias, name) in ALIASES {
        if let Some(value) = environment.get(alias).map(OsString::from) {
            environment.set_from_alias(name, alias, value);
        }
    }
    let browser = environment.get(BROWSER).map(|value| value.to_string_lossy().to_lowercase());
    if browser.is_some_and(|value| {
        ["off", "false", "0", "disabled"].contains(&value.trim_matches(['"', '\'']))
    }) {
        environment.set_from_alias(CONSOLE_LISTEN, BROWSER, "off".into());
    }
    let mut warnings = apply_buckets(environment, is_minio);
    let is_read = |name: &str| {
        let key = name.strip_suffix("_FILE").unwrap_or(name);
        MINIO_KEYS.as_flattened().contains(&key)
            || ALIASES.iter().any(|(alias, _)| *alias == name)
            || (is_minio && dialect::reads(name))
            || [BUCKETS, BROWSER, ADDRESS, CONSOLE_ADDRESS, VOLUMES].contains(&name)
    };
    let theirs = environment.names().filter(|name| name.starts_with("MINIO_"));
    let ignored: Vec<_> = theirs.filter(|name| !is_read(name) && !is_service_link(name)).collect();
    if !ignored.is_empty() {
        warnings.push(format!("these variables of MinIO have no effect: {}", ignored.join(", ")));
    }
    if ignored.iter().any(|name| dialect::reads(name)) {
        warnings.push("`--dialect minio` reads MinIO's variables for CORS and webhooks".to_owned());
    }
    Ok(warnings)
}

fn is_set(environment: &EnvironmentVariables, name: &str) -> bool {
    environment.get(name).or(environment.get(&format!("{name}_FILE"))).is_some()
}

/// Takes both keys from one pair of names, never one from each.
fn apply_keys(environment: &mut EnvironmentVariables) -> Result<(), clap::Error> {
    let has_any = |pair: &[&str; 2]| pair.iter().any(|name| is_set(environment, name));
    let Some(pair) = MINIO_KEYS.into_iter().find(has_any).filter(|_| !has_any(&KEYS)) else {
        return Ok(());
    };
    for (name, alias) in KEYS.into_iter().zip(pair) {
        let of_file = format!("{alias}_FILE");
        let file = environment.get(&of_file).map(|file| Path::new(SECRETS_DIR).join(file));
        match (environment.get(alias).map(OsString::from), file) {
            // As in MinIO, a file that exists wins.
            (Some(value), file) if !file.as_deref().is_some_and(Path::exists) => {
                environment.set_from_alias(name, alias, value);
            }
            (_, Some(file)) => {
                environment.set_from_alias(name, &of_file, read_secret(&of_file, &file)?)
            }
            (_, None) => {
                return Err(refusal(format!("set both {}, or neither", pair.join(" and "))));
            }
        }
    }
    Ok(())
}

/// Reads `NAME[:POLICY]`, separated by commas, semicolons or spaces.
pub(crate) fn default_buckets(environment: &EnvironmentVariables) -> Vec<(String, String)> {
    let Some(list) = environment.get(BUCKETS).map(|list| list.to_string_lossy()) else {
        return Vec::new();
    };
    let entries =
        list.split([',', ';', ' ']).map(|entry| entry.split_once(':').unwrap_or((entry, "none")));
    entries.map(|(name, policy)| (name.to_owned(), policy.to_owned())).collect()
}

fn apply_buckets(environment: &mut EnvironmentVariables, is_minio: bool) -> Vec<String> {
    let entries = default_buckets(environment);
    if !entries.is_empty() {
        let names = Vec::from_iter(entries.iter().map(|(name, _)| name.as_str()));
        environment.set_from_alias("UNDERCROFT_BUCKETS", BUCKETS, names.join(",").into());
    }
    let warning = |(name, policy): (String, String)| {
        let is_known = AnonymousAccess::parse(&policy).is_some();
        let cure = if is_known { " without `--dialect minio`" } else { "" };
        let is_met = ["none", "private"].contains(&policy.as_str()) || (is_minio && is_known);
        (!is_met).then(|| format!("{BUCKETS}: the bucket {name} stays private; the policy `{policy}` has no effect{cure}"))
    };
    entries.into_iter().filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "tests prepare files")]

    use super::*;

    /// The values of the keys, the region and the buckets; and the warnings.
    fn applied(variables: &str) -> Result<(String, Vec<String>), String> {
        let mut environment =
            variables.split(' ').filter_map(|pair| pair.split_once('=')).collect();
        let warnings = apply(&mut environment, false).map_err(|error| error.to_string())?;
        let names = KEYS.into_iter().chain(["UNDERCROFT_REGION", "UNDERCROFT_BUCKETS"]);
        let values = names.filter_map(|name| environment.get(name)?.to_str());
        Ok((values.collect::<Vec<_>>().join(" "), warnings))
    }

    #[test]
    fn keys_come_from_one_pair_of_names() {
        let values = |variables: &str| applied(variables).map(|(values, _)| values);
        let old = "MINIO_ACCESS_KEY=old MINIO_SECRET_KEY=older";
        assert_eq!(values(old).as_deref(), Ok("old older"));
        assert_eq!(values(&format!("{old} UNDERCROFT_ACCESS_KEY_ID=own")).as_deref(), Ok("own"));
        let half = format!("{old} MINIO_ROOT_USER=new");
        assert!(values(&half).expect_err("half a pair").contains("MINIO_ROOT_PASSWORD"));
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("password");
        let with_file = format!("{half} MINIO_ROOT_PASSWORD_FILE={}", file.display());
        assert!(values(&with_file).expect_err("no file").contains("cannot read"));
        std::fs::write(&file, "newer\n").expect("written");
        assert_eq!(values(&with_file).as_deref(), Ok("new newer"));
    }

    #[test]
    fn variables_without_an_effect_are_named() {
        let variables = "MINIO_REGION_NAME=eu MINIO_DEFAULT_BUCKETS=one;two:public MINIO_UPDATE=off MINIO_PORT=tcp";
        let (values, warnings) = applied(variables).expect("usable");
        assert_eq!((values.as_str(), warnings.len()), ("eu one,two", 2));
        assert!(
            warnings[0].contains("two stays private") && warnings[1].ends_with(": MINIO_UPDATE")
        );
    }
}
