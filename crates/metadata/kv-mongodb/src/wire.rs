//! The commands on the collection, and what their failures mean.

use std::collections::HashMap;

use bytes::Bytes;
use kv::engine::remote::{PEEK_BYTES, Trouble};
use kv::{BatchTooLarge, Direction, KvError};
use mongodb::bson::spec::BinarySubtype;
use mongodb::bson::{Binary, Bson, Document, RawDocument, Timestamp, doc};
use mongodb::error::ErrorKind;
use mongodb::{Client, ClientSession, Database};

use crate::rows::{Ids, Row};

pub(crate) const COLLECTION: &str = "records";
/// The ids of one query, and the bytes of one write. A command may have 16 MiB.
const IDS_AT_ONCE: usize = 1024;
const COMMAND_BYTES: usize = 6 << 20;

/// Why a command came to nothing.
#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// Another transaction has written the same document.
    Conflict,
    /// The history of this time is gone.
    Expired,
    /// The transaction does not fit into the server's cache.
    TooBig,
    Damaged(String),
    /// The user lacks a right, or an operator has blocked writes.
    Denied(String),
    /// A repetition may succeed.
    Away(String),
}

impl Fault {
    fn of_code(code: i32, message: &str) -> Self {
        match code {
            112 => Self::Conflict,
            239 | 250 => Self::Expired,
            // Unauthorized, UserWritesBlocked, and the code of Atlas's own refusals.
            13 | 371 | 8000 => {
                // The rest quotes the command, with its records.
                let cause = message.split(" to execute command").next().unwrap_or_default();
                Self::Denied(format!("MongoDB refuses: {cause:.300}"))
            }
            388 => Self::TooBig,
            _ => Self::Away(format!("MongoDB answers: {message:.300}")),
        }
    }
}

impl From<mongodb::error::Error> for Fault {
    fn from(error: mongodb::error::Error) -> Self {
        match &*error.kind {
            ErrorKind::Command(refusal) => Self::of_code(refusal.code, &refusal.message),
            other => Self::Away(format!("MongoDB cannot be used: {:.600}", other.to_string())),
        }
    }
}

impl From<KvError> for Fault {
    fn from(error: KvError) -> Self {
        match error {
            KvError::Corrupt(why) => Self::Damaged(why),
            other => Self::Away(other.to_string()),
        }
    }
}

impl From<Fault> for KvError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Conflict => Self::Unavailable("other processes were first".to_owned()),
            Fault::Expired => Self::SnapshotExpired,
            Fault::TooBig => BatchTooLarge::Bytes(types::limits::KV_BATCH_MAX_BYTES).into(),
            Fault::Damaged(why) => Self::Corrupt(why),
            Fault::Away(why) | Fault::Denied(why) => Self::Unavailable(why),
        }
    }
}

impl From<Fault> for Trouble {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Conflict | Fault::Expired => Self::Raced,
            Fault::TooBig => Self::TooBig(fault.into()),
            Fault::Damaged(_) | Fault::Denied(_) => Self::Refused(fault.into()),
            Fault::Away(why) => Self::Retry(why),
        }
    }
}

/// What a query sees.
#[derive(Clone, Copy)]
pub(crate) enum View {
    /// The session's transaction, or else whatever the primary has.
    Plain,
    /// Everything that was acknowledged. Afterwards the session has a time that covers it.
    Linearizable,
    At(Timestamp),
}

/// A query.
pub(crate) struct Find(Document);

impl Find {
    pub(crate) fn matching(filter: Document, limit: usize) -> Self {
        let limit = i64::try_from(limit).unwrap_or(i64::MAX);
        Self(
            doc! { "find": COLLECTION, "filter": filter, "limit": limit, "batchSize": limit.min(1 << 20) },
        )
    }

    pub(crate) fn range(ids: &Ids, limit: usize, way: Direction) -> Self {
        let mut find = Self::matching(within(ids), limit);
        find.0.insert("sort", doc! { "_id": if way == Direction::Forward { 1 } else { -1 } });
        find
    }

    /// Leaves out the values of records, unless they may be counters.
    pub(crate) fn peeking(mut self) -> Self {
        let is_long = doc! { "$gt": [{ "$binarySize": "$v" }, PEEK_BYTES as i32] };
        let is_record = doc! { "$eq": [{ "$substrBytes": ["$_id", 1, 1] }, "r"] };
        self.0.insert(
            "projection",
            doc! { "r": 1, "v": { "$cond": [{ "$and": [is_record, is_long] }, "$$REMOVE", "$v"] } },
        );
        self
    }
}

pub(crate) fn within(ids: &Ids) -> Document {
    doc! { "_id": { "$gte": &ids.start, "$lt": &ids.end } }
}

/// A statement of a write, with its size.
pub(crate) struct Statement(Document, usize);

impl Statement {
    pub(crate) fn put(row: &Row) -> Self {
        let bytes = row.id.len() + row.value.as_ref().map_or(0, Bytes::len);
        Self(doc! { "q": { "_id": &row.id }, "u": fields(row), "upsert": true }, bytes)
    }

    pub(crate) fn update(filter: Document, change: Document, upsert: bool) -> Self {
        Self(doc! { "q": filter, "u": change, "upsert": upsert }, 0)
    }

    pub(crate) fn delete(id: &str) -> Self {
        Self(doc! { "q": { "_id": id }, "limit": 1 }, id.len())
    }

    pub(crate) fn delete_all(filter: Document) -> Self {
        Self(doc! { "q": filter, "limit": 0 }, 0)
    }
}

/// The fields of a document, without its id.
pub(crate) fn fields(row: &Row) -> Document {
    let bytes = row.value.as_deref().unwrap_or_default().to_vec();
    doc! { "r": row.number.cast_signed(), "v": Binary { subtype: BinarySubtype::Generic, bytes } }
}

/// When a write is answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Until {
    /// A majority has it on disk.
    Durable,
    /// The primary has it on disk.
    Synced,
    /// The primary has it. Only for hints and for clean-ups.
    Taken,
    /// It is part of the session's transaction.
    Commit,
}

/// Documents by their ids; `None` for those that are absent.
pub(crate) type Found = HashMap<String, Option<Row>>;

/// The way to one store.
#[derive(Clone)]
pub(crate) struct Wire {
    pub(crate) client: Client,
    pub(crate) database: Database,
    /// What the server calls the processes of this store.
    pub(crate) name: String,
    pub(crate) is_sharded: bool,
}

fn row_of(document: &RawDocument) -> Option<Row> {
    let value = document.get_binary("v").ok().map(|binary| Bytes::copy_from_slice(binary.bytes));
    let number = document.get_i64("r").ok()?.cast_unsigned();
    Some(Row { id: document.get_str("_id").ok()?.to_owned(), number, value })
}

impl Wire {
    pub(crate) async fn session(&self) -> Result<ClientSession, Fault> {
        Ok(self.client.start_session().causal_consistency(false).await?)
    }

    /// Stops behind the document that reaches `max_bytes`.
    pub(crate) async fn find(
        &self,
        session: &mut ClientSession,
        Find(mut command): Find,
        view: View,
        max_bytes: usize,
    ) -> Result<Vec<Row>, Fault> {
        let concern = match view {
            View::Plain => None,
            View::Linearizable => Some(doc! { "level": "linearizable" }),
            View::At(time) => Some(doc! { "level": "snapshot", "atClusterTime": time }),
        };
        command.extend(concern.map(|concern| ("readConcern".to_owned(), concern.into())));
        // The server ends what its client has given up.
        command.insert("maxTimeMS", 30_000);
        let mut cursor = self.database.run_cursor_command(command).session(&mut *session).await?;
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while bytes < max_bytes && cursor.advance(session).await? {
            let foreign = || {
                Fault::Damaged(format!(
                    "the collection {COLLECTION} holds another program's document"
                ))
            };
            let row = row_of(cursor.current()).ok_or_else(foreign)?;
            bytes += row.value.as_ref().map_or(0, Bytes::len);
            rows.push(row);
        }
        Ok(rows)
    }

    pub(crate) async fn all_in(&self, ids: &Ids, view: View) -> Result<Vec<Row>, Fault> {
        self.find(
            &mut self.session().await?,
            Find::range(ids, usize::MAX >> 33, Direction::Forward),
            view,
            usize::MAX,
        )
        .await
    }

    /// The documents with these ids. `shape` may narrow the query.
    pub(crate) async fn fetch(
        &self,
        session: &mut ClientSession,
        ids: Vec<String>,
        view: View,
        shape: fn(Find) -> Find,
    ) -> Result<Found, Fault> {
        let mut found = Found::with_capacity(ids.len());
        for ids in ids.chunks(IDS_AT_ONCE) {
            let find = shape(Find::matching(doc! { "_id": { "$in": ids } }, ids.len()));
            found.extend(ids.iter().map(|id| (id.clone(), None)));
            let rows = self.find(session, find, view, usize::MAX).await?;
            found.extend(rows.into_iter().map(|row| (row.id.clone(), Some(row))));
        }
        Ok(found)
    }

    /// Runs statements of `update` or `delete` in any order. Returns how many documents matched.
    pub(crate) async fn write(
        &self,
        session: &mut ClientSession,
        verb: &'static str,
        statements: Vec<Statement>,
        until: Until,
    ) -> Result<usize, Fault> {
        let (mut rest, mut matched) = (statements.into_iter().peekable(), 0);
        while rest.peek().is_some() {
            let mut bytes = 0;
            let mut has_room = |Statement(_, size): &Statement| {
                bytes += size + 128;
                bytes <= COMMAND_BYTES
            };
            let some: Vec<Bson> =
                std::iter::from_fn(|| rest.next_if(&mut has_room)).map(|it| it.0.into()).collect();
            let mut command = doc! { verb: COLLECTION, format!("{verb}s"): some, "ordered": false, "maxTimeMS": 30_000 };
            match until {
                Until::Durable => {
                    command.insert("writeConcern", doc! { "w": "majority", "j": true })
                }
                Until::Synced => command.insert("writeConcern", doc! { "w": 1, "j": true }),
                Until::Taken => command.insert("writeConcern", doc! { "w": 1 }),
                Until::Commit => None,
            };
            let reply = self.database.run_command(command).session(&mut *session).await?;
            let failed =
                reply.get_array("writeErrors").ok().and_then(|all| all.first()?.as_document());
            if let Some(error) = failed.or(reply.get_document("writeConcernError").ok()) {
                return Err(Fault::of_code(
                    error.get_i32("code").unwrap_or(0),
                    error.get_str("errmsg").unwrap_or(""),
                ));
            }
            matched += integer(&reply, "n") as usize;
        }
        Ok(matched)
    }

    /// As [`Self::write`], outside of any transaction.
    pub(crate) async fn write_alone(
        &self,
        verb: &'static str,
        statements: Vec<Statement>,
        until: Until,
    ) -> Result<usize, Fault> {
        self.write(&mut self.session().await?, verb, statements, until).await
    }

    pub(crate) async fn admin(&self, command: Document) -> Result<Document, Fault> {
        Ok(self.client.database("admin").run_command(command).await?)
    }

    /// All results of a query in another database, or of an aggregation.
    pub(crate) async fn list(
        &self,
        database: &str,
        command: Document,
    ) -> Result<Vec<Document>, Fault> {
        let (mut cursor, mut all) =
            (self.client.database(database).run_cursor_command(command).await?, Vec::new());
        while cursor.advance().await? {
            all.push(cursor.deserialize_current()?);
        }
        Ok(all)
    }
}

/// A number of any of BSON's types; 0 if it is absent.
pub(crate) fn integer(document: &Document, name: &str) -> u64 {
    match document.get(name) {
        Some(Bson::Int32(number)) => u64::try_from(*number).unwrap_or(0),
        Some(Bson::Int64(number)) => u64::try_from(*number).unwrap_or(0),
        Some(Bson::Double(number)) => *number as u64,
        _ => 0,
    }
}
