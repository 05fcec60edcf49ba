//! Writes all settings for people: as a commented file, and as a list in Markdown.

use crate::catalog::{SettingSpec, SettingsCatalog};

const TEMPLATE_WIDTH: usize = 100;
const PAGE_WIDTH: usize = 120;

impl SettingsCatalog {
    /// A settings file in which each setting is commented out, with its default or a placeholder.
    pub fn template(&self) -> String {
        let (program, prefix) = (self.command.get_name(), &self.prefix);
        let mut text = comment(&format!(
            "Settings of {program}. Remove the # before a name to set it. The variable {prefix}SOME_NAME \
             overrides some-name, and the flag --some-name overrides both. A relative DIR or FILE starts at \
             the directory of this file. `{program} config show` prints each value and its origin."
        ));
        for (heading, settings) in self.groups() {
            text += &format!("\n# ---- {heading} ----\n");
            for setting in settings {
                let (help, described) = description(setting);
                let described = described.filter(|_| default(setting).is_none());
                let described = described.map(|default| format!(" Default: {default}."));
                text += &format!("\n{}", comment(&(help + &described.unwrap_or_default())));
                text += &format!("#{} = {}\n", setting.name, example(setting));
            }
        }
        text
    }

    /// All settings in Markdown, with a section for each group of the help.
    pub fn reference(&self) -> String {
        let mut page = String::new();
        for (heading, settings) in self.groups() {
            page += &format!("\n## {heading}\n\n");
            page.extend(settings.into_iter().map(list_item));
        }
        page
    }

    fn groups(&self) -> Vec<(&str, Vec<&SettingSpec>)> {
        let mut groups: Vec<(&str, Vec<&SettingSpec>)> = Vec::new();
        for setting in self.visible() {
            let heading = setting.arg.get_help_heading().unwrap_or("Other settings");
            match groups.iter_mut().find(|(known, _)| *known == heading) {
                Some((_, settings)) => settings.push(setting),
                None => groups.push((heading, vec![setting])),
            }
        }
        groups
    }
}

fn list_item(setting: &SettingSpec) -> String {
    let (mut help, described) = description(setting);
    if setting.flag.strip_prefix("--") != Some(&setting.name) {
        help += &format!(" The flag is `{}`.", setting.flag);
    }
    let default = default(setting).map(|default| format!("`{default}`")).or(described);
    if let Some(default) = default.filter(|_| !setting.is_switch()) {
        help += &format!(" Default: {default}.");
    }
    let value = match placeholder(setting) {
        _ if setting.is_switch() => "switch".to_owned(),
        name if setting.is_list() => format!("{name}, list"),
        name if setting.is_secret() => format!("{name}, secret"),
        name => name,
    };
    wrapped(&format!("**`{}`** ({value}): {help}", setting.name), "*", " ", PAGE_WIDTH)
}

/// The first line of the long help as sentences, and the text of a `[default: …]` after it.
fn description(setting: &SettingSpec) -> (String, Option<String>) {
    let help = setting.arg.get_long_help().or(setting.arg.get_help());
    let help = help.map(ToString::to_string).unwrap_or_default();
    let (help, default) = match help.split_once("[default: ") {
        Some((help, rest)) => (help, rest.split(']').next().map(str::to_owned)),
        None => (help.as_str(), None),
    };
    let help = help.lines().next().unwrap_or_default();
    let mut help = format!("{}.", help.trim().trim_end_matches('.'));
    let choices = setting.choices();
    if !choices.is_empty() && !setting.is_switch() {
        help += &format!(" One of {}.", choices.join(", "));
    }
    (help, default)
}

fn default(setting: &SettingSpec) -> Option<String> {
    let values = setting.arg.get_default_values().iter().map(|value| value.to_string_lossy());
    let text =
        if setting.is_switch() { "false".to_owned() } else { values.collect::<Vec<_>>().join(",") };
    (!text.is_empty()).then_some(text)
}

fn placeholder(setting: &SettingSpec) -> String {
    let name = setting.arg.get_value_names().and_then(<[_]>::first);
    name.map_or_else(|| "VALUE".to_owned(), ToString::to_string)
}

fn example(setting: &SettingSpec) -> String {
    match default(setting).unwrap_or_else(|| placeholder(setting)) {
        text if setting.is_switch() => text,
        text if setting.is_list() => format!("{:?}", text.split(',').collect::<Vec<_>>()),
        text => format!("{text:?}"),
    }
}

fn comment(text: &str) -> String {
    wrapped(text, "#", "#", TEMPLATE_WIDTH)
}

/// Wraps `text` into lines of which the first starts with `first`, and the others with `next`.
fn wrapped(text: &str, first: &str, next: &str, width: usize) -> String {
    let (mut lines, mut line) = (String::new(), first.to_owned());
    for word in text.split_whitespace() {
        if line.len() + word.len() >= width {
            lines += &(std::mem::replace(&mut line, next.to_owned()) + "\n");
        }
        line += &format!(" {word}");
    }
    lines + &line + "\n"
}
