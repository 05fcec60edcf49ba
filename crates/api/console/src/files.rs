//! The templates, scripts and styles that are compiled into the program.
//!
//! A build with `CONSOLE_LIVE_FILES=1` in its environment reads them from the source tree at each request, so an edit needs no build.

use std::borrow::Cow;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use bytes::Bytes;
use front::ReplyBody;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};

use crate::pages::SECTIONS;
use crate::reply::with_body;

pub(crate) const IS_LIVE: bool = option_env!("CONSOLE_LIVE_FILES").is_some();

pub(crate) struct EmbeddedFile {
    /// From the crate's folder: it begins with `templates/` or `assets/`.
    pub(crate) path: &'static str,
    pub(crate) text: &'static str,
}

/// The list of these files.
macro_rules! embed {
    ($($path:literal),* $(,)?) => {
        &[$($crate::files::EmbeddedFile {
            path: $path,
            text: include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/", $path)),
        }),*]
    };
}
pub(crate) use embed;

static SHARED: &[EmbeddedFile] = embed![
    "templates/document.html",
    "templates/layout.html",
    "templates/ui.html",
    "templates/icons.html",
    "templates/error.html",
    "assets/console.css",
    "assets/console.js",
    "assets/icon.svg",
];

pub(crate) fn all() -> impl Iterator<Item = &'static EmbeddedFile> {
    SHARED.iter().chain(SECTIONS.iter().flat_map(|section| section.files))
}

#[allow(clippy::disallowed_methods, reason = "only a contributor's build reads the source tree")]
pub(crate) fn read(folder: &str, name: &str) -> Option<Cow<'static, str>> {
    let file = all().find(|file| file.path.split_once('/') == Some((folder, name)))?;
    if IS_LIVE {
        let path = format!("{}/{}", env!("CARGO_MANIFEST_DIR"), file.path);
        return std::fs::read_to_string(path).ok().map(Cow::Owned);
    }
    Some(Cow::Borrowed(file.text))
}

/// The reply for a script, a style sheet or an image. Browsers revalidate it, so an upgrade never meets a stale script.
pub(crate) fn asset(name: &str, request: &HeaderMap) -> Option<Response<ReplyBody>> {
    let media_type = match name.rsplit_once('.')?.1 {
        "css" => "text/css; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => return None,
    };
    let (text, mut hasher) = (read("assets", name)?, DefaultHasher::new());
    text.hash(&mut hasher);
    let tag = HeaderValue::try_from(format!("\"{:x}\"", hasher.finish())).ok()?;
    let mut response = match text {
        _ if request.get(header::IF_NONE_MATCH) == Some(&tag) => {
            with_body(StatusCode::NOT_MODIFIED, media_type, Bytes::new())
        }
        Cow::Borrowed(text) => with_body(StatusCode::OK, media_type, text),
        Cow::Owned(text) => with_body(StatusCode::OK, media_type, text),
    };
    response.headers_mut().insert(header::ETAG, tag);
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Some(response)
}

#[cfg(test)]
mod tests {
    #[test]
    fn scripts_and_styles_stay_small() {
        let assets = super::all().filter(|file| file.path.starts_with("assets/"));
        let bytes: usize = assets.map(|file| file.text.len()).sum();
        assert!(bytes < 150_000, "{bytes}");
    }
}
