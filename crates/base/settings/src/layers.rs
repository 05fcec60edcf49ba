//! Merges the layers. A first parse finds the subcommand and its flags; the values of the lower layers then become further flags, so
//! that a second parse applies the command's own rules to all of them.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::builder::Resettable;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};

use crate::catalog::{FILE_FLAG, SettingSpec, SettingsCatalog, is_setting};
use crate::environment::EnvironmentVariables;
use crate::resolved::{ResolvedSettings, SettingValue, ValueOrigin};
use crate::value::{GivenValue, Layer, is_on};
use crate::{file, refusal};

/// The program's exceptions to "each setting comes from the highest layer that has it".
#[derive(Clone, Copy, Debug)]
pub struct LayerRules<'a> {
    /// The directory of the system's configuration: `/etc`.
    pub system_dir: &'a Path,
    /// Subcommands that read a file only if the user names one.
    pub named_file_only: &'a [&'a str],
    /// Alternative ways to name the store, as settings or flags. Only the highest layer that has one of them counts.
    pub store_names: &'a [&'a str],
    /// A detail whose flag, if it stands alone, names a store too: the metadata directory.
    pub store_anchor: &'a str,
    /// Settings that belong to the store that the environment names. They do not apply to another store.
    pub store_variables: &'a [&'a str],
    /// The same for the file.
    pub store_keys: &'a [&'a str],
}

impl SettingsCatalog {
    /// Parses `args`, which begin with the program's name, on top of `environment` and the settings file.
    ///
    /// # Errors
    /// A usage error that names the setting and its place; or the help or the version, as clap returns them.
    pub fn resolve(
        &self,
        mut args: Vec<OsString>,
        environment: &EnvironmentVariables,
        rules: &LayerRules<'_>,
    ) -> Result<ResolvedSettings, clap::Error> {
        let first = self.parse_flags(&args)?;
        let (command, matches) = subcommand(&self.command, &first);
        let arguments = command.get_arguments();
        let settings: Vec<_> =
            arguments.filter_map(|arg| SettingSpec::of(arg, &self.prefix)).collect();
        if settings.is_empty() {
            let (values, warnings, configured) = Default::default();
            return Ok(ResolvedSettings {
                matches: first,
                file: None,
                values,
                warnings,
                configured,
            });
        }
        let flags = flag_layer(command, matches, &self.prefix, rules.store_names);
        let mut warnings = environment.near_misses(self);
        let mut variables =
            environment.layer(self, |name| settings.iter().any(|s| s.name == name))?;
        let path = self.file_path(command, matches, environment, rules);
        let mut keys = Layer::new();
        if let Some(path) = &path {
            keys = file::layer(self, path, environment.get("HOME").map(Path::new))?;
            warnings.extend(file::exposed_secret(self, path, &keys));
        }
        let configured: BTreeSet<_> = variables.keys().chain(keys.keys()).cloned().collect();
        let store = StoreChoice {
            command,
            settings: &settings,
            names: rules.store_names,
            anchor: rules.store_anchor,
        };
        warnings.extend(store.prune(&[&flags], &mut variables, rules.store_variables));
        warnings.extend(store.prune(&[&flags, &variables], &mut keys, rules.store_keys));
        let (mut values, mut added) = (Vec::new(), Vec::new());
        for setting in &settings {
            let given =
                [&flags, &variables, &keys].iter().find_map(|layer| layer.get(&setting.name));
            if let Some(given) = given.filter(|_| !flags.contains_key(&setting.name)) {
                added.extend(given.flags(setting)?);
            }
            values.push(displayed(setting, given));
        }
        let end = args.iter().position(|arg| arg == "--").unwrap_or(args.len());
        args.splice(end..end, added);
        let strict = map_settings(self.command.clone(), &self.prefix, |arg| arg.env(None));
        let matches = strict
            .try_get_matches_from(args)
            .map_err(|error| with_origins(error, &settings, &values))?;
        Ok(ResolvedSettings { matches, file: path, values, warnings, configured })
    }

    /// Parses the flags alone: a lower layer may still supply what they require.
    fn parse_flags(&self, args: &[OsString]) -> Result<ArgMatches, clap::Error> {
        let lenient = map_settings(self.command.clone(), &self.prefix, Self::optional);
        lenient.try_get_matches_from(args).map_err(|error| match error.use_stderr() {
            true => error,
            // The help names the variables.
            false => self.command.clone().try_get_matches_from(args).err().unwrap_or(error),
        })
    }

    /// `arg` without its variable, neither required nor requiring another.
    pub fn optional(arg: Arg) -> Arg {
        let arg = arg.env(None).required(false);
        arg.required_unless_present(Resettable::Reset).requires(Resettable::Reset)
    }

    fn file_path(
        &self,
        command: &Command,
        matches: &ArgMatches,
        environment: &EnvironmentVariables,
        rules: &LayerRules<'_>,
    ) -> Option<PathBuf> {
        let flag = matches.get_one::<OsString>(FILE_FLAG).map(OsString::as_os_str);
        match flag.or_else(|| environment.raw(&format!("{}SETTINGS", self.prefix))) {
            Some(named) => (!named.is_empty()).then(|| named.into()),
            None if rules.named_file_only.contains(&command.get_name()) => None,
            None => file::default_path(self.command.get_name(), environment, rules.system_dir),
        }
    }
}

/// Keeps the settings of one store from applying to another.
struct StoreChoice<'a> {
    command: &'a Command,
    settings: &'a [SettingSpec],
    names: &'a [&'a str],
    anchor: &'a str,
}

impl StoreChoice<'_> {
    /// If a `higher` layer names the store, removes the names in `lower`, and those of its `details` that belong to another store.
    /// Two layers mean the same store if they share a path. Returns a warning for each removed setting of another store.
    fn prune(&self, higher: &[&Layer], lower: &mut Layer, details: &[&str]) -> Vec<String> {
        let named = |layer: &Layer| {
            let mut names = self.names.iter();
            names.find_map(|name| Some((*name, layer.get(*name)?.clone())))
        };
        let own = named(lower);
        let by_anchor = || self.foreign_anchor(higher.first()?, lower, &own.as_ref()?.1);
        let Some((name, chosen)) = higher.iter().find_map(|layer| named(layer)).or_else(by_anchor)
        else {
            return Vec::new();
        };
        let absolute = |path: &OsString| std::path::absolute(path).ok();
        let is_chosen = |path| chosen.items.iter().any(|own| absolute(own) == absolute(path));
        let is_other = own.as_ref().is_some_and(|(_, own)| !own.items.iter().any(is_chosen));
        lower.retain(|key, _| !self.names.contains(&key.as_str()));
        let warning = |name: &str, origin: &ValueOrigin| {
            let chosen = &chosen.origin;
            format!("`{name}` ({origin}) does not apply, because the {chosen} names another store")
        };
        let dropped = own.as_ref().filter(|_| is_other);
        let mut warnings = Vec::from_iter(dropped.map(|(name, own)| warning(name, &own.origin)));
        for setting in self.settings.iter().filter(|s| details.contains(&s.name.as_str())) {
            if (is_other || self.conflicts(name, &setting.arg))
                && let Some(GivenValue { origin, .. }) = lower.remove(&setting.name)
                && higher.iter().all(|layer| !layer.contains_key(&setting.name))
            {
                warnings.push(warning(&setting.name, &origin));
            }
        }
        warnings
    }

    /// The anchor among `flags`, unless it is that of `lower` or lies in one of the paths that name its store.
    fn foreign_anchor(
        &self,
        flags: &Layer,
        lower: &Layer,
        store: &GivenValue,
    ) -> Option<(&str, GivenValue)> {
        let anchor = flags.get(self.anchor)?;
        let path = std::path::absolute(anchor.items.first()?).ok()?;
        let known =
            store.items.iter().chain(lower.get(self.anchor).into_iter().flat_map(|own| &own.items));
        let mut known = known.filter_map(|known| std::path::absolute(known).ok());
        (!known.any(|known| path.starts_with(known))).then(|| (self.anchor, anchor.clone()))
    }

    fn conflicts(&self, long: &str, arg: &Arg) -> bool {
        let excludes = |a, b| self.command.get_arg_conflicts_with(a).contains(&b);
        let chosen = self.command.get_arguments().find(|arg| arg.get_long() == Some(long));
        chosen.is_some_and(|chosen| excludes(chosen, arg) || excludes(arg, chosen))
    }
}

fn map_settings(command: Command, prefix: &str, change: fn(Arg) -> Arg) -> Command {
    command
        .mut_args(|arg| if is_setting(&arg, prefix) { change(arg) } else { arg })
        .mut_subcommands(|command| map_settings(command, prefix, change))
}

/// The innermost subcommand that was given.
fn subcommand<'a>(command: &'a Command, matches: &'a ArgMatches) -> (&'a Command, &'a ArgMatches) {
    let inner = matches
        .subcommand()
        .and_then(|(name, inner)| Some((command.find_subcommand(name)?, inner)));
    inner.map_or((command, matches), |(command, matches)| subcommand(command, matches))
}

/// The flags on the command line, and the default of a flag that names the store. A flag that is no setting goes by its own name.
fn flag_layer(command: &Command, matches: &ArgMatches, prefix: &str, stores: &[&str]) -> Layer {
    let given = |arg: &Arg| {
        let (id, long) = (arg.get_id().as_str(), arg.get_long()?);
        matches
            .value_source(id)
            .filter(|source| *source == ValueSource::CommandLine || stores.contains(&long))?;
        let name =
            SettingSpec::of(arg, prefix).map_or_else(|| long.to_owned(), |setting| setting.name);
        let items = matches.get_raw(id)?.map(OsString::from).collect();
        Some((name, GivenValue { items, origin: ValueOrigin::Flag(format!("--{long}")) }))
    };
    command.get_arguments().filter_map(given).collect()
}

fn displayed(setting: &SettingSpec, given: Option<&GivenValue>) -> SettingValue {
    let defaults = || setting.arg.get_default_values().iter().map(OsString::from).collect();
    let items: Vec<_> = given.map_or_else(defaults, |given| given.items.clone());
    let texts: Vec<_> = items.iter().map(|item| item.to_string_lossy()).collect();
    let text = match texts.join(",") {
        _ if setting.is_switch() => {
            Some(items.iter().any(|item| is_on(item) == Some(true)).to_string())
        }
        text if text.is_empty() => None,
        _ if setting.is_secret() => Some("(hidden)".to_owned()),
        text => Some(text),
    };
    let origin = given.map_or(ValueOrigin::Default, |given| given.origin.clone());
    SettingValue { name: setting.name.clone(), text, origin }
}

/// Adds the places of the settings that `error` calls flags, although the user gave them in a lower layer.
fn with_origins(
    error: clap::Error,
    settings: &[SettingSpec],
    values: &[SettingValue],
) -> clap::Error {
    let text = error.to_string();
    let message = text.trim_start_matches("error: ").split("\n\nUsage:").next().unwrap_or_default();
    // Only the usage line names the flag that requires a missing one.
    let named = if error.kind() == ErrorKind::MissingRequiredArgument { &text } else { message };
    let words: Vec<_> = named.split(|c: char| !c.is_alphanumeric() && c != '-').collect();
    let mut notes = String::new();
    for (setting, value) in settings.iter().zip(values) {
        let is_lower = matches!(value.origin, ValueOrigin::File(..) | ValueOrigin::Variable(_));
        if is_lower && words.contains(&setting.flag.as_str()) {
            notes += &format!("\n  {} is set by {}", setting.flag, value.origin);
        }
    }
    if notes.is_empty() { error } else { refusal(format!("{message}\n{notes}")) }
}
