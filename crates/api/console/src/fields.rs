//! The named texts of a path, a query or a form.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use crate::problem::Problem;

/// Bounds the work of a look-up. The largest form selects a page of 1,000 objects.
const FIELDS_MAX: usize = 4096;

/// Names and values in their order. A name may repeat.
#[derive(Debug, Default)]
pub(crate) struct Fields(Vec<(String, String)>);

impl Fields {
    /// Reads `application/x-www-form-urlencoded`.
    pub(crate) fn parse(encoded: &[u8]) -> Result<Self, Problem> {
        let pairs = form_urlencoded::parse(encoded).into_owned();
        let pairs: Vec<_> = pairs.take(FIELDS_MAX + 1).collect();
        if pairs.len() > FIELDS_MAX {
            return Err(Problem::invalid(format!("A request may have {FIELDS_MAX} fields.")));
        }
        Ok(Self(pairs))
    }

    pub(crate) fn push(&mut self, name: &str, value: &str) {
        self.0.push((name.to_owned(), value.to_owned()));
    }

    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// The first value exactly as it was sent; empty if there is none.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.0.iter().find(|(own, _)| own == name).map_or("", |(_, value)| value)
    }

    /// The value without the spaces that come with pasting; `None` if nothing is left.
    pub(crate) fn optional(&self, name: &str) -> Option<&str> {
        Some(self.text(name).trim()).filter(|value| !value.is_empty())
    }

    pub(crate) fn required(&self, name: &str) -> Result<&str, Problem> {
        self.optional(name).ok_or_else(|| Problem::invalid("Fill in this field.").at(name))
    }

    pub(crate) fn is_checked(&self, name: &str) -> bool {
        self.optional(name).is_some()
    }

    /// Parses [`Self::optional`]. The error names the field.
    pub(crate) fn parsed<T: FromStr<Err: Display>>(
        &self,
        name: &str,
    ) -> Result<Option<T>, Problem> {
        let parsed = self.optional(name).map(str::parse::<T>).transpose();
        parsed.map_err(|error| Problem::invalid(error.to_string()).at(name))
    }

    /// All values by name, for templates.
    pub(crate) fn by_name(&self) -> BTreeMap<&str, Vec<&str>> {
        let mut values = BTreeMap::<_, Vec<_>>::new();
        self.0.iter().for_each(|(name, value)| values.entry(&**name).or_default().push(&**value));
        values
    }
}
