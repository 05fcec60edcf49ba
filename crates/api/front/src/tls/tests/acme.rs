//! The ACME worker against a CA on loopback that limits, loses replies and revokes. It validates nothing.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rcgen::{CertificateParams, CertificateSigningRequestParams, Issuer, KeyPair};
use runtime::disk::SimDisk;
use runtime::{RealClock, SimClock, Worker};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::self_signed_options;
use crate::tls::{AcmeOptions, PreferredHttp, Tls, TlsOptions};

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default)]
struct MockCa {
    url: String,
    orders: Vec<Value>,
    issued: Option<String>,
    is_limiting: bool,
    loses_finalize_reply: bool,
    has_revoked: bool,
}

fn decode(text: &Value) -> Vec<u8> {
    URL_SAFE_NO_PAD.decode(text.as_str().unwrap_or_default()).unwrap()
}

impl MockCa {
    /// `None` closes the connection.
    fn answer(&mut self, path: &str, body: &[u8]) -> Option<Response<String>> {
        let parse = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).unwrap_or_default();
        let (payload, base) = (parse(&decode(&parse(body)["payload"])), self.url.clone());
        let url = |path| format!("{base}/{path}");
        let reply =
            Response::builder().header("replay-nonce", "n").header("location", url("state"));
        match path {
            "/order" => {
                self.orders.push(payload);
                self.issued = None;
                if self.is_limiting {
                    let reply = reply.status(429).header("retry-after", "10800");
                    return reply.body(json!({ "status": 429 }).to_string()).ok();
                }
            }
            "/finalize" => {
                let request = decode(&payload["csr"]).into();
                let mut request = CertificateSigningRequestParams::from_der(&request).unwrap();
                request.params.use_authority_key_identifier_extension = true;
                let issuer =
                    Issuer::new(CertificateParams::default(), KeyPair::generate().unwrap());
                self.issued = Some(request.signed_by(&issuer).unwrap().pem());
                if self.loses_finalize_reply {
                    return None;
                }
            }
            "/certificate" => return reply.body(self.issued.clone()?).ok(),
            _ => {}
        }
        // One document is the directory, the order and the advice.
        let day =
            |day| format!("{}-01-0{day}T00:00:00Z", if self.has_revoked { 1980 } else { 3000 });
        let document = json!({
            "newNonce": url("nonce"), "newAccount": url("account"), "newOrder": url("order"),
            "renewalInfo": url("advice"), "suggestedWindow": { "start": day(1), "end": day(2) },
            "status": if self.issued.is_some() { "valid" } else { "ready" }, "authorizations": [],
            "finalize": url("finalize"), "certificate": url("certificate"),
            "replaces": self.orders.last().map(|order| &order["replaces"]),
        });
        reply.body(document.to_string()).ok()
    }
}

async fn serve(listener: TcpListener, tls: TlsAcceptor, ca: Arc<Mutex<MockCa>>) {
    while let Ok((stream, _)) = listener.accept().await {
        let Ok(stream) = tls.accept(stream).await else { continue };
        let ca = ca.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            let (ca, (head, body)) = (ca.clone(), request.into_parts());
            async move {
                let body = body.collect().await.unwrap().to_bytes();
                ca.lock().answer(head.uri.path(), &body).ok_or(std::fmt::Error)
            }
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn start() -> (Arc<Mutex<MockCa>>, Arc<SimClock>, Box<dyn Worker>) {
    let (disk, clock) = (Arc::new(SimDisk::new(1 << 24, 1)), Arc::new(SimClock::default()));
    let own =
        Tls::load(self_signed_options(&["127.0.0.1"]), disk.clone(), Arc::new(RealClock::new()));
    let own = own.await.unwrap();
    own.start().await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let ca = Arc::new(Mutex::new(MockCa { url: url.clone(), ..MockCa::default() }));
    tokio::spawn(serve(listener, own.server_config(PreferredHttp::Http1).into(), ca.clone()));
    let acme = Some(AcmeOptions {
        domains: vec!["s3.test".to_owned()],
        email: None,
        proxies: outbound::ProxyRules::default(),
        directory_url: url,
        root_file: own.self_signed_ca_file(),
        http_listen: None,
    });
    let tls = Tls::load(TlsOptions { acme, ..self_signed_options(&[]) }, disk, clock.clone()).await;
    (ca, clock, tls.unwrap().start().await.unwrap().remove(0))
}

#[tokio::test]
async fn a_refusal_is_not_retried_before_its_retry_after() {
    let (ca, clock, mut worker) = start().await;
    ca.lock().is_limiting = true;
    for orders in [1, 1, 1, 2] {
        assert!(worker.step().await.is_err());
        assert_eq!(ca.lock().orders.len(), orders);
        clock.advance(HOUR);
    }
}

#[tokio::test]
async fn a_lost_reply_to_finalize_costs_no_second_certificate() {
    let (ca, clock, mut worker) = start().await;
    ca.lock().loses_finalize_reply = true;
    assert!(worker.step().await.is_err());
    clock.advance(Duration::from_secs(5));
    worker.step().await.expect("the certificate of the first order");
    assert_eq!(ca.lock().orders.len(), 1);
}

#[tokio::test]
async fn a_revoked_certificate_is_replaced_on_the_advice_of_the_ca() {
    let (ca, clock, mut worker) = start().await;
    for (hours, has_revoked, orders) in [(0, false, 1), (6, false, 1), (6, true, 2), (1, true, 2)] {
        clock.advance(HOUR * hours);
        ca.lock().has_revoked = has_revoked;
        worker.step().await.expect("a step");
        assert_eq!(ca.lock().orders.len(), orders);
    }
    assert!(ca.lock().orders[1]["replaces"].is_string());
}
