//! Fetches from the standby the bytes that the primary's drives have lost.
//!
//! The primary searches itself as it searches the standby. Each page is a task that no step waits for, and a process that has
//! lost the lease begins no further one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use object_records::Record as _;
use objects::{BodyError, LostPieces, RefillError, RefillOutcome, SearchPosition, UnreadableCopy};
use parking_lot::Mutex;
use standby::{LinkError, Shortfall};
use tokio::task::JoinSet;
use types::ErrorKind;

use crate::fault::Fault;
use crate::line::{Budget, Line};
use crate::{losses, wire};

const REFILLS_AT_ONCE: usize = 8;
const OLD_STANDBY: &str = "the standby has them, but its release cannot send them back: upgrade it, or run `undercroft site switchover`";
const NOT_THERE: &str = "the standby lacks these versions too. If they are copies, `undercroft site kept` there may list their deleted originals";

/// The versions that stay lost, with one example for each name of a bucket.
type Unhealed = BTreeMap<String, UnhealedBucket>;

struct UnhealedBucket {
    key: String,
    cause: String,
}

struct HealedPage {
    unhealed: Unhealed,
    /// Set if the page has met anything but readable versions.
    is_troubled: bool,
    next: Option<SearchPosition>,
}

/// The primary's search for its own losses.
#[derive(Default)]
pub(crate) struct Healing {
    /// At most one.
    page: JoinSet<Result<HealedPage, Fault>>,
    /// `None` between two searches.
    next: Option<SearchPosition>,
    /// On the monotonic clock.
    began_at: Duration,
    due_at: Duration,
    is_troubled: bool,
    troubled_searches: u32,
    /// Those of the search under way, and of the last whole one.
    unhealed: Unhealed,
    reported: Unhealed,
}

impl Healing {
    /// Takes the page that has ended, and begins the one that is due.
    pub(crate) fn advance(&mut self, line: &Line) {
        let now = line.handles.now();
        match self.page.try_join_next() {
            Some(Ok(Ok(page))) => self.take_page(page, line),
            // Health reports a metadata store that fails.
            Some(_) => self.due_at = now + line.handles.tuning.pause_after(u32::MAX, false),
            None => {}
        }
        if self.page.is_empty() && now >= self.due_at {
            if self.next.is_none() {
                self.began_at = now;
            }
            let from = self.next.get_or_insert(SearchPosition::START).clone();
            self.page.spawn(heal_page(line.clone(), from));
        }
    }

    fn take_page(&mut self, page: HealedPage, line: &Line) {
        self.unhealed.extend(page.unhealed);
        self.is_troubled |= page.is_troubled;
        self.next = page.next;
        if self.next.is_some() {
            return;
        }
        self.reported = std::mem::take(&mut self.unhealed);
        let now = line.handles.now();
        let mut pause = losses::PAUSE;
        if std::mem::take(&mut self.is_troubled) {
            self.troubled_searches = self.troubled_searches.saturating_add(1);
            pause = pause.min(line.handles.tuning.pause_after(self.troubled_searches, true));
        } else {
            self.troubled_searches = 0;
        }
        self.due_at = now + pause.max(now.saturating_sub(self.began_at));
    }

    pub(crate) fn shortfalls(&self) -> Vec<Shortfall> {
        let all = BTreeMap::from_iter(self.reported.iter().chain(&self.unhealed));
        let shortfall =
            |(bucket, UnhealedBucket { key, cause }): (&String, &UnhealedBucket)| Shortfall {
                what: "bytes of objects".to_owned(),
                place: format!("bucket {bucket}, such as the key {key:?}"),
                count: None,
                cause: format!("they cannot be read, and have not come back: {cause}"),
            };
        all.into_iter().map(shortfall).collect()
    }
}

async fn heal_page(line: Line, from: SearchPosition) -> Result<HealedPage, Fault> {
    let page = line.handles.engine.search_site(&from).await?;
    let lost = page.versions.iter().filter(|copy| copy.verdict.is_lost());
    let refills = Vec::from_iter(lost.map(|copy| async { (&*copy, refill(&line, copy).await) }));
    let mut refills = stream::iter(refills).buffer_unordered(REFILLS_AT_ONCE);
    let mut unhealed = Unhealed::new();
    while let Some((copy, outcome)) = refills.next().await {
        if let Err(Fault { cause, .. }) = outcome {
            unhealed
                .insert(copy.bucket.to_string(), UnhealedBucket { key: copy.key.clone(), cause });
        }
    }
    drop(refills);
    let is_troubled = page.verdict.is_some_and(|verdict| !verdict.is_readable());
    Ok(HealedPage { unhealed, is_troubled, next: page.next })
}

async fn refill(line: &Line, copy: &UnreadableCopy) -> Result<(), Fault> {
    let engine = &line.handles.engine;
    let Some(LostPieces { version, pieces }) = engine.lost_pieces(copy).await? else {
        return Ok(());
    };
    let call = wire::FetchCall {
        address: wire::Address::new(&copy.bucket, copy.identity, None),
        key: copy.key.clone(),
        version: version.encode(),
        ..wire::FetchCall::default()
    };
    for piece in pieces {
        let download = Download { line: line.clone(), call: call.clone(), fault: Arc::default() };
        let fault = download.fault.clone();
        let body = download.into_body(piece.clone());
        match engine.refill_from_standby(copy, &version, piece, body).await {
            Ok(RefillOutcome::Refilled) => {
                let bucket = copy.bucket.as_str();
                tracing::debug!(
                    bucket,
                    key = copy.key,
                    "lost bytes have come back from the standby"
                );
            }
            // Another version shares the blob, and is refilling it.
            Ok(RefillOutcome::Needless | RefillOutcome::Busy) => {}
            Err(RefillError::Failure(failure)) => {
                return Err(fault.lock().take().unwrap_or_else(|| failure.into()));
            }
            Err(error) => return Err(Fault::new(&error, true)),
        }
    }
    Ok(())
}

/// The calls that read one piece at the standby.
#[derive(Clone)]
struct Download {
    line: Line,
    call: wire::FetchCall,
    /// The cause of a body that has ended early.
    fault: Arc<Mutex<Option<Fault>>>,
}

impl Download {
    fn into_body(self, piece: Range<u64>) -> objects::BodyStream {
        let step = self.line.handles.tuning.piece_bytes;
        let starts = stream::iter(piece.clone().step_by(step as usize));
        let read = move |start: u64| self.clone().read(start..piece.end.min(start + step));
        starts.then(read).boxed()
    }

    async fn read(self, range: Range<u64>) -> Result<Bytes, BodyError> {
        let len = range.end - range.start;
        let _permit = self.line.reserve(Budget::Transfers, len).await;
        let call = wire::FetchCall { start: range.start, len, ..self.call };
        let fault = match self.line.call(wire::FETCH, call).await {
            Ok(wire::FetchReply { bytes: Some(bytes) }) => return Ok(bytes),
            Ok(_) => Fault::new(&NOT_THERE, true),
            Err(LinkError::Part(error)) if error.kind == ErrorKind::NotImplemented => {
                Fault::new(&OLD_STANDBY, true)
            }
            Err(error) => Fault::new(&format!("the standby cannot send them: {error}"), true),
        };
        *self.fault.lock() = Some(fault);
        Err(BodyError::Incomplete)
    }
}
