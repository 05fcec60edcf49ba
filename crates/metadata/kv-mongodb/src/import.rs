//! Makes an empty store, and fills one from another: see [`kv::Kv::import`].

use std::collections::BTreeMap;
use std::convert::identity;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kv::engine::SessionRecord;
use kv::{Event, Import, KvError, SessionInfo, Slices};
use mongodb::bson::doc;
use types::Revision;

use crate::rows::{FILLING, FORMAT, Head, MARK, READY, Row, record_id};
use crate::shared::Shared;
use crate::wire::{Fault, Statement, Until, View, fields};

pub(crate) fn written() -> KvError {
    KvError::Unavailable(
        "the MongoDB store was written before, or is being filled: fill an empty database"
            .to_owned(),
    )
}

fn mark(state: &'static [u8]) -> Row {
    Row::new(MARK.to_owned(), FORMAT, state)
}

impl Shared {
    /// Makes the store if there is none, and refuses one that cannot be used. Several processes may do it at once.
    pub(crate) async fn prepare(&self) -> Result<(), KvError> {
        let wire = &self.wire;
        let read = || async {
            wire.fetch(
                &mut wire.session().await?,
                vec![MARK.to_owned()],
                View::Linearizable,
                identity,
            )
            .await
        };
        let why = match self.repeatedly(Slices::CONTROL, read).await?.remove(MARK).flatten() {
            None => return self.persist(|| async { Ok(self.create().await) }).await,
            Some(row) if row.number != FORMAT => format!("it has format {}, and this program knows only {FORMAT}", row.number),
            Some(row) if row.value.as_deref() != Some(READY) => {
                "it is being filled, or holds only a part of a copy that was given up: drop the database then".to_owned()
            }
            Some(_) => return self.repeatedly(Slices::CONTROL, || self.locate_slices()).await,
        };
        Err(KvError::Unavailable(why))
    }

    async fn create(&self) -> Result<(), Fault> {
        self.wire.shard_collection().await?;
        let heads = Slices::ALL.iter().map(|slice| Row::of_head(slice, &Head::default()));
        let insert = |row: Row| {
            Statement::update(doc! { "_id": &row.id }, doc! { "$setOnInsert": fields(&row) }, true)
        };
        self.wire.write_alone("update", heads.map(insert).collect(), Until::Durable).await?;
        self.wire.write_alone("update", vec![insert(mark(READY))], Until::Durable).await?;
        self.locate_slices().await
    }
}

pub(crate) async fn begin(shared: &Arc<Shared>) -> Result<Box<dyn Import>, KvError> {
    let mut ready = fields(&mark(READY));
    ready.insert("_id", MARK);
    // Not repeated on a doubt: a store that was marked twice looks written.
    if shared
        .wire
        .write_alone(
            "update",
            vec![Statement::update(ready, fields(&mark(FILLING)), false)],
            Until::Durable,
        )
        .await?
        == 0
    {
        return Err(written());
    }
    shared.is_filling.store(true, Ordering::Relaxed);
    Ok(Box::new(Filling { shared: shared.clone(), newest: Revision(0) }))
}

struct Filling {
    shared: Arc<Shared>,
    newest: Revision,
}

impl Filling {
    async fn write(
        &self,
        verb: &'static str,
        statements: impl Fn() -> Vec<Statement>,
    ) -> Result<(), KvError> {
        let write =
            || async { Ok(self.shared.wire.write_alone(verb, statements(), Until::Durable).await) };
        self.shared.persist(write).await.map(drop)
    }

    async fn put(&self, rows: Vec<Row>) -> Result<(), KvError> {
        self.write("update", || rows.iter().map(Statement::put).collect()).await
    }
}

#[async_trait::async_trait]
impl Import for Filling {
    async fn apply(&mut self, events: Vec<Event>) -> Result<(), KvError> {
        self.newest = events.iter().map(|event| event.revision).fold(self.newest, Revision::max);
        let last: BTreeMap<String, Event> =
            events.into_iter().map(|event| (record_id(&event.key), event)).collect();
        let row = |(id, event): (&String, &Event)| {
            Some(Row::new(id.clone(), event.revision.0, event.value.clone()?))
        };
        self.put(last.iter().filter_map(row).collect()).await?;
        let deleted = || {
            last.iter()
                .filter(|(_, event)| event.value.is_none())
                .map(|(id, _)| Statement::delete(id))
                .collect()
        };
        self.write("delete", deleted).await
    }

    async fn finish(
        self: Box<Self>,
        revision: Revision,
        sessions: Vec<SessionInfo>,
    ) -> Result<(), KvError> {
        if revision < self.newest {
            return Err(KvError::Corrupt(format!(
                "a record has revision {}, which is newer than the store's, {revision}",
                self.newest
            )));
        }
        let epoch = self.shared.runtime.entropy.nonzero_u64();
        let head = Head {
            revision,
            epoch,
            log_floor: revision.0,
            log_mark: revision.0,
            ..Head::default()
        };
        let sessions = sessions
            .into_iter()
            .map(|info| Row::of_session(&SessionRecord::without_outcomes(info)));
        self.put(
            sessions.chain(Slices::ALL.iter().map(|slice| Row::of_head(slice, &head))).collect(),
        )
        .await?;
        self.put(vec![mark(READY)]).await?;
        self.shared.is_filling.store(false, Ordering::Relaxed);
        Ok(())
    }
}
