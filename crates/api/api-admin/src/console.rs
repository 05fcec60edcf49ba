//! The way from the admin listener to the console: a redirect, or both on one port.

use std::net::SocketAddr;
use std::sync::Arc;

use front::{Pipeline, ReplyBody};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};

use crate::reply::Response;
use crate::routes;

/// The place of the console, for browsers that ask the admin listener.
pub enum ConsolePlace {
    /// On this listener, where its pipeline answers every path that the admin API does not have.
    Shared(Arc<Pipeline>),
    /// At another address.
    Elsewhere(ConsoleAddress),
}

/// The address at which browsers find the console.
#[derive(Clone)]
pub enum ConsoleAddress {
    /// At a public URL.
    Url(String),
    /// On a listener of this process.
    Listener {
        /// Its bound address.
        address: SocketAddr,
        /// Whether it speaks TLS.
        is_tls: bool,
    },
}

impl ConsolePlace {
    /// The console's pipeline, if it shares the listener and `request` is meant for it.
    pub(crate) fn pipeline_for<B>(&self, request: &Request<B>) -> Option<Arc<Pipeline>> {
        let Self::Shared(pipeline) = self else { return None };
        let is_admin = match request.uri().path() {
            "/" => request.method() != Method::POST && !accepts_html(request.headers()),
            path if path.starts_with("/v1/") || path.starts_with("/workers/") => true,
            path => !routes::allowed(path).is_empty(),
        };
        (!is_admin).then(|| pipeline.clone())
    }

    /// The redirect for a browser that asks the listener at `admin` for its index.
    pub(crate) fn redirect(&self, head: &Parts, admin: SocketAddr) -> Option<Response> {
        let Self::Elsewhere(console) = self else { return None };
        let location = console.location(head, admin).filter(|_| accepts_html(&head.headers))?;
        let mut response = Response::new(ReplyBody::Empty);
        *response.status_mut() = StatusCode::FOUND;
        response.headers_mut().insert(header::LOCATION, HeaderValue::try_from(location).ok()?);
        Some(response)
    }
}

impl ConsoleAddress {
    /// Whether a visitor from another machine, whose request has reached the listener at `reached`, may find no console.
    pub(crate) fn is_private(&self, reached: SocketAddr) -> bool {
        let is_on_loopback =
            matches!(self, Self::Listener { address, .. } if address.ip().is_loopback());
        is_on_loopback || self.is_apart_from(reached)
    }

    /// Whether the console listens only on another address of this machine than the listener at `reached`.
    fn is_apart_from(&self, reached: SocketAddr) -> bool {
        matches!(self, Self::Listener { address, .. } if !address.ip().is_unspecified() && address.ip() != reached.ip())
    }

    /// The console's URL for a browser whose request has reached the listener at `reached`.
    pub(crate) fn location(&self, head: &Parts, reached: SocketAddr) -> Option<String> {
        let (address, scheme) = match self {
            Self::Url(url) => return Some(format!("{url}/")),
            Self::Listener { address, is_tls } => (address, if *is_tls { "https" } else { "http" }),
        };
        if self.is_apart_from(reached) {
            return Some(format!("{scheme}://{address}/"));
        }
        // The browser's name for this machine is the one that it can reach, and that a certificate has.
        let asked = Authority::try_from(head.headers.get(header::HOST)?.as_bytes()).ok()?;
        Some(format!("{scheme}://{}:{}/", asked.host(), address.port()))
    }
}

pub(crate) fn accepts_html(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    // Java's `HttpURLConnection` asks for HTML and GIF by default. No current browser names GIF.
    accept.is_some_and(|accept| accept.contains("text/html") && !accept.contains("image/gif"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_browser_keeps_its_name_for_the_machine_if_the_console_listens_there() {
        for (console, host, location) in [
            ("0.0.0.0:2", "store.example:1", "https://store.example:2/"),
            ("127.0.0.1:2", "localhost", "https://localhost:2/"),
            ("[::]:2", "[::1]:1", "https://[::1]:2/"),
            ("192.0.2.1:2", "localhost:1", "https://192.0.2.1:2/"),
        ] {
            let address = console.parse().expect("an address");
            let request = Request::get("/").header("host", host).body(()).expect("a request");
            let admin = SocketAddr::from(([127, 0, 0, 1], 1));
            let place = ConsoleAddress::Listener { address, is_tls: true };
            assert_eq!(place.location(&request.into_parts().0, admin).as_deref(), Some(location));
        }
    }
}
