//! The form of one rule. It rewrites only the elements whose fields have changed, so tags, sizes, dates and further moves stay.

use serde::Serialize;
use xml::Element;

use crate::fields::Fields;
use crate::pages::buckets::general::{NUMBER_MAX, whole_number};
use crate::problem::Problem;

const MARKERS: &str = "ExpiredObjectDeleteMarker";
const OLD_VERSIONS: &str = "NoncurrentVersionExpiration";
const UPLOADS: &str = "AbortIncompleteMultipartUpload";

/// An empty text is an empty field.
#[derive(Debug, Default, Serialize)]
pub(super) struct RuleForm {
    name: String,
    enabled: bool,
    prefix: String,
    expire_days: String,
    markers: bool,
    move_days: String,
    class: String,
    old_days: String,
    old_kept: String,
    abort_days: String,
}

impl RuleForm {
    pub(super) fn of(rule: &Element) -> Self {
        // A browser drops line breaks from a field, which must not count as a change.
        let line = |text: &str| text.replace(['\r', '\n'], "");
        let at = |path: &str| rule.at(path).to_owned();
        let step = rule.children.iter().find(|child| is_move_by_days(child));
        let prefix = conditions(rule).find(|condition| condition.name == "Prefix");
        Self {
            name: line(rule.at("ID")),
            enabled: rule.at("Status") == "Enabled",
            prefix: line(prefix.map_or("", |prefix| &prefix.text)),
            expire_days: at("Expiration/Days"),
            markers: at(&format!("Expiration/{MARKERS}")) == "true",
            move_days: step.map_or("", |step| step.at("Days")).to_owned(),
            class: step.map_or("", |step| step.at("StorageClass")).to_owned(),
            old_days: at(&format!("{OLD_VERSIONS}/NoncurrentDays")),
            old_kept: at(&format!("{OLD_VERSIONS}/NewerNoncurrentVersions")),
            abort_days: at(&format!("{UPLOADS}/DaysAfterInitiation")),
        }
    }

    pub(super) fn read(form: &Fields) -> Result<Self, Problem> {
        let days = |name| whole_number(form, name, 1..=NUMBER_MAX);
        let typed = Self {
            name: form.text("name").to_owned(),
            enabled: form.is_checked("enabled"),
            prefix: form.text("prefix").to_owned(),
            expire_days: days("expire_days")?,
            markers: form.is_checked("markers"),
            move_days: whole_number(form, "move_days", 0..=NUMBER_MAX)?,
            class: form.text("class").trim().to_ascii_uppercase(),
            old_days: days("old_days")?,
            old_kept: whole_number(form, "old_kept", 1..=100)?,
            abort_days: days("abort_days")?,
        };
        if typed.markers && !typed.expire_days.is_empty() {
            let message = "A rule that deletes objects also removes their markers, after the same days. Clear this box.";
            return Err(Problem::invalid(message).at("markers"));
        }
        if typed.move_days.is_empty() != typed.class.is_empty() {
            let missing = if typed.class.is_empty() { "class" } else { "move_days" };
            return Err(Problem::invalid("A move needs both days and a class.").at(missing));
        }
        Ok(typed)
    }

    /// S3 accepts such a prefix, but it matches hardly any key. A rule that has one already may keep it.
    pub(super) fn check_prefix(&self, stored: &Element) -> Result<(), Problem> {
        let is_odd = self.prefix.starts_with('/') || self.prefix.ends_with('*');
        if is_odd && self.prefix != Self::of(stored).prefix {
            let message =
                "Write the beginning of the keys, such as logs/, without a first slash or a star.";
            return Err(Problem::invalid(message).at("prefix"));
        }
        Ok(())
    }

    pub(super) fn apply(&self, rule: &mut Element) {
        let old = Self::of(rule);
        if self.name != old.name {
            rule.set("ID", [Element::leaf("ID", &self.name)]);
        }
        let status = if self.enabled { "Enabled" } else { "Disabled" };
        rule.set("Status", [Element::leaf("Status", status)]);
        if self.prefix != old.prefix || rule.find("Filter").is_none() {
            let prefix = (!self.prefix.is_empty()).then(|| Element::leaf("Prefix", &self.prefix));
            let others = conditions(rule).filter(|condition| condition.name != "Prefix").cloned();
            let mut all: Vec<_> = prefix.into_iter().chain(others).collect();
            if all.len() > 1 {
                all = vec![Element::branch("And", all)];
            }
            rule.set("Filter", [Element::branch("Filter", all)]);
        }
        if (&self.expire_days, self.markers) != (&old.expire_days, old.markers) {
            let markers = if self.markers { "true" } else { "" };
            let texts = [("Days", &*self.expire_days), (MARKERS, markers)];
            rule.set("Expiration", Element::filled("Expiration", texts));
        }
        if (&self.move_days, &self.class) != (&old.move_days, &old.class) {
            let texts = [("Days", &*self.move_days), ("StorageClass", &self.class)];
            let end = rule.children.len();
            let place = rule.children.iter().position(is_move_by_days);
            let replaced = place.map_or(end..end, |place| place..place + 1);
            rule.children.splice(replaced, Element::filled("Transition", texts));
        }
        let texts =
            [("NoncurrentDays", &*self.old_days), ("NewerNoncurrentVersions", &self.old_kept)];
        rule.set(OLD_VERSIONS, Element::filled(OLD_VERSIONS, texts));
        rule.set(UPLOADS, Element::filled(UPLOADS, [("DaysAfterInitiation", &self.abort_days)]));
    }
}

fn is_move_by_days(node: &Element) -> bool {
    node.name == "Transition" && node.find("Days").is_some()
}

/// The conditions of a rule, in each of the three places that S3 has for them.
pub(super) fn conditions(rule: &Element) -> impl Iterator<Item = &Element> {
    let filter = rule.find("Filter/And").or_else(|| rule.find("Filter"));
    rule.all("Prefix").chain(filter.into_iter().flat_map(|filter| &filter.children))
}

/// Moves a prefix of the old form into a filter, because S3 refuses a configuration that has both forms.
pub(super) fn use_filter(rule: &mut Element) {
    if let Some(prefix) = rule.find("Prefix").cloned() {
        rule.set("Prefix", [Element::branch("Filter", [prefix])]);
    }
}

/// Names the field that a refusal of S3 concerns, and drops the rule's number, which the page does not show.
pub(super) fn blame(mut problem: Problem) -> Problem {
    let numbered = problem.message.strip_prefix("Rule ").and_then(|rest| rest.split_once(": "));
    if let Some((_, fault)) = numbered {
        problem.message = fault.to_owned();
    }
    let fields = [
        ("ID must", "name"),
        ("Prefix must", "prefix"),
        ("StorageClass", "class"),
        ("cannot transition", "class"),
        ("expiration must", "expire_days"),
        (MARKERS, "markers"),
        (UPLOADS, "abort_days"),
    ];
    match fields.into_iter().find(|(words, _)| problem.message.contains(words)) {
        Some((_, field)) => problem.at(field),
        None => problem,
    }
}

#[cfg(test)]
mod tests {
    use super::super::sentences::{actions, scope};
    use super::*;

    fn rule(inner: &str) -> Element {
        Element::parse_trusted(format!("<Rule>{inner}</Rule>").as_bytes()).expect("XML")
    }

    #[test]
    fn an_edit_keeps_the_parts_that_the_form_lacks() {
        let mut rule = rule(
            "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter>\
            <Transition><Date>2030-01-01T00:00:00.000Z</Date><StorageClass>GLACIER</StorageClass></Transition>\
            <Expiration><Date>2031-01-01T00:00:00.000Z</Date></Expiration>",
        );
        RuleForm { prefix: "a ".into(), old_kept: "2".into(), ..RuleForm::of(&rule) }
            .apply(&mut rule);
        assert_eq!([rule.at("Filter/And/Prefix"), rule.at("Filter/And/Tag/Key")], ["a ", "k"]);
        assert_eq!(scope(&rule), "Objects whose keys begin with “a ”, tagged k=v");
        let expected = [
            "Move to GLACIER from 2030-01-01.",
            "Delete from 2031-01-01.",
            "Delete old versions of any age, but keep the newest 2 of each key.",
        ];
        assert_eq!(actions(&rule), expected);
        RuleForm { prefix: String::new(), ..RuleForm::of(&rule) }.apply(&mut rule);
        assert_eq!(rule.at("Filter/Tag/Key"), "k");
    }

    #[test]
    fn an_untouched_prefix_keeps_its_line_break_in_the_new_form() {
        let mut rule = rule("<Prefix>a&#xa;b</Prefix><Expiration><Days>1</Days></Expiration>");
        use_filter(&mut rule);
        RuleForm { expire_days: "2".into(), ..RuleForm::of(&rule) }.apply(&mut rule);
        assert_eq!((rule.at("Filter/Prefix"), rule.find("Prefix")), ("a\nb", None));
        assert_eq!(actions(&rule), ["Delete 2 days after the upload."]);
    }
}
