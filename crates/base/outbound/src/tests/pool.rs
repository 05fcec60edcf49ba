//! Kept connections, streamed bodies and silence.

use std::pin::pin;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::poll;
use http::Method;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use runtime::SimClock;

use super::*;
use crate::pool::KEPT_MAX;

const SILENCE: Duration = Duration::from_secs(10);

/// Makes a call that must open a connection, and returns the server's end.
async fn opened(client: &OutboundClient, listener: &TcpListener, url: &TargetUrl) -> TcpStream {
    let serve = async {
        let mut stream = accept(listener).await;
        answer(&mut stream, EMPTY).await;
        stream
    };
    let (reply, stream) = tokio::join!(client.get(url, LIMITS), serve);
    assert_eq!(reply.unwrap().status, 204);
    stream
}

#[tokio::test]
async fn a_connection_is_reused_and_replaced_when_stale() {
    let (listener, url, options) = listed_server("http").await;
    let client = client(&options);
    let mut kept = opened(&client, &listener, &url).await;
    tokio::join!(client.get(&url, LIMITS), answer(&mut kept, EMPTY)).0.unwrap();
    // The server closes the connection as the next request arrives.
    tokio::join!(opened(&client, &listener, &url), answer(kept, ""));

    let hang_up = async { answer(accept(&listener).await, "").await };
    let on_a_new_one = tokio::join!(client.get(&url, LIMITS), hang_up).0;
    assert!(matches!(on_a_new_one, Err(OutboundError::Failed(..))));
}

#[tokio::test]
async fn a_kept_connection_serves_no_other_name_and_no_single_request() {
    let (listener, url, options) = listed_server("http").await;
    let client = client(&options);
    let _kept = opened(&client, &listener, &url).await;
    let alias = format!("http://{LOOPBACK_NAME}:{}", url.endpoint().port).parse().unwrap();
    assert!(client.get(&alias, LIMITS).await.unwrap_err().is_refusal());

    let once = url.request(Method::POST, RequestBody::once(Bytes::new()));
    let hang_up = async { read_until(accept(&listener).await, "\r\n\r\n").await };
    let (reply, head) = tokio::join!(client.call(once, LIMITS), hang_up);
    assert!(matches!(reply, Err(OutboundError::Failed(..))));
    assert!(head.contains("content-length: 0\r\n"), "{head}");
}

#[tokio::test]
async fn a_full_pool_closes_further_connections() {
    let (listener, url, options) = listed_server("http").await;
    let client = client(&options);
    let _taken = client.0.connector.places.try_acquire_many(KEPT_MAX as u32).unwrap();
    let mut first = opened(&client, &listener, &url).await;
    opened(&client, &listener, &url).await;
    assert_eq!(first.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn streams_last_while_bytes_move_and_end_on_silence() {
    let (listener, url, options) = listed_server("http").await;
    let clock = Arc::new(SimClock::default());
    let client = OutboundClient::new(&options, &RealDisk, clock.clone()).unwrap();
    for answers in [true, false] {
        let (source, frames) = mpsc::unbounded();
        let body = RequestBody::Streamed(StreamBody::new(frames).boxed_unsync());
        let serve = async {
            let mut stream = accept(&listener).await;
            for _ in 0..5 {
                source.unbounded_send(Ok(Frame::data(Bytes::from("part")))).unwrap();
                read_until(&mut stream, "part\r\n").await;
                clock.advance(SILENCE / 2);
            }
            drop(source);
            read_until(&mut stream, "0\r\n\r\n").await;
            match answers {
                true => {
                    stream.write_all(b"HTTP/1.1 200 X\r\ncontent-length: 9\r\n\r\na").await.unwrap()
                }
                false => clock.advance(SILENCE),
            }
            stream
        };
        let (reply, mut stream) =
            tokio::join!(client.send(url.request(Method::PUT, body), SILENCE), serve);
        let error = if answers {
            let mut body = reply.unwrap().into_body();
            clock.advance(SILENCE * 2);
            assert_eq!(body.next_chunk().await.unwrap().unwrap(), "a");
            let mut next = pin!(body.next_chunk());
            assert!(poll!(&mut next).is_pending());
            clock.advance(SILENCE);
            next.await.err()
        } else {
            reply.err()
        };
        assert!(matches!(error, Some(OutboundError::TimedOut(_))), "{error:?}");
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
    }
}
