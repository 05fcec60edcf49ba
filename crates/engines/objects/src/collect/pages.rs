//! Finding garbage that may be collected, a page at a time, from token to token.

use std::collections::BTreeSet;

use kv::{Key, KeyRange, Kv, KvError, Step};
use object_records::garbage::{self, Candidate, Garbage};
use object_records::{Home, Kind, Record as _, kind_range};
use types::{Revision, Token};

use crate::metadata::scan::{self, Scope};
use crate::metadata::share::Share;

/// Records of other machines that one page skips: a snapshot does not live long.
const SKIPPED_MAX: usize = 20_000;

/// A garbage record.
#[derive(Clone, Debug)]
pub(super) struct Filed {
    pub(super) key: Key,
    pub(super) revision: Revision,
    pub(super) candidate: Candidate,
    pub(super) record: Garbage,
}

impl Filed {
    pub(super) fn home(&self) -> Home {
        Home::of(self.record.home)
    }

    fn is_in(&self, share: Share) -> bool {
        match self.candidate {
            Candidate::Blob(id) | Candidate::Copies(id) => share.holds(&id.to_bytes()),
            Candidate::PartSet(id) | Candidate::Remainder(id) => share.holds(&id.to_bytes()),
        }
    }
}

/// What was found.
#[derive(Default)]
pub(super) struct Page {
    pub(super) filed: Vec<Filed>,
    /// Where to go on; `None` at the end.
    pub(super) next: Option<Key>,
    /// Tokens that have garbage, also such that may not be collected yet.
    pub(super) tokens: BTreeSet<u32>,
    /// Records that cannot be read; they stay.
    pub(super) unreadable: u64,
}

/// Garbage of `share` filed up to `horizon` under the tokens of `scope`, at most `limit` records, from the first key at or
/// behind `from` on.
pub(super) async fn read(
    kv: &dyn Kv,
    scope: &Scope,
    share: Share,
    from: Option<&Key>,
    horizon: Revision,
    limit: usize,
) -> Result<Page, KvError> {
    let begin = |token| kind_range(Token(token), Kind::Garbage).start().clone();
    let Some(start) = from.cloned().or_else(|| scope.at(0).map(begin)) else {
        return Ok(Page::default());
    };
    let end = kind_range(Token(u32::MAX), Kind::Garbage).end().clone();
    let (mut page, mut leaps, mut skipped) = (Page::default(), 0, 0);
    let Some(range) = KeyRange::new(start, end) else { return Ok(page) };
    let mut visit = |key: &[u8], value: &[u8], _| {
        let Some((token, kind)) = scan::place_of(key) else { return Step::Next };
        let filed = match scope.at(token) {
            Some(at) if at == token && kind == Kind::Garbage.byte() => {
                page.tokens.insert(token);
                parse(key, value)
            }
            at => {
                let is_past = at == Some(token) && kind > Kind::Garbage.byte();
                let next = if is_past { scope.behind(token) } else { at };
                return next.map_or(Step::Stop, |next| {
                    scan::leap(&mut leaps, &mut page.next, begin(next))
                });
            }
        };
        // They lie in the order of their revisions.
        if filed.as_ref().is_some_and(|filed| filed.revision > horizon) {
            let next = scope.behind(token);
            return next
                .map_or(Step::Stop, |next| scan::leap(&mut leaps, &mut page.next, begin(next)));
        }
        match filed {
            Some(filed) if page.filed.len() == limit || skipped == SKIPPED_MAX => {
                page.next = Some(filed.key);
                return Step::Stop;
            }
            Some(filed) if filed.is_in(share) => page.filed.push(filed),
            Some(_) => skipped += 1,
            None => page.unreadable += 1,
        }
        Step::Next
    };
    kv.snapshot().await?.visit(&range, &mut visit).await?;
    Ok(page)
}

fn parse(key: &[u8], value: &[u8]) -> Option<Filed> {
    let (revision, candidate) = garbage::parse_key(key)?;
    let record = Garbage::decode(value).ok()?;
    let key = Key::new(key.to_vec()).ok()?;
    // What does not lie at the home that it names would be looked up in the wrong place.
    if key != garbage::key(Home::of(record.home), revision, candidate) {
        return None;
    }
    Some(Filed { key, revision, candidate, record })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kv::memory::Memory;
    use kv::{Batch, Outcome, Write};
    use types::{BatchId, BlobId, BucketId, SessionId, UnixMillis, limits};

    use super::*;
    use object_records::bucket;

    const SESSION: SessionId = SessionId::new(1);

    /// So many buckets, and one blob's garbage in a few of them.
    async fn store(buckets: u64, with_garbage: &[u64]) -> Arc<Memory> {
        let store = Memory::new();
        store.open_session(SESSION, "test", UnixMillis(0)).await.expect("a session");
        let all: Vec<u64> = (1..=buckets).collect();
        for (sequence, some) in (1..).zip(all.chunks(limits::KV_BATCH_MAX_OPS / 2)) {
            let mut batch = Batch::default();
            for number in some {
                let home = Home::of(BucketId::new(*number));
                batch.put(bucket::key(home), "other");
                if with_garbage.contains(number) {
                    let blob = BlobId { session: SESSION, sequence: *number };
                    let record = Garbage::filed(home, UnixMillis(0)).encode();
                    let suffix = Candidate::Blob(blob).suffix();
                    batch.write(Write::PutStamped(garbage::prefix(home), suffix, record));
                }
            }
            let outcome = store.commit(BatchId { session: SESSION, sequence }, batch).await;
            assert!(matches!(outcome, Ok(Outcome::Committed(_))), "{outcome:?}");
        }
        store
    }

    /// The homes of what is found, and in how many pieces.
    async fn tour(store: &Memory, scope: &Scope) -> (BTreeSet<u64>, usize) {
        let (mut found, mut pieces, mut from) = (BTreeSet::new(), 0, None);
        loop {
            let page = read(store, scope, Share::ALL, from.as_ref(), Revision(u64::MAX), 2).await;
            let page = page.expect("a page");
            assert!(page.filed.len() <= 2 && page.unreadable == 0);
            found.extend(page.filed.iter().map(|filed| filed.home().bucket().get()));
            let tokens = page.filed.iter().map(|filed| filed.home().token().0);
            assert!(tokens.into_iter().all(|token| page.tokens.contains(&token)));
            (from, pieces) = (page.next, pieces + 1);
            if from.is_none() {
                return (found, pieces);
            }
        }
    }

    #[tokio::test]
    async fn a_tour_of_very_many_buckets_goes_on_where_it_was() {
        let buckets = u64::from(3 * scan::LEAPS_MAX);
        let with_garbage = [1, 77, 5000, 9999, buckets];
        let store = store(buckets, &with_garbage).await;
        let (found, pieces) = tour(&store, &Scope::All).await;
        assert_eq!(found, BTreeSet::from(with_garbage));
        assert!(pieces > 3, "{pieces}");
        // To the tokens that are known to have some it is a short way.
        let some = [5000, 7, 1].map(|number| Home::of(BucketId::new(number)).token().0);
        let (found, pieces) = tour(&store, &Scope::Some(Arc::new(some.into()))).await;
        assert_eq!(found, BTreeSet::from([1, 5000]));
        assert!(pieces <= 2, "{pieces}");
        assert_eq!(tour(&store, &Scope::Some(Arc::default())).await, (BTreeSet::new(), 1));
    }
}
