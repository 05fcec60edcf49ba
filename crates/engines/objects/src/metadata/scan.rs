//! Scans the records of a few kinds across the whole key space, seeking from token to token. Blobs can also be scanned page by
//! page, and traced to their bucket.
//!
//! Each bucket and table has a token. With a remote store each token costs a request even when it holds nothing, and a snapshot
//! expires after minutes. So a scan runs in pieces of at most [`LEAPS_MAX`] seeks, each resuming where the last one stopped, and
//! workers look for their tasks only under the tokens that are known to have some ([`TokenIndex`]).

use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;

use kv::{Direction, Key, KeyRange, Kv, KvError, Step};
use net::ShardId;
use object_records::blob::{self, Blob};
use object_records::{BlobLocation, Home, Kind, Record as _, bucket, kind_of, kind_range};
use parking_lot::Mutex;
use types::{BucketId, Revision, Token};

use crate::engine::Engine;
use crate::error::Failure;

/// Leaps over other records in one piece of a tour.
pub(crate) const LEAPS_MAX: u32 = 4096;
/// Buckets that are remembered.
const HOMES_MAX: usize = 4096;

/// What is called for each record: kind, key, value, revision.
pub(crate) type Visit<'v> =
    dyn for<'a> FnMut(Kind, &'a [u8], &'a [u8], Revision) -> ControlFlow<()> + Send + 'v;

/// Tokens that a tour goes to.
#[derive(Clone, Debug, Default)]
pub(crate) enum Scope {
    /// All there are.
    #[default]
    All,
    /// These.
    Some(Arc<BTreeSet<u32>>),
}

impl Scope {
    /// The first token at or behind this one.
    pub(crate) fn at(&self, token: u32) -> Option<u32> {
        match self {
            Self::All => Some(token),
            Self::Some(tokens) => tokens.range(token..).next().copied(),
        }
    }

    /// The first token behind this one.
    pub(crate) fn behind(&self, token: u32) -> Option<u32> {
        self.at(token.checked_add(1)?)
    }
}

/// Tokens under which records of one kind wait for a worker, as far as this process knows: what it files or is sent, and what
/// the last tour of all tokens has found.
#[derive(Default)]
pub(crate) struct TokenIndex(Mutex<Tokens>);

#[derive(Default)]
struct Tokens {
    /// `None` before the first tour has ended.
    known: Option<BTreeSet<u32>>,
    /// Filed since the tour under way began.
    filed: BTreeSet<u32>,
    /// Filed by this process, and not yet announced to the others.
    untold: BTreeSet<u32>,
}

impl TokenIndex {
    /// This process has filed a record under this token.
    pub(crate) fn note(&self, token: u32) {
        self.hear(token);
        self.0.lock().untold.insert(token);
    }

    /// The tokens under which this process has filed records since the last call.
    pub(crate) fn take_untold(&self) -> BTreeSet<u32> {
        std::mem::take(&mut self.0.lock().untold)
    }

    /// Some process has filed a record under this token.
    pub(crate) fn hear(&self, token: u32) {
        let mut tokens = self.0.lock();
        tokens.filed.insert(token);
        if let Some(known) = &mut tokens.known {
            known.insert(token);
        }
    }

    /// A tour of all tokens begins.
    pub(crate) fn begin(&self) {
        self.0.lock().filed.clear();
    }

    /// That tour has ended, and found records under these tokens.
    pub(crate) fn replace(&self, mut found: BTreeSet<u32>) {
        let mut tokens = self.0.lock();
        found.extend(&tokens.filed);
        tokens.known = Some(found);
    }

    /// Where to look.
    pub(crate) fn scope(&self) -> Scope {
        let known = self.0.lock().known.clone();
        known.map_or(Scope::All, |known| Scope::Some(Arc::new(known)))
    }
}

/// Visits all records of `kinds` (ascending, at least one) in the order of their keys, each piece of them at one revision.
///
/// # Errors
/// As the store has them. A snapshot's life is bounded: `visit` only notes what it sees.
pub(crate) async fn visit(
    kv: &dyn Kv,
    kinds: &[Kind],
    visit: &mut Visit<'_>,
) -> Result<(), KvError> {
    let mut from = None;
    loop {
        from = visit_piece(kv, kinds, from.as_ref(), visit).await?;
        if from.is_none() {
            return Ok(());
        }
    }
}

/// A piece of [`visit`], from the first key at or behind `from` on. Where to go on; `None` at the end, and when `visit` wants
/// no more.
///
/// # Errors
/// As [`visit`].
pub(crate) async fn visit_piece(
    kv: &dyn Kv,
    kinds: &[Kind],
    from: Option<&Key>,
    visit: &mut Visit<'_>,
) -> Result<Option<Key>, KvError> {
    let (Some(&first), Some(&last)) = (kinds.first(), kinds.last()) else { return Ok(None) };
    let start = kind_range(Token(0), first).start().clone();
    let start = from.filter(|from| **from > start).cloned().unwrap_or(start);
    let end = kind_range(Token(u32::MAX), last).end().clone();
    let Some(range) = KeyRange::new(start, end) else { return Ok(None) };
    let (mut leaps, mut next) = (0, None);
    let mut step = |key: &[u8], value: &[u8], revision| {
        let Some((token, byte)) = place_of(key) else { return Step::Next };
        if let Some(&kind) = kinds.iter().find(|kind| kind.byte() == byte) {
            return match visit(kind, key, value, revision) {
                ControlFlow::Continue(()) => Step::Next,
                ControlFlow::Break(()) => Step::Stop,
            };
        }
        let place = match kinds.iter().find(|kind| kind.byte() > byte) {
            Some(&kind) => Some((token, kind)),
            None => token.checked_add(1).map(|token| (token, first)),
        };
        let Some((token, kind)) = place else { return Step::Stop };
        let target = kind_range(Token(token), kind).start().clone();
        leap(&mut leaps, &mut next, target)
    };
    kv.snapshot().await?.visit(&range, &mut step).await?;
    Ok(next)
}

/// Goes on at `target`; or ends a piece of a tour, whose `next` piece begins there, after so many `leaps`.
pub(crate) fn leap(leaps: &mut u32, next: &mut Option<Key>, target: Key) -> Step {
    *leaps += 1;
    if *leaps < LEAPS_MAX {
        return Step::SeekTo(target);
    }
    *next = Some(target);
    Step::Stop
}

/// Token and kind byte of a data key, also of kinds that this version does not know.
pub(crate) fn place_of(key: &[u8]) -> Option<(u32, u8)> {
    let token = key.get(1..1 + Token::LEN)?.try_into().ok()?;
    Some((u32::from_be_bytes(token), *key.get(1 + Token::LEN)?))
}

impl Engine {
    /// Calls `each` for the blobs of at most `limit` records from the first key at or behind `from` on. Where to go on;
    /// `None` when that was all.
    ///
    /// # Errors
    /// As [`visit`], and `each` only notes what it sees.
    pub(crate) async fn visit_blobs(
        &self,
        from: Option<&Key>,
        limit: u64,
        each: &mut (dyn FnMut(Token, BlobLocation) + Send),
    ) -> Result<Option<Key>, KvError> {
        let (mut seen, mut next) = (0, None);
        let mut visit = |_, key: &[u8], value: &[u8], _| {
            if seen >= limit {
                next = Key::new(key.to_vec()).ok();
                return ControlFlow::Break(());
            }
            seen += 1;
            match (kind_of(key), Blob::decode(value)) {
                (Some((token, _)), Ok(blob)) => each(token, blob.location),
                (_, Err(error)) => {
                    let blob = blob::parse_key(key);
                    tracing::error!(?blob, %error, "a blob's record is damaged");
                }
                (None, Ok(_)) => {}
            }
            ControlFlow::Continue(())
        };
        let piece = visit_piece(self.inner.kv.as_ref(), &[Kind::Blob], from, &mut visit).await?;
        Ok(next.or(piece))
    }

    /// A bucket under whose token the blob's record is: by a header of the blob, or by the buckets of that token.
    async fn home_of_blob(
        &self,
        token: Token,
        location: &BlobLocation,
    ) -> Result<Option<Home>, Failure> {
        for place in &location.copies {
            let id = ShardId { blob: location.id, index: place.index, copy: place.copy };
            if let Ok(header) = self.inner.carrier.header(place.drive, id).await {
                let home = Home::of(BucketId::new(header.home));
                if home.token() == token {
                    return Ok(Some(home));
                }
            }
        }
        let range = kind_range(token, Kind::Bucket);
        let page = self.inner.kv.scan(&range, 1, Direction::Forward).await?;
        Ok(page
            .entries
            .first()
            .and_then(|entry| bucket::parse_key(entry.key.as_bytes()))
            .map(Home::of))
    }
}

/// A bucket of each token. Another of the same token would lead to the same records.
#[derive(Default)]
pub(crate) struct Homes(HashMap<Token, Home>);

impl Homes {
    /// The home of a blob whose record is under `token`; `None` when nobody knows it.
    ///
    /// # Errors
    /// As the metadata store has them.
    pub(crate) async fn find(
        &mut self,
        engine: &Engine,
        token: Token,
        location: &BlobLocation,
    ) -> Result<Option<Home>, Failure> {
        if let Some(home) = self.0.get(&token) {
            return Ok(Some(*home));
        }
        let Some(home) = engine.home_of_blob(token, location).await? else { return Ok(None) };
        if self.0.len() >= HOMES_MAX {
            self.0.clear();
        }
        self.0.insert(token, home);
        Ok(Some(home))
    }
}
