//! Changes that streams tell.

use kv::{Cursor, Entry, KeyRange, KvError};

use super::indexes::numbers;
use super::{Checker, ProblemKind, shown};
use crate::codec;
use crate::engine::cached_table::CachedTable;
use crate::schema::Kind;
use crate::schema::change::{self, Position};
use crate::schema::place::{changes, place_of_change};

/// A change that was read in part, and the parts that are still to come.
type Pending = Option<(Position, Vec<u8>)>;

impl Checker<'_> {
    /// Checks all changes of a table's streams.
    pub(super) async fn changes(&mut self, known: &CachedTable) -> Result<(), KvError> {
        let all = |number| KeyRange::prefix(&changes(known.table.id, number));
        let behind = |number| all(number).end().clone();
        let (numbers, short) = numbers(self.reader, known, Kind::Change, behind).await?;
        self.short_keys(known, short);
        for number in numbers {
            if number < crate::schema::place::FIRST_LOG
                && !known
                    .table
                    .settings
                    .streams
                    .iter()
                    .any(|stream| stream.shards().contains(&number))
            {
                let message =
                    format!("There are changes of stream {number}, which it does not have.");
                self.problem(ProblemKind::Stray, Some(&known.place), message);
                continue;
            }
            let mut parts = Cursor::new(self.reader, all(number));
            let mut pending = None;
            while let Some(entry) = parts.next().await? {
                if read(known, &entry, &mut pending).is_none() {
                    let message = format!(
                        "The change at {} cannot be read, or the one before it lacks a part.",
                        shown(&entry.key)
                    );
                    self.problem(ProblemKind::ChangeUnreadable, Some(&known.place), message);
                }
            }
            if pending.is_some() {
                let message = format!("The last change of stream {number} lacks a part.");
                self.problem(ProblemKind::ChangeUnreadable, Some(&known.place), message);
            }
        }
        Ok(())
    }
}

/// Reads a part of a change. `None` when it cannot be read, or follows one that is not whole.
fn read(known: &CachedTable, entry: &Entry, pending: &mut Pending) -> Option<()> {
    let begun = pending.take();
    let (at, part) = place_of_change(&entry.key)?;
    let plain = known.open_change(&entry.key, &entry.value).ok()?;
    let before = begun.as_ref().is_none_or(|(begun, _)| *begun == at);
    if part == 0 {
        let (_, missing) = change::decode(&plain)?;
        *pending = Some((at, missing));
    } else {
        codec::decode(&plain).ok()?;
        // Without a beginning it is what is left of a change that is being forgotten.
        *pending = begun.filter(|(begun, _)| *begun == at);
        pending.iter_mut().for_each(|(_, missing)| missing.retain(|missing| *missing != part));
    }
    pending.take_if(|(_, missing)| missing.is_empty());
    before.then_some(())
}
