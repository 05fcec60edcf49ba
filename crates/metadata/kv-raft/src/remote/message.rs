//! What replicas of different processes say to each other, version 1.
//!
//! Fields are as in `kv::codec`; `log id` is as in `machine/record.rs`: 0, or 1 and the id.
//!
//! ```text
//! question  version (1 byte: 1), history (8), 0 and a report (see `report.rs`) | 1 and what a replica is asked
//!           | 2, the leader (16), count, followers (16 each), the body of an append; only on a line that was invited
//! replica   asking replica: 0 | 1 id (16), asked replica (16), kind (1), body
//!  1 append      vote, log id before, log id committed, count, entries: log id, kind (1), payload: bytes
//!  2 vote, 3 pre-vote   vote, last log id, leadership transfer (1)
//!  4 transfer    vote, to (16), last log id
//!  5 propose     bytes
//!  6 read index  nothing
//!  7 snapshot    vote, last log id, membership: bytes, as in `machine/record.rs`; its chunks follow
//!  8 hash        at entry (8)
//!  9 read index with witnesses, 10 witness   witnesses; version 0.2 does not know them, and answers "none"
//! answer    version (1 byte: 1), kind (1), body
//!  0 none        why: bytes
//!  1 append      0 success · 1 partial: log id · 2 conflict · 3 higher vote: vote
//!  2 vote        vote, granted (1), last log id
//!  3 transfer    0 done · 1 another vote: expected, actual · 2 not flushed: log id expected, actual
//!  4 proposed    0 done: count, results · 1 not here · 2 doubtful: why
//!  5 read index  0 at: index (8) · 1 not here: why
//!  6 installed   vote
//!  7 report      see `report.rs`
//!  8 hashes      count, each: prefix: bytes, records (8), hash (8)
//!  9 witnessed   witnesses
//! 10 appended    count, each: follower (16), 0 and why: bytes | 1 and the body of an append; more follow until all have answered
//! invitation  an empty text after the first answer of a line; see `kept.rs`
//! witnesses term (8), leader (16), count, replicas (16 each)
//! vote      term (8), replica (16), committed (1)
//! ```

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kv::codec::{In, Out};
use openraft::raft::TransferLeaderError;

use super::super::census::Report;
use super::super::ids::{HistoryId, ReplicaId};
use super::super::log::{self, decode_entry, encode_entry, entry_id};
use super::super::machine::{RangeHash, decode_membership, encode_membership, log_id, put_log_id};
use super::super::transport::{
    AppendAnswer, AppendRequest, Ask, Proposed, ReadIndex, SnapshotMeta, Told, TransferAnswer,
    TransferRequest, VoteAnswer, VoteRequest, Witnesses,
};
use super::super::types::{Entry, LogId, Payload, Vote};
use super::report::{read_report, write_report};

const VERSION: u8 = 1;

/// What another process is asked, or told.
pub(super) struct Question {
    /// Of the asker: replicas of another one must not hear it.
    pub(super) history: HistoryId,
    pub(super) what: Asked,
}

/// See [`Question`].
pub(super) enum Asked {
    /// What is in the asker's process, and what is in this one?
    Report(Report),
    /// Something that one of its replicas is to answer.
    Replica { from: Option<ReplicaId>, to: ReplicaId, ask: What },
    /// One append for several of its replicas.
    SharedAppend { from: ReplicaId, to: Vec<ReplicaId>, request: AppendRequest },
}

/// What a replica is asked.
pub(super) enum What {
    Ask(Ask),
    /// To take a snapshot in.
    Snapshot(Vote, SnapshotMeta),
}

/// What comes back.
pub(super) enum Answer {
    Told(Told),
    /// The snapshot is in use.
    Installed(Vote),
    /// What is in the answering process.
    Report(Report),
    /// The replica is not there, or does not answer.
    None(String),
    /// The answers of some of the replicas to a shared append.
    Appended(Vec<FollowerAnswer>),
}

/// The answer of one replica to a shared append, or why it has none.
pub(super) struct FollowerAnswer {
    pub(super) follower: ReplicaId,
    pub(super) outcome: Result<AppendAnswer, String>,
}

/// Why a message cannot be read, for people.
pub(super) type Unread = String;

fn parsed<T>(message: Bytes, parse: impl FnOnce(&mut In) -> Option<T>) -> Result<T, Unread> {
    let mut input = In(message);
    match input.u8() {
        Some(VERSION) => {}
        Some(version) => {
            return Err(format!(
                "a metadata replica speaks version {version}, and this program knows only {VERSION}: bring all nodes to \
                 one release"
            ));
        }
        None => return Err("a message between metadata replicas is empty".to_owned()),
    }
    let parsed = parse(&mut input).filter(|_| input.0.is_empty());
    parsed.ok_or_else(|| "a message between metadata replicas does not parse".to_owned())
}

impl Question {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = Out(BytesMut::with_capacity(256));
        out.0.put_u8(VERSION);
        out.0.put_u64(self.history.get());
        let (from, to, ask) = match &self.what {
            Asked::Report(report) => {
                out.0.put_u8(0);
                write_report(&mut out, report);
                return out.0.freeze();
            }
            Asked::SharedAppend { from, to, request } => {
                out.0.put_u8(2);
                write_replica(&mut out, *from);
                out.count(to.len());
                to.iter().for_each(|id| write_replica(&mut out, *id));
                write_append(&mut out, request);
                return out.0.freeze();
            }
            Asked::Replica { from, to, ask } => (from, to, ask),
        };
        out.0.put_u8(1);
        out.0.put_u8(u8::from(from.is_some()));
        if let Some(from) = from {
            write_replica(&mut out, *from);
        }
        write_replica(&mut out, *to);
        match ask {
            What::Ask(Ask::Append(request)) => {
                out.0.put_u8(1);
                write_append(&mut out, request);
            }
            What::Ask(Ask::Vote(request)) => {
                out.0.put_u8(2);
                write_vote_request(&mut out, request);
            }
            What::Ask(Ask::PreVote(request)) => {
                out.0.put_u8(3);
                write_vote_request(&mut out, request);
            }
            What::Ask(Ask::Transfer(request)) => {
                out.0.put_u8(4);
                write_vote(&mut out, request.from_leader());
                write_replica(&mut out, *request.to_node_id());
                write_log_id(&mut out, request.last_log_id());
            }
            What::Ask(Ask::Propose(payload)) => {
                out.0.put_u8(5);
                out.bytes(&payload.0);
            }
            What::Ask(Ask::ReadIndex) => out.0.put_u8(6),
            What::Ask(Ask::WitnessedIndex(seen)) => write_witnesses(&mut out, 9, seen),
            What::Ask(Ask::Witness(asked)) => write_witnesses(&mut out, 10, asked),
            What::Ask(Ask::Hash(at)) => out.numbered(8, *at),
            What::Snapshot(vote, meta) => {
                out.0.put_u8(7);
                write_vote(&mut out, vote);
                write_log_id(&mut out, meta.last_log_id.as_ref());
                out.bytes(&encode_membership(&meta.last_membership));
            }
        }
        out.0.freeze()
    }

    /// Reads [`Self::encode`]'s form; payloads share its memory.
    pub(super) fn decode(message: Bytes) -> Result<Self, Unread> {
        parsed(message, |input| {
            let history = HistoryId::from_u64(input.u64()?)?;
            let what = match input.u8()? {
                0 => Asked::Report(read_report(input)?),
                1 => {
                    let from = match input.flag()? {
                        true => Some(read_replica(input)?),
                        false => None,
                    };
                    Asked::Replica { from, to: read_replica(input)?, ask: read_what(input)? }
                }
                2 => Asked::SharedAppend {
                    from: read_replica(input)?,
                    to: input.all(read_replica)?,
                    request: read_append(input)?,
                },
                _ => return None,
            };
            Some(Self { history, what })
        })
    }
}

impl Answer {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = Out(BytesMut::with_capacity(64));
        out.0.put_u8(VERSION);
        match self {
            Self::None(why) => {
                out.0.put_u8(0);
                out.bytes(why.as_bytes());
            }
            Self::Told(Told::Append(answer)) => {
                out.0.put_u8(1);
                write_appended(&mut out, answer);
            }
            Self::Appended(answers) => {
                out.0.put_u8(10);
                out.count(answers.len());
                for FollowerAnswer { follower, outcome } in answers {
                    write_replica(&mut out, *follower);
                    out.0.put_u8(u8::from(outcome.is_ok()));
                    match outcome {
                        Ok(answer) => write_appended(&mut out, answer),
                        Err(why) => out.bytes(why.as_bytes()),
                    }
                }
            }
            Self::Told(Told::Vote(answer)) => {
                out.0.put_u8(2);
                write_vote(&mut out, &answer.vote);
                out.0.put_u8(u8::from(answer.vote_granted));
                write_log_id(&mut out, answer.last_log_id.as_ref());
            }
            Self::Told(Told::Transfer(answer)) => {
                out.0.put_u8(3);
                write_transferred(&mut out, answer);
            }
            Self::Told(Told::Proposed(proposed)) => {
                out.0.put_u8(4);
                write_proposed(&mut out, proposed);
            }
            Self::Told(Told::ReadIndex(index)) => {
                out.0.put_u8(5);
                match index {
                    ReadIndex::At(index) => out.numbered(0, *index),
                    ReadIndex::NotHere(why) => {
                        out.0.put_u8(1);
                        out.bytes(why.as_bytes());
                    }
                }
            }
            Self::Installed(vote) => {
                out.0.put_u8(6);
                write_vote(&mut out, vote);
            }
            Self::Report(report) => {
                out.0.put_u8(7);
                write_report(&mut out, report);
            }
            Self::Told(Told::Witnessed(seen)) => write_witnesses(&mut out, 9, seen),
            Self::Told(Told::Hashes(ranges)) => {
                out.0.put_u8(8);
                out.count(ranges.len());
                for RangeHash { prefix, count, hash } in ranges {
                    out.bytes(prefix);
                    out.0.put_u64(*count);
                    out.0.put_u64(*hash);
                }
            }
        }
        out.0.freeze()
    }

    /// Reads [`Self::encode`]'s form.
    pub(super) fn decode(message: Bytes) -> Result<Self, Unread> {
        parsed(message, |input| {
            Some(match input.u8()? {
                0 => Self::None(input.text()?),
                1 => Self::Told(Told::Append(read_appended(input)?)),
                2 => Self::Told(Told::Vote(VoteAnswer {
                    vote: read_vote(input)?,
                    vote_granted: input.flag()?,
                    last_log_id: read_log_id(input)?,
                })),
                3 => Self::Told(Told::Transfer(read_transferred(input)?)),
                4 => Self::Told(Told::Proposed(match input.u8()? {
                    0 => Proposed::Done(input.all(In::result)?),
                    1 => Proposed::NotHere,
                    2 => Proposed::Doubtful(input.text()?),
                    _ => return None,
                })),
                5 => Self::Told(Told::ReadIndex(match input.u8()? {
                    0 => ReadIndex::At(input.u64()?),
                    1 => ReadIndex::NotHere(input.text()?),
                    _ => return None,
                })),
                6 => Self::Installed(read_vote(input)?),
                7 => Self::Report(read_report(input)?),
                8 => Self::Told(Told::Hashes(input.all(read_range_hash)?)),
                9 => Self::Told(Told::Witnessed(read_witnesses(input)?)),
                10 => Self::Appended(input.all(read_follower_answer)?),
                _ => return None,
            })
        })
    }
}

pub(super) fn write_replica(out: &mut Out, id: ReplicaId) {
    out.0.put_slice(&id.to_bytes());
}

fn write_log_id(out: &mut Out, id: Option<&LogId>) {
    put_log_id(&mut out.0, id);
}

fn write_vote(out: &mut Out, vote: &Vote) {
    out.0.put_u64(vote.leader_id.term);
    write_replica(out, vote.leader_id.node_id);
    out.0.put_u8(u8::from(vote.committed));
}

fn write_witnesses(out: &mut Out, kind: u8, Witnesses { leader, voters }: &Witnesses) {
    out.numbered(kind, leader.term);
    write_replica(out, leader.node_id);
    out.count(voters.len());
    voters.iter().for_each(|id| write_replica(out, *id));
}

fn write_vote_request(out: &mut Out, request: &VoteRequest) {
    write_vote(out, &request.vote);
    write_log_id(out, request.last_log_id.as_ref());
    out.0.put_u8(u8::from(request.leadership_transfer_from.is_some()));
}

fn write_append(out: &mut Out, request: &AppendRequest) {
    write_vote(out, &request.vote);
    write_log_id(out, request.prev_log_id.as_ref());
    write_log_id(out, request.leader_commit.as_ref());
    out.count(request.entries.len());
    for entry in &request.entries {
        write_log_id(out, Some(&entry.log_id));
        let log::Entry { kind, payload, .. } = encode_entry(entry.clone());
        out.0.put_u8(kind);
        out.bytes(&payload);
    }
}

fn write_appended(out: &mut Out, answer: &AppendAnswer) {
    match answer {
        AppendAnswer::Success => out.0.put_u8(0),
        AppendAnswer::PartialSuccess(upto) => {
            out.0.put_u8(1);
            write_log_id(out, upto.as_ref());
        }
        AppendAnswer::Conflict => out.0.put_u8(2),
        AppendAnswer::HigherVote(vote) => {
            out.0.put_u8(3);
            write_vote(out, vote);
        }
    }
}

fn write_transferred(out: &mut Out, answer: &TransferAnswer) {
    match answer {
        Ok(()) => out.0.put_u8(0),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            out.0.put_u8(1);
            write_vote(out, expected);
            write_vote(out, actual);
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            out.0.put_u8(2);
            write_log_id(out, expected.as_ref());
            write_log_id(out, actual.as_ref());
        }
    }
}

fn write_proposed(out: &mut Out, proposed: &Proposed) {
    match proposed {
        Proposed::Done(results) => {
            out.0.put_u8(0);
            out.count(results.len());
            results.iter().for_each(|result| out.result(result));
        }
        Proposed::NotHere => out.0.put_u8(1),
        Proposed::Doubtful(why) => {
            out.0.put_u8(2);
            out.bytes(why.as_bytes());
        }
    }
}

pub(super) fn read_replica(input: &mut In) -> Option<ReplicaId> {
    let bytes = input.0.first_chunk().copied()?;
    input.0.advance(ReplicaId::LEN);
    Some(ReplicaId::from_bytes(bytes))
}

fn read_log_id(input: &mut In) -> Option<Option<LogId>> {
    let mut rest = &input.0[..];
    let id = log_id(&mut rest)?;
    let read = input.0.len() - rest.len();
    input.0.advance(read);
    Some(id)
}

fn read_vote(input: &mut In) -> Option<Vote> {
    let (term, id) = (input.u64()?, read_replica(input)?);
    Some(match input.flag()? {
        true => Vote::new_committed(term, id),
        false => Vote::new(term, id),
    })
}

fn read_witnesses(input: &mut In) -> Option<Witnesses> {
    let leader = Vote::new(input.u64()?, read_replica(input)?).leader_id;
    Some(Witnesses { leader, voters: input.all(read_replica)? })
}

fn read_vote_request(input: &mut In) -> Option<VoteRequest> {
    let vote = read_vote(input)?;
    let last_log_id = read_log_id(input)?;
    // The flag names no leader. The candidate's vote stands in until the voter replaces it: see `Replica::vote`.
    let leadership_transfer_from = input.flag()?.then_some(vote);
    Some(VoteRequest { vote, last_log_id, leadership_transfer_from })
}

fn read_entry(input: &mut In) -> Option<Entry> {
    let id = read_log_id(input)??;
    let (kind, payload) = (input.u8()?, input.bytes()?);
    decode_entry(log::Entry { id: entry_id(&id), kind, payload }).ok()
}

fn read_append(input: &mut In) -> Option<AppendRequest> {
    Some(AppendRequest {
        vote: read_vote(input)?,
        prev_log_id: read_log_id(input)?,
        leader_commit: read_log_id(input)?,
        entries: input.all(read_entry)?,
    })
}

fn read_appended(input: &mut In) -> Option<AppendAnswer> {
    Some(match input.u8()? {
        0 => AppendAnswer::Success,
        1 => AppendAnswer::PartialSuccess(read_log_id(input)?),
        2 => AppendAnswer::Conflict,
        3 => AppendAnswer::HigherVote(read_vote(input)?),
        _ => return None,
    })
}

fn read_follower_answer(input: &mut In) -> Option<FollowerAnswer> {
    let follower = read_replica(input)?;
    let outcome = if input.flag()? { Ok(read_appended(input)?) } else { Err(input.text()?) };
    Some(FollowerAnswer { follower, outcome })
}

fn read_what(input: &mut In) -> Option<What> {
    Some(What::Ask(match input.u8()? {
        1 => Ask::Append(read_append(input)?),
        2 => Ask::Vote(read_vote_request(input)?),
        3 => Ask::PreVote(read_vote_request(input)?),
        4 => Ask::Transfer(TransferRequest::new(
            read_vote(input)?,
            read_replica(input)?,
            read_log_id(input)?,
        )),
        5 => Ask::Propose(Payload(input.bytes()?)),
        6 => Ask::ReadIndex,
        8 => Ask::Hash(input.u64()?),
        9 => Ask::WitnessedIndex(read_witnesses(input)?),
        10 => Ask::Witness(read_witnesses(input)?),
        7 => {
            let (vote, last_log_id) = (read_vote(input)?, read_log_id(input)?);
            let last_membership = decode_membership(&input.bytes()?).ok()?;
            return Some(What::Snapshot(vote, SnapshotMeta { last_log_id, last_membership }));
        }
        _ => return None,
    }))
}

fn read_range_hash(input: &mut In) -> Option<RangeHash> {
    let prefix = input.bytes()?.to_vec();
    Some(RangeHash { prefix, count: input.u64()?, hash: input.u64()? })
}

fn read_transferred(input: &mut In) -> Option<TransferAnswer> {
    Some(match input.u8()? {
        0 => Ok(()),
        1 => Err(TransferLeaderError::VoteChanged {
            expected: read_vote(input)?,
            actual: read_vote(input)?,
        }),
        2 => Err(TransferLeaderError::LogNotFlushed {
            expected: read_log_id(input)?,
            actual: read_log_id(input)?,
        }),
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
