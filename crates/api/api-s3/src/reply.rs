//! Replies: a status, headers and a body of exact length.

pub(crate) use front::ReplyBody;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::{Extensions, Response, StatusCode};

/// What an operation answers.
pub(crate) struct Reply {
    /// Its status.
    pub(crate) status: StatusCode,
    /// Its headers.
    pub(crate) headers: HeaderMap,
    /// Its body.
    pub(crate) body: ReplyBody,
    /// The outcome for each key of DeleteObjects, for the bucket's access log.
    pub(crate) deletes: Vec<BatchDelete>,
    /// For a client in this process.
    pub(crate) extensions: Extensions,
}

/// One entry of DeleteObjects, as the client has named it.
pub(crate) struct BatchDelete {
    pub(crate) key: String,
    pub(crate) version: Option<String>,
    pub(crate) error: Option<crate::error::Code>,
}

impl Reply {
    /// Without a body.
    pub(crate) fn empty(status: StatusCode) -> Self {
        Self {
            status,
            headers: HeaderMap::with_capacity(16),
            body: ReplyBody::Empty,
            deletes: Vec::new(),
            extensions: Extensions::new(),
        }
    }

    /// 200 with an XML document.
    pub(crate) fn xml(document: Vec<u8>) -> Self {
        let mut reply = Self::empty(StatusCode::OK);
        reply.set_xml(document);
        reply
    }

    /// The response, which names the server.
    pub(crate) fn into_response(self) -> Response<ReplyBody> {
        let mut response = Response::new(self.body);
        (*response.status_mut(), *response.headers_mut()) = (self.status, self.headers);
        *response.extensions_mut() = self.extensions;
        response.headers_mut().insert(header::SERVER, HeaderValue::from_static("Undercroft"));
        response
    }

    /// Makes the body an XML document.
    pub(crate) fn set_xml(&mut self, document: Vec<u8>) {
        self.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        self.body = ReplyBody::Bytes(document.into());
    }

    /// Sets a header, in UTF-8; text that cannot be one is left out.
    pub(crate) fn set(&mut self, name: HeaderName, value: &str) {
        if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
            self.headers.insert(name, value);
        }
    }

    /// Sets an `x-amz-…` header.
    pub(crate) fn set_amz(&mut self, name: &'static str, value: &str) {
        self.set(HeaderName::from_static(name), value);
    }
}
