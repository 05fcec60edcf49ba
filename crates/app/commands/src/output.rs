//! Prints the replies of commands: as text for people, or as one JSON document.

use std::fmt;
use std::io::Write as _;

use anyhow::Context as _;
use serde::Serialize;

/// A reply that a command prints.
pub trait Render: Serialize {
    /// Writes the reply for people.
    fn render(&self, out: &mut String) -> fmt::Result;
}

/// A reply whose text for people is already written.
#[derive(Serialize)]
#[serde(transparent)]
pub struct WithText<'a, R> {
    /// The reply as JSON.
    pub reply: &'a R,
    /// The reply for people.
    #[serde(skip)]
    pub text: String,
}

impl<R: Serialize> Render for WithText<'_, R> {
    fn render(&self, out: &mut String) -> fmt::Result {
        out.push_str(&self.text);
        Ok(())
    }
}

/// Prints `reply` on standard output.
///
/// # Errors
/// When standard output is closed.
pub fn print(reply: &impl Render, as_json: bool) -> anyhow::Result<()> {
    write(rendered(reply, as_json)?.as_bytes())
}

/// The text that [`print()`] prints.
pub(crate) fn rendered(reply: &impl Render, as_json: bool) -> anyhow::Result<String> {
    let mut text = String::new();
    match as_json {
        true => text = serde_json::to_string_pretty(reply)? + "\n",
        false => reply.render(&mut text)?,
    }
    Ok(text)
}

/// Writes `bytes` on standard output.
///
/// # Errors
/// When standard output is closed.
pub fn write(bytes: &[u8]) -> anyhow::Result<()> {
    std::io::stdout().write_all(bytes).context("standard output cannot be written")
}

/// Prints a line of progress on standard error.
pub fn progress(text: &str) {
    eprintln!("{text}");
}

/// One line of a tenant's text, with escapes for the control characters that would steer the operator's terminal.
pub(crate) fn printable(text: &str) -> String {
    let shown = |it: char| match it.is_control() && it != '\t' {
        true => it.escape_default().to_string(),
        false => it.to_string(),
    };
    text.chars().map(shown).collect()
}

/// A value as text in a table: its JSON form without quotes, `yes` or `no`, a list joined by commas, and `-` for nothing.
pub fn cell(value: &impl Serialize) -> String {
    use serde_json::Value;
    match serde_json::to_value(value).unwrap_or_default() {
        Value::Null => "-".to_owned(),
        Value::Bool(is_set) => if is_set { "yes" } else { "no" }.to_owned(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => text,
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}
