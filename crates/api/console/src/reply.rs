//! The answers of handlers, and links between pages.
//!
//! Every link is relative, so the console works under any path of a proxy without a setting.

use bytes::Bytes;
use front::ReplyBody;
use http::{HeaderValue, Response, StatusCode, header};
use minijinja::value::{Serde, Value};
use serde::Serialize;
use types::percent;

use crate::problem::Problem;

pub(crate) type Outcome = Result<Reply, Problem>;

pub(crate) enum Reply {
    /// A template and its data.
    Page(&'static str, Value),
    /// A redirect. After a form, the target shows the action's notice.
    Go(Link),
    /// A redirect to the page of the form.
    Back,
    Raw(Box<Response<ReplyBody>>),
}

impl Reply {
    pub(crate) fn page(template: &'static str, data: impl Serialize) -> Outcome {
        Ok(Self::Page(template, Serde(data).into()))
    }

    pub(crate) fn json(data: &impl Serialize) -> Outcome {
        let text = serde_json::to_vec(data).map_err(Problem::internal)?;
        Ok(with_body(StatusCode::OK, "application/json", text).into())
    }
}

impl From<Response<ReplyBody>> for Reply {
    fn from(response: Response<ReplyBody>) -> Self {
        Self::Raw(Box::new(response))
    }
}

pub(crate) fn with_body(
    status: StatusCode,
    media_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<ReplyBody> {
    let mut response = Response::new(ReplyBody::Bytes(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

pub(crate) fn redirect(location: &str) -> Result<Response<ReplyBody>, Problem> {
    let mut response = Response::new(ReplyBody::Empty);
    *response.status_mut() = StatusCode::SEE_OTHER;
    response.headers_mut().insert(header::LOCATION, location.parse().map_err(Problem::internal)?);
    Ok(response)
}

/// A path and query below the console's root, encoded and without a leading slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link(String);

impl Link {
    pub(crate) fn to<S: AsRef<str>>(segments: impl IntoIterator<Item = S>) -> Self {
        let encode = |segment: S| percent::encode(segment.as_ref(), percent::COMPONENT).to_string();
        Self(segments.into_iter().map(encode).collect::<Vec<_>>().join("/"))
    }

    /// Adds a parameter, unless its value is empty.
    #[must_use]
    pub(crate) fn with(self, name: &str, value: &str) -> Self {
        if value.is_empty() {
            return self;
        }
        let separator = if self.0.contains('?') { '&' } else { '?' };
        let [name, value] = [name, value].map(|text| percent::encode(text, percent::PATH));
        Self(format!("{}{separator}{name}={value}", self.0))
    }

    /// Rebuilds a link from a client's text. The result names no other site and never leaves the console's root.
    pub(crate) fn parse(text: &str) -> Self {
        let (path, query) = text.split_once('?').unwrap_or((text, ""));
        let segments = path.split('/').filter_map(percent::decode);
        let link = Self::to(segments.filter(|segment| !["", ".", ".."].contains(&&**segment)));
        let pairs = form_urlencoded::parse(query.as_bytes()).filter(|(name, _)| name != DONE);
        pairs.fold(link, |link, (name, value)| link.with(&name, &value))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

/// The query parameter that names the action whose notice a page shows.
pub(crate) const DONE: &str = "done";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parsed_link_stays_in_the_console() {
        for (text, link) in [
            ("/buckets/b?prefix=a+b%2F%26&done=x", "buckets/b?prefix=a%20b/%26"),
            ("//other.example/x", "other.example/x"),
            ("https://other.example", "https%3A/other.example"),
            ("../%2e%2e/\\x\r\n", "%5Cx%0D%0A"),
        ] {
            assert_eq!(Link::parse(text).as_str(), link);
        }
    }
}
