//! The calls between the sites. Replies and most requests are JSON. A delivery is a head in JSON and then its entries, each
//! behind its length in four bytes, big-endian: first those of the commits, then those of the page.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use standby::PartError;
use tables::engine::site::{CopyPage, Delivery, LogPage, LoggedCommit, ReplicaStatus, SiteEntry};
use tables::schema::site::CopyStage;
use types::{ErrorKind, Revision};

/// Asks how far the standby has followed.
pub(crate) const STATUS: &str = "status";
/// Carries a [`tables::engine::site::Beginning`].
pub(crate) const BEGIN: &str = "begin";
/// Carries a [`Delivery`].
pub(crate) const APPLY: &str = "apply";

/// The answer to each call.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reply {
    /// All of the call is durable.
    Done(ReplicaStatus),
    /// The call expected another status, or another call has overtaken it.
    Stale(ReplicaStatus),
    /// The standby needs a fresh copy.
    Diverged { status: ReplicaStatus, cause: String },
    /// The standby's metadata store serves no tables.
    NoTables,
}

#[derive(Serialize, Deserialize)]
struct Head {
    expected: Revision,
    through: Revision,
    /// The revision of each commit, and the number of its entries.
    commits: Vec<(Revision, usize)>,
    page: Option<PageHead>,
}

#[derive(Serialize, Deserialize)]
struct PageHead {
    entries: usize,
    unreadable: u64,
    next: CopyStage,
}

pub(crate) fn encode_delivery(delivery: &Delivery) -> Result<Bytes, PartError> {
    let Delivery { expected, log, page } = delivery;
    let head = Head {
        expected: *expected,
        through: log.through,
        commits: log.commits.iter().map(|commit| (commit.revision, commit.entries.len())).collect(),
        page: page.as_ref().map(|page| PageHead {
            entries: page.entries.len(),
            unreadable: page.unreadable,
            next: page.next.clone(),
        }),
    };
    let mut body = Vec::new();
    put(&standby::encode(&head)?, &mut body);
    let of_commits = log.commits.iter().flat_map(|commit| &commit.entries);
    for entry in of_commits.chain(page.iter().flat_map(|page| &page.entries)) {
        put(&entry.encode(), &mut body);
    }
    Ok(body.into())
}

pub(crate) fn decode_delivery(mut body: &[u8]) -> Result<Delivery, PartError> {
    let rest = &mut body;
    let head: Head = standby::decode(take(rest)?)?;
    let mut commits = Vec::new();
    for (revision, count) in head.commits {
        commits.push(LoggedCommit { revision, entries: take_entries(rest, count)? });
    }
    let page = match head.page {
        Some(PageHead { entries, unreadable, next }) => {
            Some(CopyPage { entries: take_entries(rest, entries)?, unreadable, next })
        }
        None => None,
    };
    if !rest.is_empty() {
        return Err(malformed());
    }
    Ok(Delivery { expected: head.expected, log: LogPage { commits, through: head.through }, page })
}

fn put(piece: &[u8], body: &mut Vec<u8>) {
    body.extend((piece.len() as u32).to_be_bytes());
    body.extend_from_slice(piece);
}

fn take<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], PartError> {
    let (length, behind) = rest.split_first_chunk().ok_or_else(malformed)?;
    let length = u32::from_be_bytes(*length) as usize;
    let (piece, behind) = behind.split_at_checked(length).ok_or_else(malformed)?;
    *rest = behind;
    Ok(piece)
}

fn take_entries(rest: &mut &[u8], count: usize) -> Result<Vec<SiteEntry>, PartError> {
    (0..count).map(|_| SiteEntry::decode(take(rest)?).ok_or_else(malformed)).collect()
}

fn malformed() -> PartError {
    PartError::new(ErrorKind::Invalid, "a delivery of changes to tables is malformed")
}
