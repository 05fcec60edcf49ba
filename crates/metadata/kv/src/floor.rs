//! Lets the reads of one request share one proof of freshness.
//!
//! A linearizable read of replicas costs a round of messages. It shows all that was acknowledged before the request began, and
//! so does every later revision. The request's next reads are therefore linearizable at any replica that has this revision.

use parking_lot::Mutex;
use types::Revision;

use crate::{Direction, Key, KeyRange, Kv, KvError, Page, Versioned};

/// The oldest revision that a request may be shown; by default unknown. It holds only for the request whose read gave it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadFloor(Option<Revision>);

impl ReadFloor {
    /// For an engine: `revision` includes all that was acknowledged before the request began.
    pub fn at(revision: Revision) -> Self {
        Self(Some(revision))
    }

    /// `None`: the next read must find out.
    pub fn revision(self) -> Option<Revision> {
        self.0
    }

    /// A floor that also includes `revision`.
    #[must_use]
    pub fn including(self, revision: Revision) -> Self {
        Self(self.0.map(|floor| floor.max(revision)))
    }
}

/// Reads the live store for one request. No read shows an older revision than the floor, or than a read that has returned.
pub struct RequestReader<'a> {
    kv: &'a dyn Kv,
    floor: Mutex<ReadFloor>,
}

impl<'a> RequestReader<'a> {
    /// With an unknown `floor`, each read proves its own freshness.
    pub fn new(kv: &'a dyn Kv, floor: ReadFloor) -> Self {
        Self { kv, floor: Mutex::new(floor) }
    }

    /// See [`Kv::get`].
    ///
    /// # Errors
    /// Those of the store.
    pub async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        let floor = *self.floor.lock();
        if floor.revision().is_none() {
            return self.kv.get(key).await;
        }
        let (mut found, shown) = self.kv.multi_get_from(std::slice::from_ref(key), floor).await?;
        self.raise(shown);
        Ok(found.pop().flatten())
    }

    /// See [`Kv::scan`].
    ///
    /// # Errors
    /// Those of the store.
    pub async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        let floor = *self.floor.lock();
        let (page, shown) = self.kv.scan_from(range, limit, direction, floor).await?;
        self.raise(shown);
        Ok(page)
    }

    /// After a read at an unknown revision the floor stays unknown: only a fresh read is certain to be as new.
    fn raise(&self, shown: ReadFloor) {
        let mut floor = self.floor.lock();
        *floor = shown.revision().map(|revision| floor.including(revision)).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Memory;

    #[tokio::test]
    async fn a_read_at_an_unknown_revision_ends_the_floor() {
        let kv = Memory::new();
        let reader = RequestReader::new(&*kv, ReadFloor::at(Revision(3)));
        reader.raise(ReadFloor::at(Revision(5)));
        reader.raise(ReadFloor::at(Revision(4)));
        assert_eq!(*reader.floor.lock(), ReadFloor::at(Revision(5)));
        let range = KeyRange::prefix(&Key::control("/a/").expect("a key"));
        reader.scan(&range, 1, Direction::Forward).await.expect("answers");
        reader.raise(ReadFloor::at(Revision(6)));
        assert_eq!(*reader.floor.lock(), ReadFloor::default());
    }
}
