//! The failures of requests.

use std::time::Duration;

use http::{HeaderMap, StatusCode};
use outbound::OutboundError;
use serde::Deserialize;

use crate::parse_xml;

const MESSAGE_MAX_CHARS: usize = 300;
const REGION_MAX_BYTES: usize = 64;
/// The words with which Alibaba's OSS, Tencent's COS and Huawei's OBS refuse a bucket in the path.
const VIRTUAL_HOST_WORDS: [&str; 5] = [
    "secondleveldomainforbidden",
    "pathstyledomainforbidden",
    "virtualhostdomainrequired",
    "use virtual hosted style",
    "virtual host domain is required",
];

/// A request has failed.
#[derive(Debug, thiserror::Error)]
pub enum S3Error {
    /// No answer has arrived.
    #[error(transparent)]
    Transport(#[from] OutboundError),
    /// The server has answered with an error.
    #[error("the target answered {} {code}: {message}", status.as_u16())]
    Refused {
        /// The reply's status.
        status: StatusCode,
        /// S3's code; empty for HEAD.
        code: String,
        /// The server's text, cut and without control characters.
        message: String,
        /// The region to sign for, if the server names one.
        region: Option<String>,
        /// The pause that the server asks for.
        retry_after: Option<Duration>,
    },
    /// A key or a header has no form in HTTP.
    #[error("a header cannot be sent")]
    Unsendable,
    /// The reply is not that of S3.
    #[error("the target's answer is not that of an S3 server")]
    Malformed,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ErrorDocument {
    code: String,
    message: String,
    region: Option<String>,
}

impl S3Error {
    /// The status of a refusal.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Refused { status, .. } => Some(status.as_u16()),
            _ => None,
        }
    }

    /// The code of a refusal, or else nothing.
    pub fn code(&self) -> &str {
        match self {
            Self::Refused { code, .. } => code,
            _ => "",
        }
    }

    /// Whether the server lacks the operation or one of its headers.
    pub fn is_unsupported(&self) -> bool {
        self.status() == Some(501)
            || self.code() == "NotImplemented"
            // Backblaze B2 answers so.
            || (self.status() == Some(400) && self.mentions("unsupported header"))
    }

    /// Whether the same request may succeed later without an operator's help.
    pub fn is_passing(&self) -> bool {
        match self {
            Self::Transport(cause) => !cause.is_refusal(),
            Self::Malformed => true,
            Self::Unsendable => false,
            Self::Refused { status, code, .. } => match status.as_u16() {
                501 | 507 => false,
                408 | 429 | 500.. => true,
                _ => ["RequestTimeout", "IncompleteBody", "OperationAborted"]
                    .contains(&code.as_str()),
            },
        }
    }

    /// The pause that a refusal asks for.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Refused { retry_after, .. } => *retry_after,
            _ => None,
        }
    }

    pub(crate) fn wants_virtual_host(&self) -> bool {
        VIRTUAL_HOST_WORDS.iter().any(|words| self.mentions(words))
    }

    /// Whether the code or the message of a refusal contains `words`, which are in lower case.
    pub(crate) fn mentions(&self, words: &str) -> bool {
        let Self::Refused { code, message, .. } = self else { return false };
        [code, message].iter().any(|text| text.to_ascii_lowercase().contains(words))
    }

    /// Reads a refusal. MinIO's admin API writes its errors in JSON.
    pub(crate) fn of_reply(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Self {
        let document = serde_json::from_slice(body).ok().or_else(|| parse_xml(body).ok());
        let ErrorDocument { code, message, region } = document.unwrap_or_default();
        let in_header = headers.get("x-amz-bucket-region").and_then(|it| it.to_str().ok());
        let region = region.as_deref().into_iter().chain(in_header).find(|it| is_region(it));
        let mut message = printable(message.trim_end_matches('.'));
        if message.is_empty() {
            message.push_str(status.canonical_reason().unwrap_or_default());
        }
        if let Some(region) = region.filter(|_| status.is_redirection()) {
            message = format!("{message}; use the address of the region {region}");
        }
        let seconds = headers.get("retry-after").and_then(|it| it.to_str().ok()?.parse().ok());
        Self::Refused {
            status,
            code: printable(&code),
            message,
            region: region.map(str::to_owned),
            retry_after: seconds.map(Duration::from_secs),
        }
    }
}

/// A region becomes part of signatures, documents and host names.
fn is_region(text: &str) -> bool {
    (1..=REGION_MAX_BYTES).contains(&text.len())
        && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it))
}

/// Another server's text ends up in terminals and logs.
fn printable(text: &str) -> String {
    text.chars().filter(|it| !it.is_control()).take(MESSAGE_MAX_CHARS).collect()
}
