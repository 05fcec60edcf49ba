//! The bodies of requests and replies.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use runtime::{Clock, timeout};

use crate::{Endpoint, OutboundError, with_causes};

/// The body of a request. Its kind decides whether the request may arrive twice.
pub enum RequestBody {
    /// The request uses the pool. If a kept connection breaks before the reply, the client repeats it once.
    Repeatable(Bytes),
    /// The client sends the request at most once, and so opens a connection for it.
    Streamed(UnsyncBoxBody<Bytes, io::Error>),
}

impl RequestBody {
    /// The body of a request that must not arrive twice.
    pub fn once(bytes: Bytes) -> Self {
        Self::Streamed(Full::new(bytes).map_err(io::Error::other).boxed_unsync())
    }
}

/// The body of a reply as it arrives. Dropping it before its end closes the connection.
pub struct ReplyBody {
    pub(crate) incoming: Incoming,
    pub(crate) target: Endpoint,
    pub(crate) silence_max: Duration,
    pub(crate) clock: Arc<dyn Clock>,
}

impl ReplyBody {
    /// The next bytes, or `None` at the end. Time between two calls does not count as silence.
    ///
    /// # Errors
    /// When the server stays silent, or the connection breaks.
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, OutboundError> {
        match timeout(&*self.clock, self.silence_max, self.incoming.frame()).await {
            None => Err(OutboundError::TimedOut(self.target.clone())),
            Some(None) => Ok(None),
            // Trailers follow the last bytes.
            Some(Some(Ok(frame))) => Ok(frame.into_data().ok()),
            Some(Some(Err(error))) => {
                Err(OutboundError::Failed(self.target.clone(), with_causes(&error)))
            }
        }
    }

    /// The whole body.
    ///
    /// # Errors
    /// As [`Self::next_chunk`], and when it exceeds `max_bytes`.
    #[runtime::boxed]
    pub async fn read_all(mut self, max_bytes: usize) -> Result<Bytes, OutboundError> {
        let mut all = BytesMut::new();
        while let Some(chunk) = self.next_chunk().await? {
            if chunk.len() > max_bytes - all.len() {
                let reason = format!("the reply exceeds the limit of {max_bytes} bytes");
                return Err(OutboundError::Failed(self.target, io::Error::other(reason)));
            }
            all.extend_from_slice(&chunk);
        }
        Ok(all.freeze())
    }
}
