//! The HTML form of errors.

use http::StatusCode;
use http::header::{self, HeaderValue};
use xml::EscapeStyle;

use crate::error::{ApiError, Code};
use crate::reply::{Reply, ReplyBody};

/// The server's own page for `error`. `of_document` is the error that kept the website's error document from being served.
pub(super) fn render(error: &ApiError, of_document: Option<&ApiError>, request_id: &str) -> Reply {
    let mut reply = Reply::empty(StatusCode::OK);
    mark(&mut reply, error);
    if error.code() == Code::NotModified {
        return reply;
    }
    let title = reply.status;
    let mut html =
        format!("<html>\n<head><title>{title}</title></head>\n<body>\n<h1>{title}</h1>\n");
    write_list(&mut html, error, Some(request_id));
    if let Some(error) = of_document {
        html.push_str(
            "<h3>An Error Occurred While Attempting to Retrieve a Custom Error Document</h3>\n",
        );
        write_list(&mut html, error, None);
    }
    html.push_str("<hr/>\n</body>\n</html>\n");
    reply
        .headers
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    reply.body = ReplyBody::Bytes(html.into());
    reply
}

/// Gives a page the status and the headers of `error`.
pub(super) fn mark(reply: &mut Reply, error: &ApiError) {
    reply.status = error.code().status();
    if error.code() != Code::NotModified {
        reply.set_amz("x-amz-error-code", error.code().as_str());
        reply.set_amz("x-amz-error-message", error.message());
    }
    for (name, value) in error.headers() {
        reply.set(name.clone(), value);
    }
}

fn write_list(html: &mut String, error: &ApiError, request_id: Option<&str>) {
    let first = [("Code", error.code().as_str()), ("Message", error.message())];
    let details = error.details().iter().map(|(name, value)| (*name, value.as_str()));
    html.push_str("<ul>\n");
    for (name, value) in
        first.into_iter().chain(details).chain(request_id.map(|id| ("RequestId", id)))
    {
        html.push_str(&format!("<li>{name}: "));
        EscapeStyle::S3.append(html, value);
        html.push_str("</li>\n");
    }
    html.push_str("</ul>\n");
}
