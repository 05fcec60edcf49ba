//! Writes all settings for people: as a commented file, and as a table in Markdown.

use crate::catalog::{SettingSpec, SettingsCatalog};

const TEMPLATE_WIDTH: usize = 100;

impl SettingsCatalog {
    /// A settings file in which each setting is commented out, with its default or a placeholder.
    pub fn template(&self) -> String {
        let (program, prefix) = (self.command.get_name(), &self.prefix);
        let mut text = comment(&format!(
            "Settings of {program}. Remove the # before a name to set it. The variable {prefix}SOME_NAME \
             overrides some-name, and the flag --some-name overrides both. A relative DIR or FILE starts at \
             the directory of this file. `{program} config show` prints each value and its origin."
        ));
        for setting in self.visible() {
            let (help, default) = description(setting);
            let default = default.map(|default| format!(" Default: {default}."));
            text += &format!("\n{}", comment(&(help + &default.unwrap_or_default())));
            text += &format!("#{} = {}\n", setting.name, example(setting));
        }
        text
    }

    /// A table of all settings, sorted by name.
    pub fn table(&self) -> String {
        let mut rows: Vec<_> = self.visible().map(row).collect();
        rows.sort();
        format!("| setting | value | default | meaning |\n|---|---|---|---|\n{}", rows.concat())
    }
}

fn row(setting: &SettingSpec) -> String {
    let (mut help, described) = description(setting);
    if setting.flag.strip_prefix("--") != Some(&setting.name) {
        help += &format!(" The flag is `{}`.", setting.flag);
    }
    let default = default(setting).map(|default| format!("`{default}`")).or(described);
    let value = match placeholder(setting) {
        _ if setting.is_switch() => "switch".to_owned(),
        name if setting.is_list() => format!("list of {name}"),
        name if setting.is_secret() => format!("{name}, secret"),
        name => name,
    };
    let cells = [format!("`{}`", setting.name), value, default.unwrap_or_default(), help];
    format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
}

/// The help as sentences, and the text of a `[default: …]` at its end.
fn description(setting: &SettingSpec) -> (String, Option<String>) {
    let help = setting.arg.get_help().map(ToString::to_string).unwrap_or_default();
    let (help, default) = match help.split_once("[default: ") {
        Some((help, default)) => (help, Some(default.trim_end_matches(']').to_owned())),
        None => (help.as_str(), None),
    };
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
    let (mut lines, mut line) = (String::new(), "#".to_owned());
    for word in text.split_whitespace() {
        if line.len() + word.len() >= TEMPLATE_WIDTH {
            lines += &(std::mem::replace(&mut line, "#".to_owned()) + "\n");
        }
        line += &format!(" {word}");
    }
    lines + &line + "\n"
}
