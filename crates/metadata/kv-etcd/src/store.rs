//! The turns at being the only writer: reads of a group at one revision of etcd, and the one transaction that
//! compares `PREFIX/state` and writes. Not here: what goes into that transaction, see `draft.rs`.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use kv::engine::queue::Bounds;
use kv::engine::remote::{
    Fetched, FetchedRange, GoneBack, Needs, RemoteStore, Trouble, forgettable,
};
use kv::engine::{Decided, Demand, SessionRecord};
use kv::{Key, KvError, Write};
use types::{BatchId, Revision, SessionId};

use super::client::{
    CallError, Client, Compare, KeyValue, RANGE, RangeRequest, RangeResponse, RequestOp, TXN,
    TxnRequest, TxnResponse, full, refused,
};
use super::draft::Draft;
use super::gets::Gets;
use super::layout::{Layout, damaged, decode_record};
use super::options::EtcdOptions;
use super::record::{Block, State, StoredSession};
use super::seen::{Asked, Seen};

/// Sessions whose outcomes are forgotten by one transaction, at most.
const FORGET_AT_ONCE: usize = 4;

/// A store in etcd.
pub(super) struct EtcdStore {
    pub(super) client: Client,
    pub(super) layout: Layout,
    pub(super) options: EtcdOptions,
    /// The identity of the store that was opened.
    pub(super) identity: String,
    /// Whether it is being filled.
    pub(super) importing: AtomicBool,
    /// The newest that etcd has shown.
    pub(super) seen: Seen,
    /// How long values are, about: for scans. 0 before the first.
    pub(super) value_bytes: AtomicUsize,
    /// Gets that wait.
    pub(super) gets: Gets,
}

/// A turn: what was read, and as of when.
pub(super) struct Turn {
    /// The revision of etcd that everything is read at.
    pub(super) at: i64,
    /// The transaction that put the state.
    pub(super) state_put_by: i64,
    pub(super) state: State,
    /// Blocks of outcomes by their keys.
    pub(super) blocks: HashMap<Bytes, Block>,
    /// Keys that were found in ranges, each list without gaps.
    pub(super) runs: Vec<Vec<Key>>,
}

/// What an operation of a read is for.
enum Want<'a> {
    Record(&'a Key),
    Range(&'a kv::KeyRange),
    Session(SessionId),
    Outcome(BatchId),
}

/// The answer to one read.
pub(super) struct Found {
    pub(super) kvs: Vec<KeyValue>,
    pub(super) more: bool,
}

/// A failed call of a turn that has written nothing.
pub(super) fn trouble(error: CallError) -> Trouble {
    match error {
        CallError::Away(why) | CallError::Lost(why) => Trouble::Retry(why),
        CallError::Compacted => Trouble::Retry("the history moved on".to_owned()),
        CallError::NoSpace(why) => Trouble::Refused(full(&why)),
        CallError::TooBig(why) => Trouble::TooBig(misconfigured(&why)),
        CallError::TooLong(why) => Trouble::TooBig(KvError::Unavailable(why)),
        CallError::WentBack(error) => Trouble::Refused(error),
        CallError::Refused(why) => Trouble::Refused(refused(&why)),
    }
}

/// That the servers take less than the options say.
pub(super) fn misconfigured(why: &str) -> KvError {
    KvError::Unavailable(format!(
        "etcd takes less at once than this store was told ({why}): set max-txn-ops and max-request-bytes in the \
         address to what the servers have as --max-txn-ops and --max-request-bytes"
    ))
}

impl EtcdStore {
    /// Reads keys, and checks that the answer is not older than what was seen before.
    pub(super) async fn range(&self, ask: &RangeRequest) -> Result<RangeResponse, CallError> {
        let asked = self.seen.asking();
        let answer = self.client.read(&RANGE, ask).await?;
        self.seen.answered(asked, answer.header.as_ref()).map_err(CallError::WentBack)?;
        Ok(answer)
    }

    /// As [`Self::range`], with several operations, none of which writes.
    async fn read_txn(&self, ask: &TxnRequest) -> Result<TxnResponse, CallError> {
        let asked = self.seen.asking();
        let answer = self.client.read(&TXN, ask).await?;
        self.seen.answered(asked, answer.header.as_ref()).map_err(CallError::WentBack)?;
        Ok(answer)
    }

    /// Reads all of it at one revision: that which is given, or the newest for 0. Also says which it was.
    pub(super) async fn read_all(
        &self,
        ops: Vec<RequestOp>,
        at: i64,
    ) -> Result<(i64, Vec<Found>), CallError> {
        let mut at = at;
        let mut most = self.options.max_txn_ops;
        let mut found = Vec::with_capacity(ops.len());
        while let Some(rest) = ops.get(found.len()..).filter(|rest| !rest.is_empty()) {
            let mut success = rest.iter().take(most).cloned().collect::<Vec<_>>();
            success.iter_mut().for_each(|op| op.read_at(at));
            let count = success.len();
            let ask = TxnRequest { success, ..TxnRequest::default() };
            let answer = match self.read_txn(&ask).await {
                Err(CallError::TooLong(_)) if count > 1 => {
                    most = count / 2;
                    continue;
                }
                answer => answer?,
            };
            if at == 0 {
                at = answer.header.map_or(0, |header| header.revision);
            }
            let ranges = answer.responses.into_iter().filter_map(|response| response.range);
            let before = found.len();
            found.extend(ranges.map(|range| Found { kvs: range.kvs, more: range.more }));
            if found.len() != before + count {
                let why = "an answer of etcd has another form than the request";
                return Err(CallError::Lost(why.to_owned()));
            }
        }
        Ok((at, found))
    }

    /// The state, the transaction that put it, and the revision of etcd that it was read at.
    pub(super) async fn state(&self) -> Result<(State, i64, i64), KvError> {
        let asked = self.seen.asking();
        let ask = RangeRequest { key: State::key(&self.layout), ..RangeRequest::default() };
        let answer = self.range(&ask).await.map_err(CallError::of_read)?;
        let now = answer.header.map_or(0, |header| header.revision);
        let kv = answer.kvs.first().ok_or_else(gone)?;
        let state = self.newest_state(asked, kv)?;
        Ok((state, kv.mod_revision, now))
    }

    fn newest_state(&self, asked: Asked, kv: &KeyValue) -> Result<State, KvError> {
        let state = State::decode(&kv.value)?;
        if state.store != self.identity {
            return Err(damaged("another store was made under the prefix of this one"));
        }
        self.seen.state(asked, &state)?;
        Ok(state)
    }

    /// All sessions.
    pub(super) async fn sessions(&self, at: i64) -> Result<Vec<SessionRecord>, KvError> {
        let (key, range_end) = StoredSession::all(&self.layout);
        let range = RangeRequest { key, range_end, revision: at, ..RangeRequest::default() };
        let answer = self.range(&range).await.map_err(CallError::of_read)?;
        let decode = |kv: &KeyValue| StoredSession::decode(&self.layout, &kv.key, &kv.value);
        answer.kvs.iter().map(decode).collect()
    }

    async fn fill(
        &self,
        turn: &mut Turn,
        needs: &Needs,
        into: &mut Fetched,
    ) -> Result<(), Trouble> {
        let (wants, ops) = self.plan(needs, turn.at);
        let (_, found) = self.read_all(ops, turn.at).await.map_err(trouble)?;
        into.expect(needs);
        for (want, found) in wants.into_iter().zip(found) {
            self.take(turn, want, found, into).map_err(Trouble::Refused)?;
        }
        Ok(())
    }

    fn plan<'a>(&self, needs: &'a Needs, at: i64) -> (Vec<Want<'a>>, Vec<RequestOp>) {
        let (mut wants, mut ops) = (Vec::new(), Vec::new());
        for key in &needs.keys {
            wants.push(Want::Record(key));
            ops.push(RequestOp::get(self.layout.key(key), at));
        }
        for (range, most) in &needs.ranges {
            let (key, range_end) = self.layout.range(range);
            let limit = i64::try_from(*most).unwrap_or(i64::MAX);
            let keys_only = true;
            wants.push(Want::Range(range));
            ops.push(RequestOp::range(RangeRequest {
                key,
                range_end,
                limit,
                keys_only,
                ..RangeRequest::default()
            }));
        }
        for id in &needs.sessions {
            wants.push(Want::Session(*id));
            ops.push(RequestOp::get(StoredSession::key(&self.layout, *id), at));
        }
        let mut last_block = None;
        for id in &needs.batches {
            // Neighbours in order share a block, which is read once.
            let block = Block::key(&self.layout, *id);
            if last_block.as_ref() != Some(&block) {
                wants.push(Want::Outcome(*id));
                ops.push(RequestOp::get(block.clone(), at));
                last_block = Some(block);
            }
        }
        (wants, ops)
    }

    fn take(
        &self,
        turn: &mut Turn,
        want: Want<'_>,
        found: Found,
        into: &mut Fetched,
    ) -> Result<(), KvError> {
        let first = found.kvs.first();
        match want {
            Want::Record(key) => {
                let Some(kv) = first else { return Ok(()) };
                let record = decode_record(key, &kv.value)?;
                into.records.insert(key.clone(), Some((record.revision, Some(record.value))));
            }
            Want::Range(range) => {
                let keys: Result<Vec<Key>, KvError> =
                    found.kvs.iter().map(|kv| self.layout.parse(&kv.key)).collect();
                let keys = keys?;
                turn.runs.push(keys.clone());
                into.ranges.insert(range.clone(), FetchedRange { keys, is_all: !found.more });
            }
            Want::Session(id) => {
                let Some(kv) = first else { return Ok(()) };
                let session = StoredSession::decode(&self.layout, &kv.key, &kv.value)?;
                into.sessions.insert(id, Some(session));
            }
            Want::Outcome(id) => {
                let block = first.map(|kv| Block::read(&kv.value)).transpose()?;
                turn.blocks.insert(Block::key(&self.layout, id), block.unwrap_or_default());
            }
        }
        Ok(())
    }

    /// Gives each batch what its block says.
    fn take_slots(&self, turn: &Turn, needs: &Needs, into: &mut Fetched) {
        for id in &needs.batches {
            let block = turn.blocks.get(&Block::key(&self.layout, *id));
            into.slots.insert(*id, block.and_then(|block| block.slot(id.sequence)));
        }
    }

    /// Sessions whose outcomes may go now that others end.
    async fn to_forget(
        &self,
        turn: &Turn,
        decided: &Decided,
    ) -> Result<Vec<SessionRecord>, Trouble> {
        let newest = Revision(turn.state.revision);
        let ends = decided.sessions.values().filter_map(|record| record.info.ended);
        if !ends.clone().any(|ended| ended > newest) {
            return Ok(Vec::new());
        }
        let mut sessions = self.sessions(turn.at).await.map_err(|error| match error {
            KvError::Corrupt(_) => Trouble::Refused(error),
            other => Trouble::Retry(other.to_string()),
        })?;
        let new = decided.sessions.values();
        let ended = sessions.iter().chain(new);
        let ended = ended.filter_map(|record| Some((record.info.ended?, record.info.id)));
        let old = forgettable(ended.collect());
        sessions.retain(|session| {
            let info = &session.info;
            old.contains(&info.id)
                && session.floor <= info.last_sequence
                && !decided.sessions.contains_key(&info.id)
                && !decided.forgotten.contains(&info.id)
        });
        sessions.truncate(FORGET_AT_ONCE);
        Ok(sessions)
    }
}

fn being_filled() -> KvError {
    KvError::Unavailable("the store is being filled".to_owned())
}

/// That what was opened is no longer there.
fn gone() -> KvError {
    damaged("the record `state` is gone")
}

#[async_trait::async_trait]
impl RemoteStore for EtcdStore {
    type Turn = Turn;

    fn bounds(&self) -> Bounds {
        Bounds { requests: self.options.max_txn_ops, bytes: self.options.max_request_bytes }
    }

    fn portion(&self, demands: &mut dyn Iterator<Item = &Demand>) -> usize {
        // Less than the limits, for blocks of outcomes and sessions go with them. Only a guess: what it lets pass
        // and does not fit is halved.
        let ops = self.options.max_txn_ops - self.options.max_txn_ops / 8;
        let bytes = self.options.max_request_bytes - self.options.max_request_bytes / 4;
        let (mut used_ops, mut used_bytes, mut count) = (0, 0, 0);
        for demand in demands {
            used_bytes += demand.waiting_bytes();
            used_ops += match demand {
                Demand::Commit { batch, .. } => batch.writes.len(),
                _ => 2,
            };
            if count > 0 && (used_ops > ops || used_bytes > bytes) {
                break;
            }
            count += 1;
            let takes_a_turn = |write: &Write| matches!(write, Write::DeleteRange(_));
            if matches!(demand, Demand::Commit { batch, .. } if batch.writes.iter().any(takes_a_turn))
            {
                break;
            }
        }
        count
    }

    async fn begin(&self, needs: &Needs) -> Result<(Turn, Fetched), Trouble> {
        self.seen.gone_back.check().map_err(Trouble::Refused)?;
        let asked = self.seen.asking();
        // The state comes first, so that it is in the first transaction of several.
        let (wants, mut ops) = self.plan(needs, 0);
        ops.insert(0, RequestOp::get(State::key(&self.layout), 0));
        let (at, mut found) = self.read_all(ops, 0).await.map_err(trouble)?;
        let state_kv = found.remove(0).kvs.pop().ok_or_else(|| Trouble::Refused(gone()))?;
        let state = self.newest_state(asked, &state_kv).map_err(Trouble::Refused)?;
        if state.importing.is_some() {
            return Err(Trouble::Refused(being_filled()));
        }
        let mut fetched = Fetched::at(Revision(state.revision));
        let mut turn = Turn {
            at,
            state_put_by: state_kv.mod_revision,
            state,
            blocks: HashMap::new(),
            runs: Vec::new(),
        };
        fetched.expect(needs);
        for (want, found) in wants.into_iter().zip(found) {
            self.take(&mut turn, want, found, &mut fetched).map_err(Trouble::Refused)?;
        }
        self.take_slots(&turn, needs, &mut fetched);
        Ok((turn, fetched))
    }

    async fn fetch(
        &self,
        turn: &mut Turn,
        needs: &Needs,
        into: &mut Fetched,
    ) -> Result<(), Trouble> {
        self.fill(turn, needs, into).await?;
        self.take_slots(turn, needs, into);
        Ok(())
    }

    async fn write(&self, mut turn: Turn, decided: &Decided) -> Result<(), Trouble> {
        let forget = self.to_forget(&turn, decided).await?;
        let mut draft = Draft::new(&self.layout);
        draft.state(&turn.state, decided.revision);
        draft.records(&turn.runs, decided);
        draft.outcomes(&mut turn.blocks, &decided.outcomes);
        draft.sessions(&decided.sessions);
        draft.forget(forget);
        draft.remove_sessions(&decided.forgotten);
        let key = State::key(&self.layout);
        let ask = TxnRequest {
            compare: vec![Compare::unchanged(key, turn.state_put_by)],
            success: draft.into_ops(),
            failure: Vec::new(),
        };
        self.options.check(&ask).map_err(|e| Trouble::TooBig(e.into()))?;
        match self.client.write(&TXN, &ask).await {
            Ok(answer) if answer.succeeded => {
                self.seen.committed(decided.revision.0);
                Ok(())
            }
            Ok(_) => Err(Trouble::Raced),
            Err(CallError::Lost(why)) => Err(Trouble::Lost(why)),
            Err(CallError::NoSpace(why)) => Err(self.after_no_space(turn.state_put_by, &why).await),
            Err(error) => Err(trouble(error)),
        }
    }

    async fn release(&self, _turn: Turn) {}

    fn gone_back(&self) -> &GoneBack {
        &self.seen.gone_back
    }
}

impl EtcdStore {
    /// What became of a transaction that was answered with a used up quota, by the state that it would have moved on:
    /// etcd says so before it does anything, and also behind a transaction that it has carried out and that took the
    /// last room.
    pub(super) async fn after_no_space(&self, state_put_by: i64, why: &str) -> Trouble {
        match self.state().await {
            Ok((_, put_by, _)) if put_by == state_put_by => Trouble::Refused(full(why)),
            Ok(_) => Trouble::Lost(format!("{why}, and it may have been the last that had room")),
            Err(error) => Trouble::Lost(format!("{why}, and then: {error}")),
        }
    }

    /// Refuses what is asked of a store that is being filled or has gone back.
    pub(super) fn check_ready(&self) -> Result<(), KvError> {
        if self.importing.load(Ordering::Acquire) {
            return Err(being_filled());
        }
        self.seen.gone_back.check()
    }
}
