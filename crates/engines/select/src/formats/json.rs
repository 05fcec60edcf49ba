//! JSON. A document of any size streams along the path after `FROM`, so only one record is in memory.

use std::fmt;
use std::ops::Range;

use saved_files::Allowance;
use serde::Deserialize as _;
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::{TextInput, from_start, from_within, json_record};
use crate::error::{SelectError, SelectResult, clip};
use crate::memory::Reservation;
use crate::query::PathStep;
use crate::scan::Scan;
use crate::value::Node;
use crate::{RECORD_MAX_BYTES, SelectSource};

/// The parser needs a byte for each level of a value that it skips.
const SKIPPED_MAX_BYTES: u64 = 16 << 20;
/// The tree of a shorter record fits into the memory that comes with the thread.
const COUNTED_RECORD_BYTES: usize = 4 << 10;
const TOO_LONG: &str = "a record is longer than 1 MiB, or a value beside the records than 16 MiB; name the records, as in FROM S3Object[*].items[*]";

pub(super) fn read_lines(
    source: &dyn SelectSource,
    range: Range<u64>,
    scan: &mut Scan<'_>,
) -> SelectResult<u64> {
    // The byte before the range shows whether a line begins at its start.
    let offset = range.start.saturating_sub(1);
    let mut input = match range.start {
        0 => from_start(source)?,
        _ => from_within(source, offset)?,
    };
    if range.start > 0 {
        input.line(0, RECORD_MAX_BYTES)?;
    }
    let mut walk = PathWalk::new(scan);
    while walk.scan.wants_more() && offset + input.consumed() < range.end {
        walk.row += 1;
        let Some(line) = input.line(walk.row, RECORD_MAX_BYTES)? else { break };
        if !line.trim_ascii().is_empty() {
            let read = walk.read_line(line);
            walk.conclude(read, |walk, error| {
                format!("row {} is no JSON value of its own ({error}); other layouts need the type DOCUMENT", walk.row)
            })?;
        }
    }
    Ok(input.consumed())
}

pub(super) fn read_document(mut input: TextInput, scan: &mut Scan<'_>) -> SelectResult<u64> {
    let mut walk = PathWalk { counts_records: true, ..PathWalk::new(scan) };
    let mut json = serde_json::Deserializer::from_reader(walk.left.bound(&mut input, TOO_LONG));
    while walk.scan.wants_more() {
        walk.left.renew(SKIPPED_MAX_BYTES);
        // Succeeds at the end of the file, and otherwise leaves the next value unread.
        let read = match json.end() {
            Ok(()) => break,
            Err(error) if error.is_io() => Err(error),
            Err(_) => walk.root().deserialize(&mut json),
        };
        walk.conclude(read, |_, error| format!("the file is no JSON: {error}"))?;
    }
    drop(json);
    Ok(input.consumed())
}

fn ambiguous(name: &str) -> SelectError {
    let message =
        format!("{:?} after FROM names several fields; write it in double quotes", clip(name));
    SelectError::new("AmbiguousFieldName", message)
}

struct PathWalk<'s, 'a> {
    scan: &'s mut Scan<'a>,
    left: Allowance,
    record_memory: Reservation,
    /// The number of the line, or of the record if `counts_records`.
    row: u64,
    counts_records: bool,
    /// The open objects in which a name has matched in another case. Only their end shows that it was not ambiguous.
    unconfirmed_names: u32,
    /// The reason for which the walk has stopped the parser.
    outcome: Option<SelectResult<()>>,
}

/// A value from which these steps lead to records.
struct OnPath<'w, 's, 'a>(&'w mut PathWalk<'s, 'a>, &'a [PathStep]);

impl<'s, 'a> PathWalk<'s, 'a> {
    fn new(scan: &'s mut Scan<'a>) -> Self {
        let record_memory = scan.memory.empty();
        Self {
            scan,
            left: Allowance::default(),
            record_memory,
            row: 0,
            counts_records: false,
            unconfirmed_names: 0,
            outcome: None,
        }
    }

    fn root(&mut self) -> OnPath<'_, 's, 'a> {
        let query = self.scan.query;
        OnPath(self, &query.from)
    }

    fn read_line(&mut self, line: &[u8]) -> serde_json::Result<()> {
        if self.scan.query.from.is_empty() {
            self.reserve_for::<serde_json::Error>(line)?;
            return self.take(Some(&json_record::parse(line)?));
        }
        let mut json = serde_json::Deserializer::from_slice(line);
        self.root().deserialize(&mut json)?;
        json.end()
    }

    fn reserve_for<E: de::Error>(&mut self, record: &[u8]) -> Result<(), E> {
        if record.len() >= COUNTED_RECORD_BYTES
            && let Err(error) = self.record_memory.grow_to(json_record::tree_bytes(record))
        {
            return Err(self.stop(Err(error)));
        }
        Ok(())
    }

    /// Takes a record, or `None` where the path finds nothing. An error stops the parser.
    fn take<E: de::Error>(&mut self, record: Option<&Node>) -> Result<(), E> {
        self.row += u64::from(self.counts_records);
        let taken = match record {
            _ if !self.scan.wants_more() => Ok(()),
            Some(record) => self.scan.take_tree(record, self.row),
            None => self.scan.take_missing(self.row),
        };
        match taken {
            Ok(()) => self.stop_if_done(),
            Err(_) => Err(self.stop(taken)),
        }
    }

    fn stop_if_done<E: de::Error>(&mut self) -> Result<(), E> {
        if !self.scan.wants_more() && (self.unconfirmed_names == 0 || self.scan.is_abandoned()) {
            return Err(self.stop(Ok(())));
        }
        Ok(())
    }

    fn stop<E: de::Error>(&mut self, outcome: SelectResult<()>) -> E {
        self.outcome = Some(outcome);
        E::custom("stopped")
    }

    fn conclude(
        &mut self,
        read: serde_json::Result<()>,
        describe: impl Fn(&Self, &serde_json::Error) -> String,
    ) -> SelectResult<()> {
        match (self.outcome.take(), read) {
            (Some(outcome), _) => outcome,
            (None, Ok(())) => Ok(()),
            (None, Err(error)) if error.is_io() => Err(std::io::Error::from(error).into()),
            (None, Err(error)) => Err(SelectError::new("JSONParsingError", describe(self, &error))),
        }
    }
}

impl<'de> DeserializeSeed<'de> for OnPath<'_, '_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        let Self(walk, []) = self else { return json.deserialize_any(self) };
        walk.left.renew(RECORD_MAX_BYTES as u64);
        let text = Box::<RawValue>::deserialize(json)?;
        walk.reserve_for::<D::Error>(text.get().as_bytes())?;
        match json_record::parse(text.get().as_bytes()) {
            Ok(record) => walk.take(Some(&record)),
            Err(error) => Err(de::Error::custom(format!("{error} of the record that ends"))),
        }
    }
}

/// A path finds no records in a scalar.
macro_rules! skip_scalars {
    ($($method:ident($($kind:ty)?);)*) => {$(
        fn $method<E: de::Error>(self $(, _: $kind)?) -> Result<(), E> {
            self.0.take(None)
        }
    )*};
}

impl<'de> Visitor<'de> for OnPath<'_, '_, '_> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("JSON")
    }

    skip_scalars! { visit_unit(); visit_bool(bool); visit_i64(i64); visit_u64(u64); visit_f64(f64); visit_str(&str); }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let Self(walk, steps) = self;
        let mut has_match = false;
        for index in 0.. {
            walk.left.renew(SKIPPED_MAX_BYTES);
            let is_on_path = [PathStep::Each, PathStep::Index(index)].contains(&steps[0]);
            let has_item = match is_on_path {
                true => items.next_element_seed(OnPath(walk, &steps[1..]))?.is_some(),
                false => items.next_element::<IgnoredAny>()?.is_some(),
            };
            if !has_item {
                break;
            }
            has_match |= is_on_path;
        }
        if has_match { Ok(()) } else { walk.take(None) }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let Self(walk, steps) = self;
        let mut has_match = false;
        let mut is_unconfirmed = false;
        loop {
            walk.left.renew(SKIPPED_MAX_BYTES);
            match members.next_key::<String>()? {
                None if is_unconfirmed => {
                    walk.unconfirmed_names -= 1;
                    return walk.stop_if_done();
                }
                None if has_match => return Ok(()),
                None => return walk.take(None),
                Some(name) if steps[0] == PathStep::Each || steps[0].names(&name) => {
                    if let PathStep::Name { text, .. } = &steps[0] {
                        if has_match && !is_unconfirmed && name != *text {
                            members.next_value::<IgnoredAny>()?;
                            continue;
                        }
                        // The records of the earlier match have already left.
                        if has_match {
                            return Err(walk.stop(Err(ambiguous(text))));
                        }
                        is_unconfirmed = name != *text;
                        walk.unconfirmed_names += u32::from(is_unconfirmed);
                    }
                    has_match = true;
                    members.next_value_seed(OnPath(walk, &steps[1..]))?;
                }
                Some(_) => drop(members.next_value::<IgnoredAny>()?),
            }
        }
    }
}
