//! What belongs to no table; transactions that were made; and work that waits.

use std::collections::BTreeSet;

use kv::{Cursor, Key, KeyRange, KvError, Step};
use types::{TableId, Token};

use super::{Checker, ProblemKind};
use crate::schema::job::{self, Job};
use crate::schema::place::all_of;
use crate::schema::{Kind, site_log, table, transaction};

/// Where the kind stands in a data key.
const KIND_AT: usize = 1 + Token::LEN;

/// What is found on the way over all data.
#[derive(Default)]
struct Found {
    /// Tables that have records, and are not there.
    strays: BTreeSet<TableId>,
    /// Kinds that this program does not know.
    unknown: BTreeSet<u8>,
    problems: Vec<(ProblemKind, String)>,
}

impl Checker<'_> {
    /// What is still to be done for indexes and streams.
    pub(super) async fn jobs(&mut self) -> Result<(), KvError> {
        let all = job::all().map_err(|error| KvError::Corrupt(error.to_string()))?;
        let mut jobs = Cursor::new(self.reader, KeyRange::prefix(&all));
        while let Some(entry) = jobs.next().await? {
            if job::index_of(&entry.key).is_none() || Job::decode(&entry.value).is_none() {
                let key = entry.key.as_bytes().escape_ascii();
                let message = format!("The work that {key} stands for is not known.");
                self.problem(ProblemKind::Undecodable, None, message);
            }
        }
        Ok(())
    }

    /// Leaps over all records of objects and over those of tables that there are.
    pub(super) async fn strays(&mut self) -> Result<(), KvError> {
        let [_, data] = Key::spaces();
        let (mut found, tables) = (Found::default(), &self.tables);
        let is_known = |id| tables.contains(&id);
        let mut look = |key: &[u8], value: &[u8], _| found.look(key, value, is_known);
        self.reader.visit(&KeyRange::prefix(&data), &mut look).await?;
        for (kind, message) in found.problems {
            self.problem(kind, None, message);
        }
        for kind in found.unknown {
            let message = format!(
                "There are records of kind {kind:#04x}, which this program does not know; they were not checked."
            );
            self.problem(ProblemKind::UnknownRecord, None, message);
        }
        for id in found.strays {
            let dropped =
                table::dropped(id).map_err(|error| KvError::Corrupt(error.to_string()))?;
            // What is being removed is work that waits.
            if !self.is_uncertain && self.reader.get(&dropped).await?.is_none() {
                let message = format!("There is no table {id}, but there are records of it.");
                self.problem(ProblemKind::Stray, None, message);
            }
        }
        Ok(())
    }
}

impl Found {
    /// Looks at a record, and says where the next one is that may be of interest.
    fn look(&mut self, key: &[u8], value: &[u8], is_known: impl Fn(TableId) -> bool) -> Step {
        let Some((head, &[byte, ref rest @ ..])) = key.split_at_checked(KIND_AT) else {
            return Step::Next;
        };
        let of_kind = |kind: u8| Key::new([head, &[kind]].concat());
        if byte < Kind::Item as u8 {
            return of_kind(Kind::Item as u8).map_or(Step::Next, Step::SeekTo);
        }
        if byte == transaction::KIND {
            if !transaction::is_key(key) {
                self.is_no_key(key);
            } else if transaction::decode(value).is_none() {
                let message =
                    format!("The transaction at {} does not decode.", types::hex::encode(key));
                self.problems.push((ProblemKind::Undecodable, message));
            }
            return Step::Next;
        }
        if byte == site_log::KIND {
            if site_log::revision_of(key).is_none() {
                self.is_no_key(key);
            } else if site_log::Header::split(value).is_none() {
                let key = types::hex::encode(key);
                let message = format!("The change for the standby at {key} does not decode.");
                self.problems.push((ProblemKind::Undecodable, message));
            }
            return Step::Next;
        }
        let Some(kind) = Kind::ALL.into_iter().find(|kind| *kind as u8 == byte) else {
            self.unknown.insert(byte);
            return of_kind(byte).map_or(Step::Next, |key| Step::SeekTo(key.prefix_end()));
        };
        let id = rest.first_chunk().map(|id| TableId::new(u64::from_be_bytes(*id)));
        match id.map(|id| (id, all_of(id, kind))) {
            Some((id, all)) if key.starts_with(all.start().as_bytes()) => {
                if !is_known(id) {
                    self.strays.insert(id);
                }
                Step::SeekTo(all.end().clone())
            }
            _ => {
                self.is_no_key(key);
                Step::Next
            }
        }
    }

    fn is_no_key(&mut self, key: &[u8]) {
        let message = format!("The key {} is that of no record.", types::hex::encode(key));
        self.problems.push((ProblemKind::Key, message));
    }
}
