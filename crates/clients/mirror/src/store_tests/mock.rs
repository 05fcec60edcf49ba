//! An S3 server with one bucket in memory. A *habit* answers a request in its place.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use md5_lanes::Md5State;
use outbound::Endpoint;
use parking_lot::Mutex;
use s3_client::Credentials;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::{MirrorPlace, ServerPlace, StoreKind};

type Fields = BTreeMap<String, String>;
type Habit = Box<dyn Fn(&MockRequest, &mut MockBucket) -> Option<MockReply> + Send>;

#[derive(Clone, Default)]
pub(super) struct MockRequest {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) key: String,
    pub(super) query: Fields,
    pub(super) headers: Fields,
    body: String,
}

impl MockRequest {
    pub(super) fn has(&self, parameter: &str) -> bool {
        self.query.contains_key(parameter)
    }
}

pub(super) struct MockReply {
    status: u16,
    pub(super) headers: Fields,
    pub(super) body: String,
}

pub(super) fn reply(body: impl Into<String>) -> MockReply {
    MockReply { status: 200, headers: Fields::new(), body: body.into() }
}

pub(super) fn refusal(status: u16, code: &str) -> MockReply {
    MockReply { status, ..reply(format!("<Error><Code>{code}</Code></Error>")) }
}

pub(super) fn md5(body: &str) -> String {
    types::hex::encode(&Md5State::digest(body.as_bytes()))
}

#[derive(Clone, Debug)]
pub(super) struct MockVersion {
    pub(super) key: String,
    pub(super) id: String,
    pub(super) date: String,
    pub(super) body: String,
    pub(super) headers: Fields,
}

pub(super) fn object(key: &str, body: &str) -> MockVersion {
    MockVersion {
        key: key.to_owned(),
        id: "null".to_owned(),
        date: "2020-01-01T00:00:00Z".to_owned(),
        body: body.to_owned(),
        headers: Fields::from([("etag".to_owned(), md5(body))]),
    }
}

impl MockVersion {
    pub(super) fn with(mut self, name: &str, value: &str) -> Self {
        self.headers.insert(name.to_owned(), value.to_owned());
        self
    }
}

#[derive(Clone, Default)]
pub(super) struct MockBucket {
    /// Newest first.
    pub(super) versions: Vec<MockVersion>,
    settings: Fields,
    uploads: usize,
}

impl MockBucket {
    pub(super) fn answer(&mut self, request: &MockRequest) -> MockReply {
        if !request.key.is_empty() {
            return self.answer_object(request);
        }
        let name = request.query.keys().next().cloned().unwrap_or_default();
        match request.method.as_str() {
            _ if !request.path.starts_with("/bucket") => refusal(501, "NotImplemented"),
            "HEAD" => reply(""),
            "PUT" => {
                self.settings.insert(name, request.body.clone());
                reply("")
            }
            _ if request.has("versions") => self.listing(request, "ListVersionsResult", "Version"),
            _ if request.has("list-type") => self.listing(request, "ListBucketResult", "Contents"),
            _ if request.has("uploads") => {
                let uploads = "<Upload><UploadId>u1</UploadId></Upload>".repeat(self.uploads);
                reply(format!("<ListMultipartUploadsResult>{uploads}</ListMultipartUploadsResult>"))
            }
            _ => match self.settings.get(&name) {
                Some(document) => reply(document),
                None if name == "versioning" => reply("<VersioningConfiguration/>"),
                None => refusal(404, "NoSuchConfiguration"),
            },
        }
    }

    fn listing(&self, request: &MockRequest, root: &str, element: &str) -> MockReply {
        let prefix = request.query.get("prefix").cloned().unwrap_or_default();
        let mut rows = String::new();
        for (place, MockVersion { key, id, date, body, headers }) in
            self.versions.iter().enumerate()
        {
            let is_latest = self.versions[..place].iter().all(|it| it.key != *key);
            if key.starts_with(&prefix) && (is_latest || element == "Version") {
                rows += &format!(
                    "<{element}><Key>{key}</Key><VersionId>{id}</VersionId><IsLatest>{is_latest}</IsLatest>\
                     <LastModified>{date}</LastModified><ETag>{}</ETag><Size>{}</Size></{element}>",
                    headers["etag"],
                    body.len()
                );
            }
        }
        reply(format!("<{root}><IsTruncated>false</IsTruncated>{rows}</{root}>"))
    }

    fn answer_object(&mut self, request: &MockRequest) -> MockReply {
        let id = request.query.get("versionId");
        let is_named = |it: &MockVersion| it.key == request.key && id.is_none_or(|id| it.id == *id);
        let digest = BASE64_STANDARD.encode(Md5State::digest(request.body.as_bytes()));
        match request.method.as_str() {
            _ if ["tagging", "retention", "legal-hold"].iter().any(|it| request.has(it)) => {
                refusal(501, "NotImplemented")
            }
            "POST" => {
                self.uploads += 1;
                reply(
                    "<InitiateMultipartUploadResult><UploadId>u1</UploadId></InitiateMultipartUploadResult>",
                )
            }
            "DELETE" => {
                self.uploads -= usize::from(request.has("uploadId"));
                self.versions.retain(|it| !is_named(it));
                reply("")
            }
            "PUT" if request.headers.get("content-md5") != Some(&digest) => {
                refusal(400, "BadDigest")
            }
            "PUT" => {
                let version = uploaded(request);
                let headers = version.headers.clone();
                self.versions.retain(|it| !is_named(it));
                self.versions.insert(0, version);
                MockReply { headers, ..reply("") }
            }
            _ => match self.versions.iter().find(|it| is_named(it)) {
                Some(found) => MockReply { headers: found.headers.clone(), ..reply(&found.body) },
                None => refusal(404, "NoSuchKey"),
            },
        }
    }
}

fn uploaded(request: &MockRequest) -> MockVersion {
    let mut version = object(&request.key, &request.body);
    version.id = request.query.get("versionId").cloned().unwrap_or(version.id);
    for (name, value) in &request.headers {
        match name.as_str() {
            "x-minio-source-mtime" => version.date.clone_from(value),
            "x-minio-source-etag" => version = version.with("etag", value),
            _ if name.starts_with("x-amz-") => version = version.with(name, value),
            _ => {}
        }
    }
    version
}

#[derive(Default)]
struct MockState {
    bucket: MockBucket,
    habit: Option<Habit>,
    requests: Vec<MockRequest>,
}

#[derive(Clone)]
pub(super) struct MockServer {
    kind: StoreKind,
    state: Arc<Mutex<MockState>>,
}

impl MockServer {
    pub(super) fn new(kind: StoreKind, versions: &[MockVersion]) -> Self {
        let bucket = MockBucket { versions: versions.to_vec(), ..MockBucket::default() };
        Self { kind, state: Arc::new(Mutex::new(MockState { bucket, ..MockState::default() })) }
    }

    pub(super) fn set(&self, name: &str, document: &str) {
        self.state.lock().bucket.settings.insert(name.to_owned(), document.to_owned());
    }

    pub(super) fn habit(
        &self,
        habit: impl Fn(&MockRequest, &mut MockBucket) -> Option<MockReply> + Send + 'static,
    ) {
        self.state.lock().habit = Some(Box::new(habit));
    }

    /// Each version as `KEY=BODY`, by key and then newest first.
    pub(super) fn contents(&self) -> Vec<String> {
        let mut versions = self.state.lock().bucket.versions.clone();
        versions.sort_by_key(|it| it.key.clone());
        versions.iter().map(|it| format!("{}={}", it.key, it.body)).collect()
    }

    /// A header of the version that was written last.
    pub(super) fn header(&self, name: &str) -> Option<String> {
        self.state.lock().bucket.versions[0].headers.get(name).cloned()
    }

    pub(super) fn count(&self, is_counted: impl Fn(&MockRequest) -> bool) -> usize {
        self.state.lock().requests.iter().filter(|it| is_counted(it)).count()
    }

    pub(super) fn place(&self) -> MirrorPlace {
        self.place_at("bucket")
    }

    /// Listens at a new address until the test's runtime ends.
    pub(super) fn place_at(&self, path: &str) -> MirrorPlace {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let listener = TcpListener::from_std(listener).unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = self.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(server.clone().serve(BufReader::new(stream)));
            }
        });
        MirrorPlace::Server(ServerPlace {
            endpoint: Endpoint::parse("127.0.0.1", port, false).unwrap(),
            path: path.to_owned(),
            key: Credentials::anonymous().into(),
            kind: Some(self.kind),
            region: None,
        })
    }

    async fn serve(self, mut stream: BufReader<TcpStream>) {
        while let Some(request) = read_request(&mut stream).await {
            let MockReply { status, headers, body } = self.answer(&request);
            let mut text = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n", body.len());
            text.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
            text.extend(["\r\n", if request.method == "HEAD" { "" } else { body.as_str() }]);
            _ = stream.write_all(text.as_bytes()).await;
        }
    }

    fn answer(&self, request: &MockRequest) -> MockReply {
        let mut state = self.state.lock();
        let MockState { bucket, habit, requests } = &mut *state;
        requests.push(request.clone());
        let special = habit.as_ref().and_then(|habit| habit(request, bucket));
        special.unwrap_or_else(|| bucket.answer(request))
    }
}

async fn read_request(stream: &mut BufReader<TcpStream>) -> Option<MockRequest> {
    let mut head = String::new();
    while stream.read_line(&mut head).await.ok()? > 2 {}
    let (method, rest) = head.split_once(' ')?;
    let (target, _) = rest.split_once(' ')?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let mut request = MockRequest {
        method: method.to_owned(),
        path: path.to_owned(),
        key: path.strip_prefix("/bucket/").unwrap_or_default().to_owned(),
        ..MockRequest::default()
    };
    for pair in query.split_terminator('&') {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        request.query.insert(name.to_owned(), types::percent::decode(value)?);
    }
    for line in head.lines() {
        if let Some((name, value)) = line.split_once(": ") {
            request.headers.insert(name.to_ascii_lowercase(), value.to_owned());
        }
    }
    let mut body =
        vec![0; request.headers.get("content-length").map_or(0, |it| it.parse().unwrap())];
    stream.read_exact(&mut body).await.ok()?;
    request.body = String::from_utf8(body).ok()?;
    Some(request)
}
