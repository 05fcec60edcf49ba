//! Serves an HTTP/2 connection within limits, and gives the faces its requests in the form of HTTP/1.1.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use http_body::Body;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use runtime::Clock;
use tokio::sync::watch;

use super::stream_watch::{StreamWatch, WatchedBody};
use super::transport::Transport;
use super::{BoxError, Limits};

/// Requests at once on one connection.
const MAX_STREAMS: u32 = 100;
/// How many request bytes a client may send ahead of the face that reads them: for one stream, and for the connection.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;
/// Large frames cost less processor time than the default of 16 KiB.
const MAX_FRAME_BYTES: u32 = 256 << 10;
/// How often the streams of a connection are checked against the time limits.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) type ReplyBody = UnsyncBoxBody<Bytes, BoxError>;
type Answered = Pin<Box<dyn Future<Output = Response<ReplyBody>> + Send>>;
pub(super) type Answer = Box<dyn Fn(Request<Incoming>) -> Answered + Send + Sync>;

/// Serves the connection until it ends.
///
/// The server sends GOAWAY when the drain begins, the connection is idle, or the client stalls a reply. It closes the connection
/// once no stream is open, whether or not the client reacts. After a stall, the other streams have [`Limits::drain`] to end.
pub(super) async fn serve(
    transport: Transport,
    answer: Answer,
    limits: Limits,
    clock: Arc<dyn Clock>,
    mut draining: watch::Receiver<()>,
) -> Result<(), BoxError> {
    let streams = StreamWatch::new(clock.clone());
    let watch = streams.clone();
    let service = service_fn(move |mut request: Request<Incoming>| {
        let (stream, is_head) = (watch.open(), request.method() == Method::HEAD);
        let answered = to_http1_form(&mut request).map(|()| answer(request));
        async move {
            let mut response = match answered {
                Some(answered) => answered.await,
                None => bad_request(),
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
            _ = draining.changed(), if !is_going_away => true,
            () = &mut check => {
                check = clock.sleep(CHECK_INTERVAL);
                let (idle, stalled) = (streams.idle_for(), streams.longest_stall());
                if stalled >= limits.write_idle + limits.drain {
                    return Err("the client stopped reading an HTTP/2 stream".into());
                }
                if is_going_away && idle >= CHECK_INTERVAL {
                    return Ok(());
                }
                idle >= limits.header_timeout || stalled >= limits.write_idle
            }
            ended = connection.as_mut() => return Ok(ended?),
        };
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

/// Moves `:authority` to the `Host` header, which signatures cover, and marks a body of undeclared length as HTTP/1.1 does.
/// `None` for a request whose `Host` and `:authority` differ, or that has no path.
fn to_http1_form(request: &mut Request<impl Body>) -> Option<()> {
    let path = Uri::from(request.uri().path_and_query()?.clone());
    let uri = std::mem::replace(request.uri_mut(), path);
    let has_body = !request.body().is_end_stream();
    let headers = request.headers_mut();
    if let Some(authority) = uri.authority() {
        let authority = HeaderValue::from_str(authority.as_str()).ok()?;
        let host = headers.entry(header::HOST).or_insert_with(|| authority.clone());
        if !host.as_bytes().eq_ignore_ascii_case(authority.as_bytes()) {
            return None;
        }
    }
    if has_body && !headers.contains_key(header::CONTENT_LENGTH) {
        headers.insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    Some(())
}

/// hyper omits these bodies for HTTP/1.1 only; an HTTP/2 client treats them as a protocol error.
fn drop_forbidden_body(response: &mut Response<ReplyBody>, is_head: bool) {
    if is_head || matches!(response.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED) {
        *response.body_mut() = ReplyBody::default();
    }
}

fn bad_request() -> Response<ReplyBody> {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::BAD_REQUEST;
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn converted(headers: &[(&str, &str)], body: &str) -> Option<Request<String>> {
        let mut request = Request::put("https://bucket.example:9000/a%20b?uploads");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let mut request = request.body(body.to_owned()).expect("a request");
        to_http1_form(&mut request).map(|()| request)
    }

    #[test]
    fn the_authority_becomes_the_host() {
        let request = converted(&[], "").expect("accepted");
        assert_eq!(request.uri().to_string(), "/a%20b?uploads");
        assert_eq!(request.headers()["host"], "bucket.example:9000");
        let request = converted(&[("host", "Bucket.example:9000")], "").expect("accepted");
        assert_eq!(request.headers()["host"], "Bucket.example:9000");
        assert!(converted(&[("host", "other.example:9000")], "").is_none());
    }

    #[test]
    fn only_a_body_of_undeclared_length_is_marked_as_chunked() {
        let is_chunked = |headers: &[(&str, &str)], body| {
            converted(headers, body).expect("accepted").headers().contains_key("transfer-encoding")
        };
        assert!(is_chunked(&[], "body"));
        assert!(!is_chunked(&[("content-length", "4")], "body"));
        assert!(!is_chunked(&[], ""));
    }
}
