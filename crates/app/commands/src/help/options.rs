//! Sorts a command's options into groups, and derives their short and long help.

use clap::{Arg, ArgAction, Command};

use super::groups::{COMMON_SETTINGS, SETTINGS};

/// With more options than this, `-h` shows only the common settings.
const MAX_SHORT_OPTIONS: usize = 24;
/// `-h` omits a default that is longer than this, in bytes.
const MAX_SHORT_DEFAULT: usize = 24;

pub(super) fn arrange(command: Command) -> Command {
    let is_crowded = command.get_arguments().count() > MAX_SHORT_OPTIONS;
    let mut settings: Vec<_> = command.get_arguments().filter_map(GroupedSetting::of).collect();
    settings.sort_by_key(|setting| setting.group);
    // `mut_arg` moves an option to the end, and clap orders headings by their first option.
    settings.into_iter().fold(command.mut_args(with_texts), |command, setting| {
        command.mut_arg(setting.id, |arg| {
            arg.help_heading(setting.heading).hide_short_help(is_crowded && !setting.is_common)
        })
    })
}

/// The last line of a `-h` that omits options.
pub(super) fn pointer_to_long_help(command: &Command) -> Option<String> {
    let omitted = command.get_arguments().filter(|arg| arg.is_hide_short_help_set()).count();
    (omitted > 0).then(|| format!("Use --help for details and {omitted} more options."))
}

struct GroupedSetting {
    id: clap::Id,
    group: usize,
    heading: &'static str,
    is_common: bool,
}

impl GroupedSetting {
    /// `None` if `arg` is no setting, or has its own heading.
    fn of(arg: &Arg) -> Option<Self> {
        let variable = arg.get_env().filter(|_| arg.get_help_heading().is_none())?.to_str()?;
        let name = variable.strip_prefix("UNDERCROFT_")?.to_lowercase().replace('_', "-");
        let covers = |start: &&str| {
            name.strip_prefix(*start).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
        };
        let (group, (heading, _)) =
            SETTINGS.iter().enumerate().find(|(_, (_, starts))| starts.iter().any(covers))?;
        let is_common = COMMON_SETTINGS.contains(&name.as_str());
        Some(Self { id: arg.get_id().clone(), group, heading, is_common })
    }
}

/// The short help is the summary. The long help is the whole text on one line, then the notes.
fn with_texts(arg: Arg) -> Arg {
    let help = arg.get_long_help().or(arg.get_help());
    // The texts have no styles. Plain `to_string` would search them for some, which takes two fifths of a command's start.
    let whole = help.map(|help| help.ansi().to_string()).unwrap_or_default();
    let fixed: Vec<_> =
        arg.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
    let (text, default) = match whole.split_once(" [default: ") {
        Some((text, default)) => (text, default.trim_end_matches(']').to_owned()),
        None => (whole.as_str(), fixed.join(",")),
    };
    let mut short = text.lines().next().unwrap_or_default().trim_end_matches('.').to_owned();
    let mut notes = Vec::new();
    if !default.is_empty() {
        notes.push(format!("[default: {default}]"));
        if default.len() <= MAX_SHORT_DEFAULT {
            short += &format!(" [default: {default}]");
        }
    }
    if matches!(arg.get_action(), ArgAction::Append) {
        let commas = arg.get_value_delimiter().map_or("", |_| ", or comma-separated");
        notes.push(format!("[repeatable{commas}]"));
    }
    notes.extend(arg.get_env().map(|name| format!("[env: {}]", name.to_string_lossy())));
    let mut long = format!("{}.", text.replace("\n\n", " ").trim_end_matches('.'));
    if arg.is_hide_env_values_set() {
        long += "\nPass secrets in the variable: other users can see command lines.";
    }
    if !notes.is_empty() {
        let separator = if default.len() <= MAX_SHORT_DEFAULT { " " } else { "\n" };
        long += &format!("\n{}", notes.join(separator));
    }
    let takes_values = arg.get_action().takes_values();
    let is_for_aws = arg.get_env().is_some_and(|name| name.to_string_lossy().starts_with("AWS_"));
    let arg = if is_for_aws { arg.help_heading("Connection (or the AWS_ variables)") } else { arg };
    arg.help(short).long_help(long).hide_env(true).hide_default_value(takes_values)
}
