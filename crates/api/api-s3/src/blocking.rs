//! Runs a query or reads an archive on a thread of its own, where libraries may block on an object's bytes.

use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Buf as _, Bytes};
use futures::StreamExt as _;
use objects::{BodyReader, Failure, OutputStream};
use parking_lot::Mutex;
use runtime::Claimant;
use tokio::runtime::Handle;

use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;

/// The share of [`crate::call::Shared::scan_memory`] that one thread takes.
pub(crate) const SCAN_BYTES: usize = 4 << 20;

/// A body for a thread that blocks.
#[derive(Clone)]
pub(crate) struct BlockingBody(Arc<SharedBody>);

struct SharedBody {
    reader: BodyReader,
    runtime: Handle,
    claimant: Claimant,
    read_bytes: AtomicU64,
    /// The libraries know only `io::Error`, so the cause of a failed read waits here.
    failure: Mutex<Option<ApiError>>,
}

/// Reads one range.
pub(crate) struct BlockingRead {
    body: BlockingBody,
    stream: OutputStream,
    piece: Bytes,
}

impl BlockingBody {
    pub(crate) fn new(call: &Call, reader: BodyReader) -> Self {
        let (runtime, claimant) = (Handle::current(), call.claimant());
        Self(Arc::new(SharedBody {
            reader,
            runtime,
            claimant,
            read_bytes: AtomicU64::new(0),
            failure: Mutex::new(None),
        }))
    }

    pub(crate) fn size(&self) -> u64 {
        self.0.reader.size()
    }

    pub(crate) fn read_bytes(&self) -> u64 {
        self.0.read_bytes.load(Ordering::Relaxed)
    }

    /// The store's error, if a read has failed: then the file is not at fault.
    pub(crate) fn failure(&self) -> Option<ApiError> {
        self.0.failure.lock().clone()
    }

    pub(crate) fn read(&self, range: Range<u64>) -> io::Result<BlockingRead> {
        Ok(BlockingRead {
            body: self.clone(),
            stream: self.wait(self.0.reader.read(range))?,
            piece: Bytes::new(),
        })
    }

    fn wait<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> io::Result<T> {
        let work = objects::charged_to(self.0.claimant, work);
        let outcome = match runtime::block_on(&self.0.runtime, work) {
            Ok(outcome) => outcome.map_err(mapping::failure),
            Err(runtime::ShutDown) => Err(Code::SlowDown.into()),
        };
        outcome.map_err(|error| {
            *self.0.failure.lock() = Some(error);
            io::Error::other("the object cannot be read")
        })
    }
}

impl Read for BlockingRead {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let next = async { Ok(self.stream.next().await.transpose()?) };
            let Some(piece) = self.body.wait(next)? else {
                // A stream that has ended must not be polled again.
                self.stream = Box::pin(futures::stream::empty());
                return Ok(0);
            };
            self.piece = piece;
        }
        let len = out.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut out[..len]);
        self.body.0.read_bytes.fetch_add(len as u64, Ordering::Relaxed);
        Ok(len)
    }
}

/// Starts `work` once the caller's tenant has a place for it. It must end soon after its receiver is dropped.
pub(crate) async fn spawn(call: &Call, work: impl FnOnce() + Send + 'static) -> ApiResult<()> {
    let place = call
        .shared
        .scan_memory
        .of(call.claimant())
        .reserve(SCAN_BYTES)
        .await
        .map_err(|_| Code::SlowDown)?;
    let runtime = Handle::current();
    let body = move || {
        // Dropping a staged body starts a task.
        let (_place, _runtime) = (place, runtime.enter());
        work();
    };
    runtime::spawn_detached("scan", select::STACK_BYTES, body).map_err(|_| Code::SlowDown.into())
}
