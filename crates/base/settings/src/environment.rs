//! The layer of environment variables.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use crate::catalog::{FILE_FLAG, SettingsCatalog};
use crate::file::read_small;
use crate::nearest::{is_near, nearest};
use crate::refusal;
use crate::resolved::ValueOrigin;
use crate::value::{GivenValue, Layer, split_list};

/// A copy of the environment. It may hold secrets, so it has no `Debug`.
#[derive(Clone, Default)]
pub struct EnvironmentVariables {
    /// The value of each variable, and the name under which the user gave it.
    variables: BTreeMap<String, (OsString, String)>,
}

impl<N: Into<OsString>, V: Into<OsString>> FromIterator<(N, V)> for EnvironmentVariables {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(pairs: I) -> Self {
        let variables = pairs.into_iter().filter_map(|(name, value)| {
            let (name, value) = (name.into().into_string().ok()?, value.into());
            // A file of variables with Windows line ends leaves this byte.
            let bytes = value.as_bytes().strip_suffix(b"\r").unwrap_or(value.as_bytes());
            Some((name.clone(), (OsStr::from_bytes(bytes).to_owned(), name)))
        });
        Self { variables: variables.collect() }
    }
}

impl EnvironmentVariables {
    /// The value of `name`, unless it is unset or empty.
    pub fn get(&self, name: &str) -> Option<&OsStr> {
        self.raw(name).filter(|value| !value.is_empty())
    }

    /// The names of all variables, sorted.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.variables.keys().map(String::as_str)
    }

    /// Gives `name` the `value` of the variable `alias`, unless `name` has a value. Messages then name `alias`.
    pub fn set_from_alias(&mut self, name: &str, alias: &str, value: OsString) {
        if self.get(name).is_none() {
            self.variables.insert(name.to_owned(), (value, alias.to_owned()));
        }
    }

    pub(crate) fn raw(&self, name: &str) -> Option<&OsStr> {
        self.variables.get(name).map(|(value, _)| value.as_os_str())
    }

    /// The settings in the environment. The variable `NAME_FILE` names a file with the secret `NAME`; only the files of `wanted`
    /// settings are read.
    pub(crate) fn layer(
        &self,
        catalog: &SettingsCatalog,
        wanted: impl Fn(&str) -> bool,
    ) -> Result<Layer, clap::Error> {
        let mut layer = Layer::new();
        for setting in &catalog.settings {
            let of_file = format!("{}_FILE", setting.variable);
            let file = self.get(&of_file).filter(|_| setting.is_secret() && wanted(&setting.name));
            let (value, variable) = match (self.variables.get(&setting.variable), file) {
                (None, None) => continue,
                (Some(given), None) => given.clone(),
                (None, Some(path)) => (read_secret(&of_file, path.as_ref())?, of_file),
                (Some((_, variable)), Some(_)) => {
                    return Err(refusal(format!("set {variable} or {of_file}, not both")));
                }
            };
            let items = if setting.is_list() { split_list(&value) } else { vec![value] };
            let origin = ValueOrigin::Variable(variable);
            layer.insert(setting.name.clone(), GivenValue { items, origin });
        }
        Ok(layer)
    }

    /// A warning for each variable that is nearly a setting. Other unknown variables have other purposes.
    pub(crate) fn near_misses(&self, catalog: &SettingsCatalog) -> Vec<String> {
        let is_known = |variable: &str| {
            variable.strip_prefix(&catalog.prefix) == Some("SETTINGS")
                || catalog.settings.iter().any(|setting| {
                    let rest = variable.strip_prefix(&setting.variable);
                    rest == Some("") || (rest == Some("_FILE") && setting.is_secret())
                })
        };
        let ours = self.names().filter(|name| name.to_uppercase().starts_with(&catalog.prefix));
        let unknown = ours.filter(|name| !is_known(name) && !is_service_link(name));
        let warning = |variable: &str| {
            let wrong = catalog.normalize(variable);
            let names = catalog.visible().map(|setting| setting.name.as_str()).chain([FILE_FLAG]);
            let name = nearest(&wrong, names).filter(|name| is_near(&wrong, name))?;
            let right = format!("{}{}", catalog.prefix, name.to_uppercase().replace('-', "_"));
            Some(format!(
                "the variable {variable} is no setting and has no effect; the nearest is {right}"
            ))
        };
        unknown.filter_map(warning).collect()
    }
}

/// Whether `variable` has a form that Kubernetes gives each container for each service.
pub fn is_service_link(variable: &str) -> bool {
    variable.ends_with("_SERVICE_HOST") || variable.split('_').any(|word| word == "PORT")
}

/// Reads the secret in the file at `path`, which `variable` names, without the white space around it.
///
/// # Errors
/// When the file cannot be read.
pub fn read_secret(variable: &str, path: &Path) -> Result<OsString, clap::Error> {
    let bytes = read_small(path).map_err(|error| {
        // The path stays out: a user may have put the secret itself into the variable.
        refusal(format!("variable {variable}: cannot read the file that it names: {error}"))
    })?;
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    Ok(OsStr::from_bytes(bytes.trim_ascii()).to_owned())
}
