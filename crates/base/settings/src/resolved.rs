//! The result of layering: the parsed command line, and each value with its origin.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

use clap::ArgMatches;

/// A command line with the lower layers filled in.
pub struct ResolvedSettings {
    /// As if every value had been a flag.
    pub matches: ArgMatches,
    /// The settings file that was read.
    pub file: Option<PathBuf>,
    /// The settings of the subcommand.
    pub values: Vec<SettingValue>,
    /// Probable mistakes that do not stop the program, a sentence each.
    pub warnings: Vec<String>,
    pub(crate) configured: BTreeSet<String>,
}

/// A setting's value, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingValue {
    /// The key in the file.
    pub name: String,
    /// `None` if it is unset. A list has commas, and a secret is `(hidden)`.
    pub text: Option<String>,
    /// The layer that won.
    pub origin: ValueOrigin,
}

/// The place of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueOrigin {
    /// No layer has a value.
    Default,
    /// The settings file and the line, from 1.
    File(PathBuf, usize),
    /// The variable of this name.
    Variable(String),
    /// This flag.
    Flag(String),
}

impl ResolvedSettings {
    /// The origin of the subcommand's setting `name`.
    pub fn origin(&self, name: &str) -> &ValueOrigin {
        let value = self.values.iter().find(|value| value.name == name);
        value.map_or(&ValueOrigin::Default, |value| &value.origin)
    }

    /// Whether the file or the environment has the setting `name`, even if the subcommand does not use it.
    pub fn is_configured(&self, name: &str) -> bool {
        self.configured.contains(name)
    }
}

impl fmt::Display for ValueOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => write!(f, "default"),
            Self::File(path, line) => write!(f, "{}, line {line}", path.display()),
            Self::Variable(name) => write!(f, "variable {name}"),
            Self::Flag(flag) => write!(f, "flag {flag}"),
        }
    }
}
