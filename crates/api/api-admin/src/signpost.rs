//! The page that a browser gets at the root of the S3 listener, instead of S3's XML.
//!
//! It keeps S3's status 403, on which the checks of load balancers may rely. It is no redirect, because a container or a
//! proxy may publish the console on another port, or not at all.

use std::net::SocketAddr;

use front::{Api, Exchange, Face, IncomingBody, ReplyBody, is_bucket_host};
use futures::future::BoxFuture;
use http::header::{self, HeaderValue};
use http::request::Parts;
use http::{Method, Request, StatusCode};
use xml::EscapeStyle;

use crate::console::{ConsoleAddress, accepts_html};
use crate::reply::Response;

/// A face of the S3 listener that shows browsers the way to the console.
pub struct SignpostFace {
    /// The bound address of the S3 listener.
    pub s3: SocketAddr,
    /// The domains of virtual-hosted buckets.
    pub domains: Vec<String>,
    /// `None` if this process serves no console.
    pub console: Option<ConsoleAddress>,
}

impl SignpostFace {
    fn page(&self, head: &Parts, is_local: bool) -> String {
        // A console on a private address is of no use to a remote visitor, who must not learn that address.
        let console = self.console.as_ref().filter(|it| is_local || !it.is_private(self.s3));
        let way = match console.and_then(|it| it.location(head, self.s3)) {
            Some(url) => {
                let url = EscapeStyle::Entities.escape(&url);
                format!("The web console listens at <a href=\"{url}\">{url}</a>.")
            }
            None => "Ask its operator for the address of the web console.".to_owned(),
        };
        format!(
            "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\"><title>Undercroft</title>\n\
             <meta name=\"viewport\" content=\"width=device-width\"><meta name=\"color-scheme\" content=\"light dark\">\n\
             <main><h1>Undercroft</h1>\n\
             <p>This address serves programs: give it to an S3 client as its endpoint, with an access key.</p>\n\
             <p>{way}</p></main></html>\n"
        )
    }
}

impl Face for SignpostFace {
    fn api(&self) -> Api {
        Api::S3
    }

    fn claims(&self, head: &Parts) -> bool {
        head.method == Method::GET
            && head.uri.path() == "/"
            && head.uri.query().is_none()
            && !head.headers.contains_key(header::AUTHORIZATION)
            && accepts_html(&head.headers)
            && !is_bucket_host(head, &self.domains)
    }

    fn answer<'a>(
        &'a self,
        request: Request<IncomingBody>,
        exchange: &'a mut Exchange,
    ) -> BoxFuture<'a, Response> {
        exchange.set_error_code("AccessDenied");
        let page = self.page(&request.into_parts().0, exchange.info().is_local);
        let mut reply = Response::new(ReplyBody::Bytes(page.into()));
        *reply.status_mut() = StatusCode::FORBIDDEN;
        for (name, value) in [
            (header::CONTENT_TYPE, "text/html; charset=utf-8"),
            (header::CONTENT_SECURITY_POLICY, "default-src 'none'"),
            (header::CACHE_CONTROL, "no-store"),
        ] {
            reply.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        Box::pin(std::future::ready(reply))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn face(console: &str) -> SignpostFace {
        let address = console.parse().expect("an address");
        SignpostFace {
            s3: SocketAddr::from(([0, 0, 0, 0], 9000)),
            domains: vec!["store.example".to_owned()],
            console: Some(ConsoleAddress::Listener { address, is_tls: false }),
        }
    }

    fn visit(uri: &str, host: &str, accept: &str) -> Parts {
        let request = Request::get(uri).header("host", host).header("accept", accept);
        request.body(()).expect("a request").into_parts().0
    }

    #[test]
    fn only_a_browser_at_the_root_gets_the_page() {
        let face = face("0.0.0.0:9002");
        let mut signed = visit("/", "store.example", "text/html");
        assert!(face.claims(&signed));
        signed.headers.insert(header::AUTHORIZATION, HeaderValue::from_static("Bearer a.b"));
        assert!(!face.claims(&signed));
        for (uri, host, accept) in [
            ("/", "store.example", "*/*"),
            ("/photos", "store.example", "text/html"),
            ("/", "photos.store.example", "text/html"),
            ("/?X-Amz-Signature=0", "store.example", "text/html"),
        ] {
            assert!(!face.claims(&visit(uri, host, accept)), "{uri} {host} {accept}");
        }
    }

    #[test]
    fn a_remote_visitor_learns_no_private_address() {
        let head = visit("/", "store.example:9000", "text/html");
        assert!(
            face("0.0.0.0:9002")
                .page(&head, false)
                .contains(r#"href="http://store.example:9002/""#)
        );
        assert!(
            face("127.0.0.1:9002").page(&head, true).contains(r#"href="http://127.0.0.1:9002/""#)
        );
        assert!(!face("127.0.0.1:9002").page(&head, false).contains("9002"));
        let behind_proxy =
            SignpostFace { s3: SocketAddr::from(([127, 0, 0, 1], 9000)), ..face("127.0.0.1:9002") };
        assert!(!behind_proxy.page(&head, false).contains("9002"));
    }
}
