//! Serves an HTTP/2 connection within limits, and gives the faces its requests in the form of HTTP/1.1.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use runtime::Clock;
use tokio::sync::Semaphore;

use super::stream_watch::{StreamWatch, WatchedBody};
use super::transport::Transport;
use super::{BoxError, Limits};

/// Requests at once on one connection.
const MAX_STREAMS: u32 = 16;
/// How many request bytes a client may send ahead of the face that reads them.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// Has room for every stream, so that uploads that wait unread cannot starve the others.
const CONNECTION_WINDOW_BYTES: u32 = MAX_STREAMS * STREAM_WINDOW_BYTES;
/// Large frames cost less processor time than the default of 16 KiB.
const MAX_FRAME_BYTES: u32 = 256 << 10;
/// How often the streams of a connection are checked against the time limits.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) type ReplyBody = UnsyncBoxBody<Bytes, BoxError>;
type Answered = Pin<Box<dyn Future<Output = Response<ReplyBody>> + Send>>;
pub(super) type Answer = Box<dyn Fn(Request<Incoming>) -> Answered + Send + Sync>;

/// Serves the connection until it ends. Each request holds one of `permits` until its reply is sent, or gets a 503.
///
/// The server sends GOAWAY at `retirement`, when the connection is idle, or when the client stalls a reply. It closes the
/// connection once no stream is open or all are stalled, whether or not the client reacts.
pub(super) async fn serve(
    transport: Transport,
    answer: Answer,
    limits: Limits,
    clock: Arc<dyn Clock>,
    permits: Arc<Semaphore>,
    mut retirement: Pin<Box<dyn Future<Output = ()> + Send + '_>>,
) -> Result<(), BoxError> {
    let streams = StreamWatch::new(clock.clone());
    let watch = streams.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        // New requests would let a client that ignores GOAWAY keep a stalled reply alive.
        let ignores_goaway = watch.stalls().longest >= limits.write_idle + limits.drain;
        let permit = permits.clone().try_acquire_owned().ok().filter(|_| !ignores_goaway);
        let is_head = request.method() == Method::HEAD;
        let answered = match permit {
            Some(_) => to_http1_form(request).map(&answer).ok_or(StatusCode::BAD_REQUEST),
            None => Err(StatusCode::SERVICE_UNAVAILABLE),
        };
        let stream = watch.open(permit);
        async move {
            let mut response = match answered {
                Ok(answered) => answered.await,
                Err(status) => refusal(status),
            };
            drop_forbidden_body(&mut response, is_head);
            Ok::<_, Infallible>(response.map(|body| WatchedBody::new(body, stream)))
        }
    });
    let mut connection = pin!(builder(&limits).serve_connection(TokioIo::new(transport), service));
    let (mut check, mut is_going_away) = (clock.sleep(CHECK_INTERVAL), false);
    loop {
        let goes_away = tokio::select! {
            biased;
            () = &mut retirement, if !is_going_away => true,
            () = &mut check => {
                let (idle, stalls) = (streams.idle_for(), streams.stalls());
                if stalls.shortest >= limits.write_idle {
                    return Err("the client stopped reading its HTTP/2 streams".into());
                }
                if is_going_away && idle >= CHECK_INTERVAL {
                    return Ok(());
                }
                idle >= limits.header_timeout || stalls.longest >= limits.write_idle
            }
            ended = connection.as_mut() => return Ok(ended?),
        };
        // This also gives a request that crosses the GOAWAY a whole interval to arrive.
        check = clock.sleep(CHECK_INTERVAL);
        if goes_away && !is_going_away {
            is_going_away = true;
            connection.as_mut().graceful_shutdown();
        }
    }
}

fn builder(limits: &Limits) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(u32::try_from(limits.max_head_bytes).unwrap_or(u32::MAX))
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(MAX_FRAME_BYTES);
    builder
}

/// Moves `:authority` to the `Host` header, which signatures cover.
/// `None` for a request whose `Host` and `:authority` differ, or that has no path.
fn to_http1_form<B>(mut request: Request<B>) -> Option<Request<B>> {
    let path = Uri::from(request.uri().path_and_query()?.clone());
    let uri = std::mem::replace(request.uri_mut(), path);
    let headers = request.headers_mut();
    if let Some(authority) = uri.authority() {
        let authority = HeaderValue::from_str(authority.as_str()).ok()?;
        let host = headers.entry(header::HOST).or_insert_with(|| authority.clone());
        if !host.as_bytes().eq_ignore_ascii_case(authority.as_bytes()) {
            return None;
        }
    }
    Some(request)
}

/// hyper omits these bodies for HTTP/1.1 only; an HTTP/2 client treats them as a protocol error.
fn drop_forbidden_body(response: &mut Response<ReplyBody>, is_head: bool) {
    if is_head || matches!(response.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED) {
        *response.body_mut() = ReplyBody::default();
    }
}

/// Has no body, so flow control cannot hold it back.
fn refusal(status: StatusCode) -> Response<ReplyBody> {
    let mut response = Response::default();
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn converted(headers: &[(&str, &str)]) -> Option<Request<()>> {
        let mut request = Request::put("https://bucket.example:9000/a%20b?uploads");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        to_http1_form(request.body(()).expect("a request"))
    }

    #[test]
    fn the_authority_becomes_the_host() {
        let request = converted(&[]).expect("accepted");
        assert_eq!(request.uri().to_string(), "/a%20b?uploads");
        assert_eq!(request.headers()["host"], "bucket.example:9000");
        let request = converted(&[("host", "Bucket.example:9000")]).expect("accepted");
        assert_eq!(request.headers()["host"], "Bucket.example:9000");
        assert!(converted(&[("host", "other.example:9000")]).is_none());
    }
}
