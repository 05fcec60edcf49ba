//! The message and the fields of an event, as text.

use std::fmt;

use tracing::Event;
use tracing::field::{Field, Visit};

#[derive(Default)]
pub(crate) struct EventFields {
    message: String,
    /// The target of a library that logs through the crate `log`.
    pub(crate) target: Option<String>,
    pub(crate) others: Vec<(&'static str, String)>,
}

impl EventFields {
    pub(crate) fn of(event: &Event<'_>) -> Self {
        let mut fields = Self::default();
        event.record(&mut fields);
        fields
    }

    /// The message, and then each field as `name=value`.
    pub(crate) fn text(&self) -> String {
        let mut text = self.message.clone();
        for (name, value) in &self.others {
            text.extend([" ", name, "=", value]);
        }
        text.trim_start().to_owned()
    }
}

impl Visit for EventFields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let value = format!("{value:?}");
        match field.name() {
            "message" => self.message = value,
            "log.target" => self.target = Some(value),
            name if name.starts_with("log.") => {}
            name => self.others.push((name, value)),
        }
    }
}
