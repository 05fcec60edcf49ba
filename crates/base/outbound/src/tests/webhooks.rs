//! The headers, tokens and verdicts of the webhook sender.

use http::HeaderValue;

use super::*;
use crate::webhook::{BearerToken, ReplyWait, WebhookError, WebhookMessage, WebhookSender};

const HEAD: ReplyWait = ReplyWait::Head { silence_max: LIMITS.deadline };

struct TestWebhook {
    listener: TcpListener,
    sender: WebhookSender,
}

struct SeenDelivery {
    request: String,
    result: Result<(), WebhookError>,
}

impl TestWebhook {
    async fn start(token: Option<BearerToken>) -> Self {
        let (listener, url, options) = listed_server("http").await;
        let sender = WebhookSender::new(client(&options), url, "application/json", token);
        Self { listener, sender }
    }

    /// The reply's body is one byte longer than `LIMITS` allows.
    async fn deliver(&self, wait: ReplyWait, status: u16) -> SeenDelivery {
        let reply =
            format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: 5\r\n\r\nfive!");
        let serve = async {
            let mut stream = accept(&self.listener).await;
            let request = read_until(&mut stream, "\r\n\r\n{}").await;
            stream.write_all(reply.as_bytes()).await.expect("written");
            request
        };
        let mut message = WebhookMessage::new("{}");
        message.headers.insert("webhook-id", HeaderValue::from_static("7"));
        let (result, request) = tokio::join!(self.sender.deliver(message, wait), serve);
        SeenDelivery { request, result }
    }
}

#[tokio::test]
async fn a_message_has_its_type_its_token_and_its_own_headers() {
    let hook = TestWebhook::start(BearerToken::fixed("sesame")).await;
    let request = hook.deliver(HEAD, 200).await.request;
    assert!(request.starts_with("POST /keys?secret HTTP/1.1\r\n"), "{request}");
    for header in
        ["content-type: application/json", "authorization: Bearer sesame", "webhook-id: 7"]
    {
        assert!(request.lines().any(|line| line == header), "{request}");
    }
    assert!(BearerToken::fixed("two\nlines").is_none());
    assert!(BearerToken::fixed("sésame").is_some(), "former releases have stored such tokens");
}

#[tokio::test]
async fn a_token_file_is_reread_for_each_message() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let open = || BearerToken::in_file(Arc::new(RealDisk), file.path().to_owned());
    assert!(open().is_err());
    std::fs::write(file.path(), "first\n").expect("written");
    let hook = TestWebhook::start(open().ok()).await;
    std::fs::write(file.path(), "second\n").expect("written");
    assert!(hook.deliver(HEAD, 200).await.request.contains("Bearer second\r\n"));
    std::fs::write(file.path(), "").expect("written");
    let result = hook.sender.deliver(WebhookMessage::new("{}"), HEAD).await;
    assert!(matches!(result, Err(WebhookError::TokenFile(_))));
}

#[tokio::test]
async fn a_long_reply_fails_only_a_delivery_that_waits_for_all_of_it() {
    let hook = TestWebhook::start(None).await;
    hook.deliver(HEAD, 200).await.result.expect("delivered");
    hook.deliver(ReplyWait::Drained(LIMITS), 200).await.result.expect("delivered");
    let result = hook.deliver(ReplyWait::Whole(LIMITS), 200).await.result;
    assert!(matches!(result, Err(WebhookError::Outbound(OutboundError::Failed(..)))));
}

#[tokio::test]
async fn a_failure_names_only_the_server_and_the_cause() {
    let hook = TestWebhook::start(None).await;
    let server = hook.listener.local_addr().expect("an address");
    let error = hook.deliver(HEAD, 302).await.result.expect_err("a redirect");
    assert_eq!(
        error.to_string(),
        format!("the webhook at {server} answered 302 Found, and must answer 2xx")
    );

    let brief = ReplyWait::Drained(CallLimits { deadline: Duration::from_millis(10), ..LIMITS });
    let error = hook.sender.deliver(WebhookMessage::new("{}"), brief).await.expect_err("silence");
    assert_eq!(error.to_string(), format!("{server} did not answer in time"));
}
