//! An HTTP/1.1 client on the simulated network, with one connection for each request.

use std::cell::Cell;
use std::fmt;
use std::net::SocketAddrV4;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{PayloadChecksumKind, PercentEncodingMode, SigningSettings};
use aws_sigv4::http_request::{SignableBody, SignableRequest, sign};
use aws_sigv4::sign::v4::SigningParams;
use serde_json::Value;
use sim_linux::{MachineId, TaskSocket, World};

pub(crate) const ACCESS_KEY: &str = "SIMULATEDCLIENT";
pub(crate) const SECRET_KEY: &str = "a-secret-that-opens-only-simulated-clusters";

/// By default a client gives up when no byte has moved for this long.
const PATIENCE: Duration = Duration::from_secs(12);
/// A slow client moves its body in this many pieces.
const SLOW_PIECES: usize = 20;

#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) method: &'static str,
    /// The path with its query.
    pub(crate) target: String,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
    slowness: Slowness,
    /// How long the client waits for the next byte of the response.
    patience: Duration,
}

/// The time that a client takes for the request's body, or else for the response's. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Slowness(Rc<Cell<Duration>>);

impl Slowness {
    pub(crate) fn new(time: Duration) -> Self {
        Self(Rc::new(Cell::new(time)))
    }

    /// The rest of the transfer goes at full speed.
    pub(crate) fn end(&self) {
        self.0.take();
    }
}

pub(crate) struct Response {
    pub(crate) status: u16,
    headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
    /// False if the connection broke within the body.
    pub(crate) is_whole: bool,
}

pub(crate) enum NoResponse {
    /// The server has seen nothing of the request.
    Unsent,
    Unanswered,
}

impl Request {
    pub(crate) fn new(method: &'static str, target: impl Into<String>) -> Self {
        let target = target.into();
        Self {
            method,
            target,
            headers: Vec::new(),
            body: Vec::new(),
            slowness: Slowness::default(),
            patience: PATIENCE,
        }
    }

    pub(crate) fn header(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.push((name.to_owned(), value.into()));
        self
    }

    pub(crate) fn body(self, body: impl Into<Vec<u8>>) -> Self {
        Self { body: body.into(), ..self }
    }

    pub(crate) fn slow(self, slowness: Slowness) -> Self {
        Self { slowness, ..self }
    }

    /// Waits for the response as long as boto3 does.
    pub(crate) fn patient(self) -> Self {
        Self { patience: Duration::from_secs(60), ..self }
    }

    /// Signs for `service` at the time `since_1970`.
    pub(crate) fn signed(mut self, service: &str, to: SocketAddrV4, since_1970: Duration) -> Self {
        let mut settings = SigningSettings::default();
        let mut body = SignableBody::Bytes(&self.body);
        if service == "s3" {
            settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
            settings.percent_encoding_mode = PercentEncodingMode::Single;
            body = SignableBody::UnsignedPayload;
        }
        let identity = Credentials::new(ACCESS_KEY, SECRET_KEY, None, None, "simulator").into();
        let parameters = SigningParams::builder()
            .identity(&identity)
            .region("us-east-1")
            .name(service)
            .time(SystemTime::UNIX_EPOCH + since_1970)
            .settings(settings)
            .build()
            .expect("all parameters are given");
        let url = format!("http://{to}{}", self.target);
        let headers = self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let request = SignableRequest::new(self.method, url, headers, body).expect("a valid URL");
        let (signed, _) = sign(request, &parameters.into()).expect("valid headers").into_parts();
        self.headers.extend(signed.headers().map(|(name, value)| (name.into(), value.into())));
        self
    }

    pub(crate) async fn send(
        &self,
        world: &World,
        from: MachineId,
        to: SocketAddrV4,
    ) -> Result<Response, NoResponse> {
        let connected = world.timeout(PATIENCE / 4, world.connect(from, to)).await;
        let socket = connected.and_then(Result::ok).ok_or(NoResponse::Unsent)?;
        let exchange = Exchange { world, socket, request: self };
        // A server may answer before it has read the body.
        exchange.write(to).await;
        exchange.read().await.ok_or(NoResponse::Unanswered)
    }
}

struct Exchange<'a> {
    world: &'a World,
    socket: TaskSocket,
    request: &'a Request,
}

impl Exchange<'_> {
    async fn write(&self, to: SocketAddrV4) -> Option<()> {
        let Request { method, target, headers, body, slowness, .. } = self.request;
        let mut head = format!("{method} {target} HTTP/1.1\r\nhost: {to}\r\nconnection: close\r\n");
        head.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        head += &format!("content-length: {}\r\n\r\n", body.len());
        self.write_piece(head.as_bytes()).await?;
        if slowness.0.get().is_zero() {
            return self.write_piece(body).await;
        }
        // The first half fills the server's first stripes, so that it chooses their drives early.
        let (first_half, rest) = body.split_at(body.len() / 2);
        self.write_piece(first_half).await?;
        for piece in rest.chunks(rest.len().div_ceil(SLOW_PIECES).max(1)) {
            self.world.sleep(slowness.0.get() / SLOW_PIECES as u32).await;
            self.write_piece(piece).await?;
        }
        Some(())
    }

    async fn write_piece(&self, bytes: &[u8]) -> Option<()> {
        self.world.timeout(PATIENCE, self.socket.write_all(bytes)).await?.ok()
    }

    /// Appends up to `most` bytes, and returns their number; `None` if the connection has broken.
    async fn read_piece(&self, bytes: &mut Vec<u8>, most: usize) -> Option<usize> {
        let start = bytes.len();
        bytes.resize(start + most, 0);
        let read =
            self.world.timeout(self.request.patience, self.socket.read(&mut bytes[start..])).await;
        let len = read.and_then(Result::ok);
        bytes.truncate(start + len.unwrap_or(0));
        len
    }

    async fn read(&self) -> Option<Response> {
        let mut bytes = Vec::new();
        let mut response = loop {
            self.read_piece(&mut bytes, 4096).await.filter(|len| *len > 0)?;
            if let Some(response) = Response::parse(&bytes) {
                break response;
            }
        };
        let len = match self.request.method {
            "HEAD" => Some(0),
            _ => response.header("content-length").and_then(|text| text.parse().ok()),
        };
        while len.is_none_or(|len| response.body.len() < len) {
            let most = len.map_or(4096, |len: usize| len.div_ceil(SLOW_PIECES).max(4096));
            match self.read_piece(&mut response.body, most).await {
                None => return Some(response),
                Some(0) => break,
                Some(read) if self.request.body.is_empty() => {
                    let share = read as f64 / len.unwrap_or(read) as f64;
                    self.world.sleep(self.request.slowness.0.get().mul_f64(share)).await;
                }
                Some(_) => {}
            }
        }
        response.is_whole = len.is_none_or(|len| response.body.len() == len);
        if response.header("transfer-encoding") == Some("chunked") {
            let joined = join_chunks(&response.body);
            response.is_whole = joined.is_some();
            response.body = joined.unwrap_or_default();
        }
        Some(response)
    }
}

fn join_chunks(mut bytes: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let httparse::Status::Complete((start, len)) = httparse::parse_chunk_size(bytes).ok()?
        else {
            return None;
        };
        if len == 0 {
            return Some(body);
        }
        let end = start + len as usize;
        body.extend(bytes.get(start..end)?);
        bytes = bytes.get(end + 2..)?;
    }
}

impl Response {
    /// `None` until the head is complete.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut headers = [httparse::EMPTY_HEADER; 40];
        let mut head = httparse::Response::new(&mut headers);
        let httparse::Status::Complete(len) = head.parse(bytes).expect("the server speaks HTTP")
        else {
            return None;
        };
        let pair = |header: &httparse::Header<'_>| {
            (header.name.to_lowercase(), String::from_utf8_lossy(header.value).into_owned())
        };
        let headers = head.headers.iter().map(pair).collect();
        Some(Self { status: head.code?, headers, body: bytes[len..].to_vec(), is_whole: false })
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap_or_default()
    }

    /// Null if the body is no JSON.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// The name of the error, in the form of S3 or of the JSON protocols.
    pub(crate) fn error_code(&self) -> String {
        let json = self.json();
        let of_json = json["__type"].as_str().and_then(|name| name.rsplit('#').next());
        elements(self.text(), "Code").next().or(of_json).unwrap_or_default().to_owned()
    }
}

impl fmt::Display for Response {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match elements(self.text(), "Message").next() {
            Some(message) => write!(out, "{} {}: {message}", self.status, self.error_code()),
            None if self.is_whole => {
                let words: Vec<&str> = self.text().split_whitespace().collect();
                write!(out, "{} {:.300}", self.status, words.join(" "))
            }
            None => write!(out, "{}, cut after {} bytes", self.status, self.body.len()),
        }
    }
}

/// The contents of the XML elements with this name, which has no attributes.
pub(crate) fn elements<'a>(xml: &'a str, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let end = format!("</{name}>");
    let starts: Vec<&str> = xml.split(&format!("<{name}>")).skip(1).collect();
    starts.into_iter().filter_map(move |rest| Some(rest.split_once(&end)?.0))
}
