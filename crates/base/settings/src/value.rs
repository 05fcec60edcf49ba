//! A value from the file or the environment: validates it with its flag's parser, and writes it as flags.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

use clap::{Arg, Command};

use crate::catalog::SettingSpec;
use crate::nearest::nearest;
use crate::refusal;
use crate::resolved::ValueOrigin;

/// The values of one layer, by the names of their settings.
pub(crate) type Layer = BTreeMap<String, GivenValue>;

#[derive(Clone)]
pub(crate) struct GivenValue {
    /// One item, unless the setting is a list.
    pub(crate) items: Vec<OsString>,
    pub(crate) origin: ValueOrigin,
}

impl GivenValue {
    /// The flags that give `setting` this value.
    pub(crate) fn flags(&self, setting: &SettingSpec) -> Result<Vec<OsString>, clap::Error> {
        let mut flags = Vec::new();
        for item in &self.items {
            let refuse = |reason: String| {
                let value = if setting.is_secret() { String::new() } else { format!(" {item:?}") };
                refusal(format!(
                    "{}: invalid value{value} for `{}`: {reason}",
                    self.origin, setting.name
                ))
            };
            if !setting.is_switch() {
                validate(setting, item).map_err(refuse)?;
                flags.push(assignment(&setting.flag, item));
            } else if is_on(item).ok_or_else(|| refuse("give true or false".to_owned()))? {
                flags.push(setting.flag.clone().into());
            }
        }
        Ok(flags)
    }
}

/// Splits a list at its commas. A text without any item stays one item, for the parser to judge.
pub(crate) fn split_list(text: &OsStr) -> Vec<OsString> {
    let items = text.as_bytes().split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
    let items = items.filter(|item| !item.is_empty()).map(|item| OsStr::from_bytes(item).into());
    let items: Vec<_> = items.collect();
    if items.is_empty() { vec![OsString::new()] } else { items }
}

pub(crate) fn is_on(text: &OsStr) -> Option<bool> {
    match text.to_str()?.trim().to_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

fn assignment(flag: &str, value: &OsStr) -> OsString {
    [flag.as_ref(), "=".as_ref(), value].into_iter().collect()
}

fn validate(setting: &SettingSpec, item: &OsStr) -> Result<(), String> {
    let arg = Arg::new("value")
        .long("value")
        .value_parser(setting.arg.get_value_parser().clone())
        .value_delimiter(setting.arg.get_value_delimiter())
        .ignore_case(setting.arg.is_ignore_case_set());
    let command = Command::new("setting").no_binary_name(true).arg(arg);
    let Err(error) = command.try_get_matches_from([assignment("--value", item)]) else {
        return Ok(());
    };
    let (choices, wrong) = (setting.choices(), item.to_string_lossy().to_lowercase());
    Err(match (nearest(&wrong, choices.iter().map(String::as_str)), error.source()) {
        _ if item.is_empty() => "it is empty; give a value, or remove the setting".to_owned(),
        (Some(nearest), _) => {
            format!("give one of {}; the nearest is `{nearest}`", choices.join(", "))
        }
        (None, Some(reason)) => reason.to_string(),
        (None, None) => error.kind().to_string(),
    })
}
