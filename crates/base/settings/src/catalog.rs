//! The settings that a command line defines.

use std::ffi::OsStr;

use clap::builder::ValueParser;
use clap::{Arg, ArgAction, Command};

/// The id and the flag that name the settings file.
pub(crate) const FILE_FLAG: &str = "settings";

/// A program's command line and the settings in it.
pub struct SettingsCatalog {
    pub(crate) command: Command,
    /// The name of the main subcommand.
    main: String,
    /// The start of each variable: `PROGRAM_`.
    pub(crate) prefix: String,
    /// Those of the main subcommand first, in the order of its help.
    pub(crate) settings: Vec<SettingSpec>,
}

/// A flag that is also a variable and a key of the file.
#[derive(Clone)]
pub(crate) struct SettingSpec {
    /// The key in the file.
    pub(crate) name: String,
    pub(crate) variable: String,
    /// With its dashes.
    pub(crate) flag: String,
    pub(crate) arg: Arg,
}

impl SettingsCatalog {
    /// Collects the settings of `command`, and adds `--settings` to each subcommand that has any. Where subcommands describe a
    /// setting differently, the subcommand `main` counts.
    pub fn new(command: Command, main: &str) -> Self {
        let prefix = format!("{}_", command.get_name().to_uppercase());
        let mut settings = Vec::new();
        for command in command.find_subcommand(main).into_iter().chain([&command]) {
            collect(command, &prefix, &mut settings);
        }
        let program = command.get_name().to_owned();
        let help = format!(
            "Settings file. Variables and flags override it. An empty name means no file.\n\
             [default: {program}/{program}.toml in ~/.config, else in /etc]\n[env: {prefix}SETTINGS]"
        );
        let file = Arg::new(FILE_FLAG).long(FILE_FLAG).value_name("FILE");
        let file = file.help("Settings file").long_help(help);
        let file =
            file.value_parser(ValueParser::os_string()).value_hint(clap::ValueHint::FilePath);
        Self {
            command: with_file_flag(command, &prefix, &file),
            main: main.to_owned(),
            prefix,
            settings,
        }
    }

    /// The whole command line, with `--settings`.
    pub fn program(&self) -> &Command {
        &self.command
    }

    /// The main subcommand, with `--settings`.
    pub fn main_command(&self) -> &Command {
        self.command.find_subcommand(&self.main).unwrap_or(&self.command)
    }

    pub(crate) fn find(&self, name: &str) -> Option<&SettingSpec> {
        self.settings.iter().find(|setting| setting.name == name)
    }

    pub(crate) fn visible(&self) -> impl Iterator<Item = &SettingSpec> {
        self.settings.iter().filter(|setting| !setting.arg.is_hide_set())
    }

    /// The name of the setting that a key or a variable means, whatever its case and separators.
    pub(crate) fn normalize(&self, key: &str) -> String {
        let key = key.trim_start_matches('-').to_uppercase().replace(['-', ' ', '.'], "_");
        name_of(key.strip_prefix(&self.prefix).unwrap_or(&key))
    }
}

impl SettingSpec {
    /// `None` if `arg` is no setting.
    pub(crate) fn of(arg: &Arg, prefix: &str) -> Option<Self> {
        let variable = arg.get_env()?.to_str()?;
        let (name, flag) = (name_of(variable.strip_prefix(prefix)?), arg.get_long()?);
        Some(Self {
            name,
            variable: variable.to_owned(),
            flag: format!("--{flag}"),
            arg: arg.clone(),
        })
    }

    pub(crate) fn is_secret(&self) -> bool {
        self.arg.is_hide_env_values_set()
    }

    pub(crate) fn is_list(&self) -> bool {
        matches!(self.arg.get_action(), ArgAction::Append)
    }

    pub(crate) fn is_switch(&self) -> bool {
        matches!(self.arg.get_action(), ArgAction::SetTrue)
    }

    pub(crate) fn is_path(&self) -> bool {
        self.arg.get_value_parser().type_id() == ValueParser::path_buf().type_id()
    }

    /// The values that the setting accepts, if it has a fixed list.
    pub(crate) fn choices(&self) -> Vec<String> {
        let values = self.arg.get_value_parser().possible_values().into_iter().flatten();
        values.filter(|value| !value.is_hide_set()).map(|v| v.get_name().to_owned()).collect()
    }
}

/// Whether [`SettingSpec::of`] accepts `arg`. This copies nothing: each start asks it for all flags of all commands.
pub(crate) fn is_setting(arg: &Arg, prefix: &str) -> bool {
    let variable = arg.get_env().and_then(OsStr::to_str);
    variable.is_some_and(|name| name.starts_with(prefix)) && arg.get_long().is_some()
}

fn name_of(variable: &str) -> String {
    variable.to_lowercase().replace('_', "-")
}

fn collect(command: &Command, prefix: &str, settings: &mut Vec<SettingSpec>) {
    for setting in command.get_arguments().filter_map(|arg| SettingSpec::of(arg, prefix)) {
        if settings.iter().all(|known| known.name != setting.name) {
            settings.push(setting);
        }
    }
    command.get_subcommands().for_each(|command| collect(command, prefix, settings));
}

fn with_file_flag(command: Command, prefix: &str, file: &Arg) -> Command {
    let has_settings = command.get_arguments().any(|arg| is_setting(arg, prefix));
    let command = command.mut_subcommands(|command| with_file_flag(command, prefix, file));
    if has_settings { command.arg(file) } else { command }
}
