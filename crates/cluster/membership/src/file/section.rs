//! Reading sections of a TOML file by hand: what is wrong is said in our words, and where it is.

use toml::de::{DeTable, DeValue};

use super::Mistake;

/// Something, and the byte of the file at which it stands.
#[derive(Clone, Copy)]
pub(super) struct At<T> {
    pub(super) value: T,
    pub(super) offset: usize,
}

impl<T> At<T> {
    /// Something else at the same place.
    pub(super) fn with<U>(&self, value: U) -> At<U> {
        At { value, offset: self.offset }
    }
}

/// A mistake and where it is.
pub(super) type Wrong = At<Mistake>;

/// What may stand in a section.
pub(super) struct Schema {
    /// Where that is, in words.
    pub(super) place: &'static str,
    /// All keys.
    pub(super) known: &'static [&'static str],
}

/// A section that has none but known keys.
pub(super) struct Section<'a> {
    place: &'static str,
    table: At<&'a DeTable<'a>>,
}

impl<'a> Section<'a> {
    pub(super) fn new(table: At<&'a DeTable<'a>>, schema: &Schema) -> Result<Self, Wrong> {
        let Schema { place, known } = *schema;
        let is_known = |key: &str| known.iter().any(|known| known.eq_ignore_ascii_case(key));
        let unknown = table.value.keys().filter(|key| !is_known(key.get_ref()));
        match unknown.min_by_key(|key| key.span().start) {
            None => Ok(Self { place, table }),
            Some(key) => {
                let (key, offset) = (key.get_ref().to_string(), key.span().start);
                Err(At { value: Mistake::UnknownKey { key, place, known }, offset })
            }
        }
    }

    /// What `read` makes of the key's value, if that is there. `wanted` says what `read` takes.
    pub(super) fn find<T>(
        &self,
        key: &'static str,
        wanted: &'static str,
        read: impl FnOnce(&'a DeValue<'a>) -> Option<T>,
    ) -> Result<Option<At<T>>, Wrong> {
        let entries = self.table.value.iter();
        let mut found = entries.filter(|(own, _)| own.get_ref().eq_ignore_ascii_case(key));
        let Some((_, value)) = found.next() else { return Ok(None) };
        let offset = value.span().start;
        if found.next().is_some() {
            return Err(At { value: Mistake::RepeatedKey(key), offset });
        }
        match read(value.get_ref()) {
            Some(value) => Ok(Some(At { value, offset })),
            None => Err(At { value: Mistake::Value { key, wanted }, offset }),
        }
    }

    /// As [`Self::find`], for a key that has to be there.
    pub(super) fn need<T>(
        &self,
        key: &'static str,
        wanted: &'static str,
        read: impl FnOnce(&'a DeValue<'a>) -> Option<T>,
    ) -> Result<At<T>, Wrong> {
        self.find(key, wanted, read)?.ok_or_else(|| self.lacks(key))
    }

    /// That a key is missing.
    pub(super) fn lacks(&self, key: &'static str) -> Wrong {
        self.table.with(Mistake::Missing { key, place: self.place })
    }
}

/// The key with the fewest edits to `wrong`.
pub(super) fn nearest(wrong: &str, known: &[&'static str]) -> &'static str {
    let edits = |key: &&str| strsim::damerau_levenshtein(&wrong.to_lowercase(), key);
    known.iter().copied().min_by_key(edits).unwrap_or_default()
}

pub(super) fn text(value: &DeValue<'_>) -> Option<String> {
    value.as_str().map(str::to_owned)
}

/// A whole number from `least` to `most`.
pub(super) fn integer<T: TryFrom<i64>>(value: &DeValue<'_>, least: i64, most: i64) -> Option<T> {
    let number = value.as_integer()?;
    let number = i64::from_str_radix(number.as_str(), number.radix()).ok()?;
    (least..=most).contains(&number).then(|| T::try_from(number).ok())?
}

pub(super) fn table<'a>(value: &'a DeValue<'a>) -> Option<&'a DeTable<'a>> {
    value.as_table()
}

/// A list of at least one value, each of which `read` takes.
pub(super) fn list<'a, T>(
    value: &'a DeValue<'a>,
    read: impl Fn(&'a DeValue<'a>) -> Option<T>,
) -> Option<Vec<At<T>>> {
    let values = value.as_array().filter(|values| !values.is_empty())?;
    let read = |value: &'a toml::Spanned<DeValue<'a>>| {
        read(value.get_ref()).map(|read| At { value: read, offset: value.span().start })
    };
    values.iter().map(read).collect()
}
