//! Settings in three layers: a file, then the environment, then flags.
//!
//! The program's [`clap::Command`] is the only definition. Each flag with a variable `PROGRAM_SOME_NAME` is the setting `some-name`.
//! [`SettingsCatalog`] lists them and renders the template, the reference and the manual. [`SettingsCatalog::resolve`] parses a command
//! line, fills in the lower layers and records the [`ValueOrigin`] of each value.
//!
//! Not here: the meaning of any setting.

mod address;
mod catalog;
mod environment;
mod file;
mod layers;
mod manual;
mod nearest;
mod render;
mod resolved;
#[cfg(test)]
mod tests;
mod text;
mod value;

pub use address::listen_address;
pub use catalog::SettingsCatalog;
pub use clap_complete::Shell;
pub use environment::{EnvironmentVariables, is_service_link, read_secret};
pub use layers::LayerRules;
pub use resolved::{ResolvedSettings, SettingValue, ValueOrigin};
pub use text::{EncodingError, plain_text, toml_text};

/// A usage error with `message`. No message contains a secret.
pub fn refusal(message: impl std::fmt::Display) -> clap::Error {
    clap::Error::raw(clap::error::ErrorKind::ValueValidation, format!("{message}\n"))
}
