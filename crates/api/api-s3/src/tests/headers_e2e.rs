//! Headers that are stored and given back: their characters, and how many there may be.

use super::objects_e2e::with_bucket;
use super::support::*;

#[tokio::test(flavor = "multi_thread")]
async fn names_of_downloads_keep_their_characters() {
    let server = with_bucket().await;
    server.ask("PUT", "/bucket/k", b"x").await.ok(200);
    let named = |name: &str| format!("/bucket/k?response-content-disposition={name}");
    for method in ["GET", "HEAD"] {
        let got =
            server.ask(method, &named("attachment%3B%20filename%3Dr%C3%A9sum%C3%A9"), b"").await;
        // In ISO-8859-1, which is how this client reads headers.
        assert_eq!(got.ok(200).header("content-disposition"), "attachment; filename=résumé");
    }
    for beyond in ["%E2%82%AC", "a%0D%0Ax-injected%3A%201"] {
        let refused = server.ask("GET", &named(beyond), b"").await;
        refused.refused(400, "InvalidArgument");
        assert_eq!(refused.element("ArgumentName"), "response-content-disposition");
    }
}

/// Go and curl send UTF-8; boto3 signs UTF-8 and sends ISO-8859-1. Each gets back the bytes that it sent.
#[tokio::test(flavor = "multi_thread")]
async fn stored_headers_come_back_as_they_were_sent() {
    let server = with_bucket().await;
    let put = Request::new("PUT", "/bucket/k").header("content-disposition", "é €").body(b"x");
    let put = put.sign(OWNER);
    server.send(&put).await.ok(200);
    let utf8 = crate::headers::latin1_text("é €".as_bytes());
    let got = server.ask("GET", "/bucket/k", b"").await;
    assert_eq!(got.ok(200).header("content-disposition"), utf8);

    let put = Request::new("PUT", "/bucket/k").header("content-disposition", "é").body(b"x");
    let bytes = put.sign(OWNER).to_bytes();
    let at = bytes.windows(2).position(|pair| pair == "é".as_bytes()).expect("the header");
    let sent = [&bytes[..at], b"\xe9", &bytes[at + 2..]].concat();
    let mut connection = server.connect().await;
    connection.write(&sent).await;
    connection.read("PUT").await.ok(200);
    let got = server.ask("GET", "/bucket/k", b"").await;
    assert_eq!(got.ok(200).header("content-disposition"), "é");
}

#[tokio::test(flavor = "multi_thread")]
async fn as_many_headers_as_metadata_has_room_for() {
    let server = with_bucket().await;
    let names = (b'a'..=b'z').flat_map(|a| (b'a'..=b'z').map(move |b| [a, b]));
    let mut put = Request::new("PUT", "/bucket/k").body(b"x");
    for name in names {
        let name = std::str::from_utf8(&name).expect("ASCII").to_owned();
        put = put.header(&format!("x-amz-meta-{name}"), "1");
    }
    server.send(&put.sign(OWNER)).await.ok(200);
    let got = server.ask("HEAD", "/bucket/k", b"").await;
    let kept = got.ok(200).headers.iter().filter(|(name, _)| name.starts_with("x-amz-meta-"));
    assert_eq!(kept.count(), 26 * 26);
}
