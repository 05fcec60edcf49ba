//! SelectObjectContent. A fault before the first record is the reply; a later one is the last message of the stream.

mod frames;
mod memory;
mod request;

use std::convert::Infallible;
use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{StatusCode, header};
use runtime::Clock;
use select::{SelectSink, SelectSource};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use xml::Element;

use self::memory::QueryPool;
use super::strict_document::verify;
use crate::blocking::{self, BlockingBody};
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::{encryption, snapshot};
use crate::mapping;
use crate::reply::{Reply, ReplyBody};

/// The longest query, with each character escaped.
const DOCUMENT_MAX_BYTES: usize = 2 << 20;
const TAGS_MAX: usize = 128;
/// After so long without a record, the client gets a sign of life.
const KEEP_ALIVE: Duration = Duration::from_secs(2);

enum QueryEvent {
    Records(Vec<u8>),
    /// With the bytes that it has processed.
    Ended(ApiResult<u64>),
}

struct ResultSender(mpsc::Sender<QueryEvent>);

struct RunningQuery {
    events: mpsc::Receiver<QueryEvent>,
    body: BlockingBody,
    clock: Arc<dyn Clock>,
    wants_progress: bool,
    returned: u64,
    has_ended: bool,
}

pub(super) async fn run(mut call: Call) -> ApiResult<Reply> {
    let proof = snapshot::may_read(&call).await?;
    let object = tenancy::ObjectRef { bucket: proof.bucket().clone(), key: call.key()?.clone() };
    front::note_reads(vec![object]);
    let text =
        call.whole_body(DOCUMENT_MAX_BYTES, verify).await?.ok_or(Code::MissingRequestBody)?;
    // MinIO's clients have their own name for the root.
    let parse = |root| Element::parse(&text.bytes, root).ok();
    let is_small = text.bytes.iter().filter(|byte| **byte == b'<').count() <= TAGS_MAX;
    let document =
        is_small.then(|| parse("SelectObjectContentRequest").or_else(|| parse("SelectRequest")));
    let document = document.flatten().ok_or(Code::MalformedXml)?;
    let customer = encryption::reader_key(&call)?;
    let reader = call
        .engine()
        .open_object(proof, customer.as_ref())
        .await
        .map_err(|error| mapping::get(error, None))?;
    let (request, wants_progress) = request::read(&document, reader.size(), call.context.time.0)?;
    let (body, (sender, events)) = (BlockingBody::new(&call, reader), mpsc::channel(2));
    let (source, mut sink) = (body.clone(), ResultSender(sender));
    let clock = call.shared.config.runtime.clock.clone();
    let pool = QueryPool { bytes: call.shared.query_memory.clone(), claimant: call.claimant() };
    let timer = clock.clone();
    blocking::spawn(&call, move || {
        // When the runtime ends, the receiver of `sink` ends with it, and that ends the query.
        let sleep = |pause: Duration| {
            runtime::block_on(&Handle::current(), timer.sleep(pause)).unwrap_or(())
        };
        let outcome = pool.run(&request, Arc::new(source.clone()), &mut sink, sleep);
        let outcome = outcome.map_err(|error| {
            let own = || {
                ApiError::with(
                    Code::find(error.code).unwrap_or(Code::InvalidRequest),
                    error.message,
                )
            };
            source.failure().unwrap_or_else(own)
        });
        drop(sink.0.blocking_send(QueryEvent::Ended(outcome)));
    })
    .await?;
    let mut query =
        RunningQuery { events, body, clock, wants_progress, returned: 0, has_ended: false };
    let first = query.next_frames().await?;
    let rest = stream::unfold(query, |mut query| async move {
        if query.has_ended {
            return None;
        }
        Some((query.next_frames().await.unwrap_or_else(|error| frames::error(&error)), query))
    });
    let mut reply = Reply::empty(StatusCode::OK);
    reply.set(header::CONTENT_TYPE, "application/octet-stream");
    reply.set_amz("x-accel-buffering", "no");
    reply.body = ReplyBody::open_stream(stream::iter([first]).chain(rest).map(Ok::<_, Infallible>));
    Ok(reply)
}

impl RunningQuery {
    async fn next_frames(&mut self) -> ApiResult<Bytes> {
        let event = runtime::timeout(&*self.clock, KEEP_ALIVE, self.events.recv()).await;
        let scanned = self.body.read_bytes();
        self.has_ended = matches!(event, Some(None | Some(QueryEvent::Ended(_))));
        match event {
            None if self.wants_progress => {
                Ok(frames::figures("Progress", [scanned, scanned, self.returned]))
            }
            None => Ok(frames::keep_alive()),
            Some(None) => Err(Code::InternalError.into()),
            Some(Some(QueryEvent::Records(records))) => {
                self.returned += records.len() as u64;
                Ok(frames::records(&records))
            }
            Some(Some(QueryEvent::Ended(processed))) => {
                let figures = [scanned, processed?, self.returned];
                let progress = self.wants_progress.then(|| frames::figures("Progress", figures));
                Ok([progress.unwrap_or_default(), frames::figures("Stats", figures), frames::end()]
                    .concat()
                    .into())
            }
        }
    }
}

impl SelectSource for BlockingBody {
    fn size(&self) -> u64 {
        self.size()
    }

    fn open(&self, range: Range<u64>) -> io::Result<Box<dyn Read>> {
        Ok(Box::new(self.read(range)?))
    }
}

impl SelectSink for ResultSender {
    fn write(&mut self, records: Vec<u8>) {
        drop(self.0.blocking_send(QueryEvent::Records(records)));
    }

    fn is_open(&self) -> bool {
        !self.0.is_closed()
    }
}
