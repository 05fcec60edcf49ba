//! Requests on behalf of another request, and replies of unknown length.

use super::*;

#[tokio::test]
async fn a_request_on_behalf_of_another_has_its_id_client_and_scheme() {
    let trust_all = |config: &mut PipelineConfig| {
        config.trusted_proxies = "0.0.0.0/0".parse().into_iter().collect();
    };
    let (pipeline, _) = pipeline(Api::S3, trust_all);
    let (id, client) = (pipeline.request_ids.next(), [198, 51, 100, 7].into());
    let info = RequestInfo { id, client, is_local: false, is_secure: true, tls: None };
    let mut request = get("/", Some(1));
    request.headers_mut().insert("x-forwarded-for", HeaderValue::from_static("203.0.113.9"));
    let (head, body) = pipeline.handle_for(request, &info).await.into_parts();
    assert_eq!(head.headers["x-amz-request-id"], id.as_str());
    assert_eq!(body.collect().await.expect("a body").to_bytes(), "198.51.100.7 true");
}

#[tokio::test]
async fn an_open_stream_has_its_last_chunk_only_if_it_is_complete() {
    let address = listen(Api::Console, |_| {}).await;
    let whole = send(address, "GET /open", "", b"").await;
    assert!(whole.contains("transfer-encoding: chunked") && !whole.contains("content-length"));
    assert!(whole.ends_with("1\r\nx\r\n1\r\nx\r\n1\r\nx\r\n0\r\n\r\n"), "{whole}");
    let broken = send(address, "GET /open/broken", "", b"").await;
    assert!(broken.ends_with("\r\nx\r\n"), "{broken}");
}
