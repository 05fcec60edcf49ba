//! Responses, and the bodies that only HTTP has.

use std::collections::BTreeMap;

use control::Refusal;
use front::{BodyError, ReplyBody};
use http::{HeaderValue, StatusCode, header};
use schemars::JsonSchema;
use serde::Serialize;
use types::ErrorKind;

pub(crate) type Response = http::Response<ReplyBody>;

/// A request was refused or failed.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Error")]
pub(crate) struct Problem {
    #[serde(skip)]
    code: StatusCode,
    /// The kind of error, in one word.
    pub(crate) error: &'static str,
    /// What happened, what was kept and what to do.
    pub(crate) message: String,
    /// `starting`, while the process opens its drives and metadata.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) status: Option<&'static str>,
    /// The names of all workers, when a request names an unknown one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) workers: Option<Vec<&'static str>>,
}

/// The endpoints of the admin listener.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Index {
    /// `undercroft admin`.
    pub(crate) service: &'static str,
    /// The program's version.
    pub(crate) version: &'static str,
    /// A summary for each `METHOD /path`.
    pub(crate) endpoints: BTreeMap<String, &'static str>,
}

/// The process answers.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Liveness {
    /// `live`.
    pub(crate) status: &'static str,
}

/// Whether a load balancer should send clients to this process.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Readiness {
    /// `ready`, or `not_ready` while this machine cannot serve or its cluster still forms.
    pub(crate) status: &'static str,
    /// Whether any drive takes new objects.
    pub(crate) takes_writes: bool,
    /// What a new cluster waits for before it is ready for the first time; absent afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) forming: Option<String>,
}

impl Problem {
    pub(crate) fn new(code: StatusCode, error: &'static str, message: impl Into<String>) -> Self {
        Self { code, error, message: message.into(), status: None, workers: None }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Refusal { kind: ErrorKind::Invalid, message: message.into() }.into()
    }

    pub(crate) fn starting() -> Self {
        let message = "the process is opening its drives and metadata: try again";
        let problem = Self::new(StatusCode::SERVICE_UNAVAILABLE, "starting", message);
        Self { status: Some("starting"), ..problem }
    }

    pub(crate) fn locked(reason: String) -> Self {
        let problem = Self::new(StatusCode::SERVICE_UNAVAILABLE, "locked", reason);
        Self { status: Some("locked"), ..problem }
    }

    pub(crate) fn unknown_worker(error: runtime::UnknownWorker) -> Self {
        let problem = Self::new(StatusCode::NOT_FOUND, "not_found", error.to_string());
        Self { workers: Some(error.known), ..problem }
    }

    pub(crate) fn response(&self) -> Response {
        json(self.code, self)
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let (code, error) = front::code_of(refusal.kind);
        Self::new(code, error, refusal.message)
    }
}

impl From<BodyError> for Problem {
    fn from(error: BodyError) -> Self {
        let (code, word) = error.code();
        Self::new(code, word, error.to_string())
    }
}

/// Indented JSON that no cache keeps.
pub(crate) fn json(code: StatusCode, body: &impl Serialize) -> Response {
    // The reply types have string keys only, so they always serialise.
    let text = serde_json::to_string_pretty(body).unwrap_or_default() + "\n";
    text_as(code, "application/json", text)
}

pub(crate) fn text_as(code: StatusCode, content_type: &'static str, text: String) -> Response {
    let mut response = Response::new(ReplyBody::Bytes(text.into()));
    *response.status_mut() = code;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
