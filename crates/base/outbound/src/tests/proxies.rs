//! Calls through a proxy. One listener plays the proxy and the target.

use super::*;
use crate::pool::ConnectionPool;

/// `user:p@ss`.
const CREDENTIALS: &str = "Basic dXNlcjpwQHNz";

async fn proxied(
    scheme: &str,
    is_listed: bool,
) -> (TcpListener, TlsAcceptor, TargetUrl, OutboundClient) {
    let (listener, own, _) = listed_server("http").await;
    // The guard resolves only a name that is not listed.
    let name = if is_listed { "target.invalid" } else { LOOPBACK_NAME };
    let proxy = format!("http://user:p%40ss@{}", own.endpoint());
    let proxies = ProxyRules::new(|name| name.starts_with("HTTP").then(|| proxy.clone())).unwrap();
    let ((acceptor, pem), mut roots) = (tls_server(name), TrustedRoots::empty());
    roots.add_pem(pem.as_bytes()).unwrap();
    let guard = OutboundGuard::new(Vec::from_iter(is_listed.then(|| name.parse().unwrap())));
    let pool = ConnectionPool::new(
        guard,
        roots.into_client().unwrap(),
        proxies,
        Arc::new(RealClock::new()),
    );
    let url = format!("{scheme}://{name}:{}?a", own.endpoint().port);
    (listener, acceptor, url.parse().unwrap(), OutboundClient(Arc::new(pool)))
}

#[tokio::test]
async fn plain_requests_carry_the_whole_url() {
    let (listener, _, url, client) = proxied("http", true).await;
    let serve = async { exchange(accept(&listener).await, EMPTY).await };
    let (reply, head) = tokio::join!(client.get(&url, LIMITS), serve);
    assert_eq!(reply.unwrap().status, 204);
    assert!(head.starts_with(&format!("GET http://{}/?a ", url.endpoint())), "{head}");
    assert!(head.contains(CREDENTIALS), "{head}");
}

#[tokio::test]
async fn only_the_proxy_sees_the_credentials_of_a_tunnel() {
    let (listener, acceptor, url, client) = proxied("https", true).await;
    let refuse = async { exchange(accept(&listener).await, "HTTP/1.1 407 X\r\n\r\n").await };
    let error = tokio::join!(client.get(&url, LIMITS), refuse).0.unwrap_err().to_string();
    assert!(error.contains("authorization required") && !error.contains("user"), "{error}");

    let serve = async {
        let mut stream = accept(&listener).await;
        let outer = exchange(&mut stream, "HTTP/1.1 200 X\r\n\r\n").await;
        (outer, exchange(acceptor.accept(stream).await.unwrap(), EMPTY).await)
    };
    let (reply, (outer, inner)) = tokio::join!(client.get(&url, LIMITS), serve);
    assert_eq!(reply.unwrap().status, 204);
    assert!(outer.starts_with(&format!("CONNECT {} ", url.endpoint())), "{outer}");
    assert!(outer.contains(CREDENTIALS), "{outer}");
    assert!(inner.starts_with("GET /?a ") && !inner.contains(CREDENTIALS), "{inner}");
}

#[tokio::test]
async fn the_guard_refuses_before_the_proxy_is_called() {
    for (scheme, reason) in [("http", "without TLS"), ("https", "a loopback address")] {
        let (listener, _, url, client) = proxied(scheme, false).await;
        let error = client.get(&url, LIMITS).await.unwrap_err();
        assert!(error.is_refusal() && error.to_string().contains(reason), "{error}");
        assert!(listener.into_std().unwrap().accept().is_err());
    }
}

#[tokio::test]
async fn the_proxy_gets_the_checked_address_and_not_the_name() {
    let (listener, _, url, strict) = proxied("https", false).await;
    let (mut guard, parts) = (OutboundGuard::default(), strict.0.connector.clone());
    guard.takes_loopback_as_public = true;
    let pool = ConnectionPool::new(guard, parts.tls, parts.proxies, parts.clock);
    let client = OutboundClient(Arc::new(pool));
    // The proxy refuses, because TLS does not accept this name.
    let refuse = async { exchange(accept(&listener).await, "HTTP/1.1 403 X\r\n\r\n").await };
    let (reply, head) = tokio::join!(client.get(&url, LIMITS), refuse);
    assert!(head.starts_with(&format!("CONNECT {} ", listener.local_addr().unwrap())), "{head}");
    assert!(!head.contains(LOOPBACK_NAME), "{head}");
    assert!(matches!(reply, Err(OutboundError::Unreachable(..))));
    assert!(listener.into_std().unwrap().accept().is_err(), "the client bypassed the proxy");
}
