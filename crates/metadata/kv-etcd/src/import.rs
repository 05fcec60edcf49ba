//! Filling an empty store: see [`kv::Kv::import`]. While that goes on, `PREFIX/state` says so, and every other
//! change is refused; other processes must not have it open, for they would read a part. No history is made for
//! watchers: what came before is told to them as compacted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kv::engine::SessionRecord;
use kv::{Event, Import, Key, KvError, SessionInfo, Versioned};
use types::Revision;

use super::Shared;
use super::client::{CallError, Compare, RequestOp, TXN, TxnRequest};
use super::layout::encode_record;
use super::record::{State, StoredSession};
use super::store::misconfigured;

/// An import under way.
pub(super) struct EtcdImport {
    shared: Arc<Shared>,
    state: State,
    /// The transaction that put the state; it stays the newest of the engine's until the end.
    state_put_by: i64,
}

impl EtcdImport {
    /// Marks a store that was never written as being filled.
    pub(super) async fn begin(shared: Arc<Shared>) -> Result<Self, KvError> {
        let store = &shared.store;
        let (state, put_by, at) = store.state().await?;
        let refuse = |why: &str| {
            Err(KvError::Unavailable(format!(
                "the store below {} cannot be filled: {why}; use an empty prefix",
                store.options.prefix
            )))
        };
        if state.importing.is_some() {
            return refuse("somebody else fills it, or an attempt was not finished");
        }
        if state.revision > 0 || !store.sessions(at).await?.is_empty() {
            return refuse("something was written to it before");
        }
        let attempt = format!("{:032x}", shared.entropy.u128());
        let state = State { importing: Some(attempt), ..state };
        let mut import = Self { shared, state, state_put_by: put_by };
        import.put_state(Vec::new()).await?;
        import.shared.store.importing.store(true, Ordering::Release);
        Ok(import)
    }

    /// Writes, on the condition that nobody else did.
    async fn write(&self, ops: Vec<RequestOp>) -> Result<i64, KvError> {
        let store = &self.shared.store;
        let key = State::key(&store.layout);
        let ask = TxnRequest {
            compare: vec![Compare::unchanged(key, self.state_put_by)],
            success: ops,
            failure: Vec::new(),
        };
        // Repeated without doubt: its puts are the same again, and the state is compared each time.
        let answer = store.client.read(&TXN, &ask).await.map_err(|error| match error {
            CallError::TooBig(why) => misconfigured(&why),
            other => other.of_read(),
        })?;
        if answer.succeeded {
            return Ok(answer.header.map_or(0, |header| header.revision));
        }
        Err(KvError::Unavailable(
            "another process wrote to the store while it was being filled".to_owned(),
        ))
    }

    /// Moves the state on. Its reply may be lost, and then what is there tells.
    async fn put_state(&mut self, mut ops: Vec<RequestOp>) -> Result<(), KvError> {
        let store = &self.shared.store;
        ops.push(RequestOp::put(State::key(&store.layout), self.state.encode()));
        match self.write(ops).await {
            Ok(put_by) => self.state_put_by = put_by,
            Err(error) => {
                let (state, put_by, _) = store.state().await?;
                if state != self.state {
                    return Err(error);
                }
                self.state_put_by = put_by;
            }
        }
        Ok(())
    }

    /// Writes operations in as many transactions as they take.
    async fn write_all(&self, ops: Vec<RequestOp>) -> Result<(), KvError> {
        use prost::Message;
        let options = &self.shared.store.options;
        let mut chunk = Vec::new();
        let mut bytes = 0;
        for op in ops {
            let len = op.encoded_len() + 16;
            let is_full = chunk.len() + 1 >= options.max_txn_ops;
            if is_full || bytes + len > options.max_request_bytes - options.max_request_bytes / 8 {
                self.write(std::mem::take(&mut chunk)).await?;
                bytes = 0;
            }
            bytes += len;
            chunk.push(op);
        }
        if chunk.is_empty() { Ok(()) } else { self.write(chunk).await.map(drop) }
    }
}

#[async_trait::async_trait]
impl Import for EtcdImport {
    async fn apply(&mut self, events: Vec<Event>) -> Result<(), KvError> {
        let layout = &self.shared.store.layout;
        // Of a key that comes twice the later counts, and a transaction takes it but once.
        let mut newest: BTreeMap<Key, Option<Versioned>> = BTreeMap::new();
        for event in events {
            let Event { key, value, revision } = event;
            newest.insert(key, value.map(|value| Versioned { value, revision }));
        }
        let op = |(key, record): (Key, Option<Versioned>)| match record {
            Some(found) => {
                let stored = encode_record(&key, &found.value, found.revision);
                RequestOp::put(layout.key(&key), stored)
            }
            None => RequestOp::delete(layout.key(&key)),
        };
        let ops = newest.into_iter().map(op).collect();
        self.write_all(ops).await
    }

    async fn finish(
        mut self: Box<Self>,
        revision: Revision,
        sessions: Vec<SessionInfo>,
    ) -> Result<(), KvError> {
        let layout = &self.shared.store.layout;
        let op = |info: SessionInfo| {
            let key = StoredSession::key(layout, info.id);
            // The outcomes stayed where they were.
            RequestOp::put(key, StoredSession::encode(&SessionRecord::without_outcomes(info)))
        };
        let ops = sessions.into_iter().map(op).collect();
        self.write_all(ops).await?;
        self.state.importing = None;
        (self.state.revision, self.state.history_floor) = (revision.0, revision.0);
        self.put_state(Vec::new()).await?;
        self.shared.store.importing.store(false, Ordering::Release);
        Ok(())
    }
}
