//! Tests against a server on loopback that has one habit of a real service.

mod replies;
mod uploads;

use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use outbound::{Endpoint, OutboundClient, ProxyRules, TrustedRoots};
use parking_lot::Mutex;
use tokio::net::TcpListener;

use crate::{BucketClient, Credentials, DEFAULT_REGION};

type StubReply = Response<Full<Bytes>>;
/// Returns `None` to accept the request as a step of an upload.
type Habit = dyn Fn(&SeenRequest) -> Option<StubReply> + Send + Sync;

/// A request whose body has arrived in full.
struct SeenRequest {
    /// The method and the query.
    line: String,
    headers: http::HeaderMap,
    body: Bytes,
}

impl SeenRequest {
    fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |it| std::str::from_utf8(it.as_bytes()).unwrap())
    }
}

struct StubServer {
    client: BucketClient,
    seen: Arc<Mutex<Vec<SeenRequest>>>,
}

impl StubServer {
    async fn start(
        habit: impl Fn(&SeenRequest) -> Option<StubReply> + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint =
            Endpoint::parse(&listener.local_addr().unwrap().to_string(), 80, false).unwrap();
        let seen = Arc::new(Mutex::new(Vec::new()));
        tokio::spawn(serve(listener, Arc::new(habit), seen.clone()));
        let clock = runtime::Runtime::real().clock;
        let tls = TrustedRoots::empty().into_client().unwrap();
        let outbound = OutboundClient::unguarded(tls, ProxyRules::default(), clock.clone());
        let key = Credentials {
            access_key_id: "id".to_owned(),
            secret_access_key: "secret".to_owned(),
            session_token: Some("token".to_owned()),
        };
        Self {
            client: BucketClient::new(outbound, clock, (endpoint, "bucket"), key, DEFAULT_REGION),
            seen,
        }
    }

    /// The requests since the last call.
    fn take(&self) -> Vec<SeenRequest> {
        std::mem::take(&mut *self.seen.lock())
    }
}

async fn serve(listener: TcpListener, habit: Arc<Habit>, seen: Arc<Mutex<Vec<SeenRequest>>>) {
    while let Ok((stream, _)) = listener.accept().await {
        let habit = habit.clone();
        let seen = seen.clone();
        let service = service_fn(move |request| answer(request, habit.clone(), seen.clone()));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn answer(
    request: Request<Incoming>,
    habit: Arc<Habit>,
    seen: Arc<Mutex<Vec<SeenRequest>>>,
) -> hyper::Result<StubReply> {
    let (head, body) = request.into_parts();
    let line = format!("{} {}", head.method, head.uri.query().unwrap_or_default());
    let request =
        SeenRequest { line, headers: head.headers, body: body.collect().await?.to_bytes() };
    let answer = habit(&request).unwrap_or_else(|| match request.line.as_str() {
        "POST uploads=" => reply(200, "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>"),
        "POST uploadId=u" => reply(200, "<CompleteMultipartUploadResult><ETag>&#34;e&#34;</ETag></CompleteMultipartUploadResult>"),
        _ => with_header(200, "etag", &types::hex::encode(&md5_lanes::Md5State::digest(&request.body))),
    });
    seen.lock().push(request);
    Ok(answer)
}

fn reply(status: u16, body: &str) -> StubReply {
    Response::builder().status(status).body(Full::from(body.to_owned())).unwrap()
}

fn with_header(status: u16, name: &str, value: &str) -> StubReply {
    Response::builder().status(status).header(name, value).body(Full::default()).unwrap()
}

fn refusal(status: u16, code: &str) -> StubReply {
    reply(status, &format!("<Error><Code>{code}</Code></Error>"))
}
