//! Measurements against a stand-in that is as strict as DynamoDB about the content type and about new tables.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bench::{Credentials, Progress, TablesBenchConfig, TablesOperation, run_tables};
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use runtime::Runtime;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use types::units::ByteSize;

/// The operation and the body of each request.
type Heard = Arc<Mutex<Vec<(String, Value)>>>;

/// A new table is active from its second description on.
async fn answer(
    request: Request<Incoming>,
    heard: Heard,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.expect("a body").to_bytes();
    let target = head.headers["x-amz-target"].to_str().expect("text");
    let operation = target.trim_start_matches("DynamoDB_20120810.");
    let mut heard = heard.lock().expect("no panic");
    heard.push((operation.to_owned(), serde_json::from_slice(&body).expect("JSON")));
    let is_active = heard.iter().filter(|(name, _)| name == "DescribeTable").count() >= 2;
    let state = json!({ "TableStatus": if is_active { "ACTIVE" } else { "CREATING" } });
    let kind = head.headers.get("content-type");
    let (status, reply) = match operation {
        _ if kind.is_none_or(|kind| kind != "application/x-amz-json-1.0") => {
            (StatusCode::NOT_FOUND, json!({}))
        }
        "CreateTable" => (StatusCode::OK, json!({ "TableDescription": state })),
        "DescribeTable" => (StatusCode::OK, json!({ "Table": state })),
        _ if is_active => (StatusCode::OK, json!({})),
        _ => (StatusCode::BAD_REQUEST, json!({ "__type": "x#ResourceNotFoundException" })),
    };
    Ok(Response::builder().status(status).body(reply.to_string().into()).expect("a response"))
}

async fn serve(listener: TcpListener, heard: Heard) {
    while let Ok((stream, _)) = listener.accept().await {
        let heard = heard.clone();
        let service = service_fn(move |request| answer(request, heard.clone()));
        let builder = hyper::server::conn::http1::Builder::new();
        tokio::spawn(builder.serve_connection(TokioIo::new(stream), service));
    }
}

#[tokio::test]
async fn transactions_of_two_new_items_begin_when_the_table_is_active() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = TablesBenchConfig {
        endpoint: format!("http://{}", listener.local_addr().unwrap()).parse().unwrap(),
        more_endpoints: vec![],
        table: "measured".to_owned(),
        op: TablesOperation::Transact,
        size: ByteSize(200),
        concurrency: 2,
        duration: Duration::from_millis(100),
        credentials: Credentials {
            access_key_id: "TESTKEY".to_owned(),
            secret_access_key: "secret".to_owned(),
            session_token: None,
        },
        region: "us-east-1".to_owned(),
        items: 1,
        prepared: false,
        fill_from: None,
        random_keys: false,
        keep: true,
        histogram: false,
        server_pids: vec![],
    };
    let heard = Heard::default();
    tokio::spawn(serve(listener, heard.clone()));
    let report = run_tables(config, &Runtime::real(), &Progress::silent()).await.unwrap();
    assert!(report.total.requests > 0 && report.errors_by_kind.is_empty(), "{report}");

    let mut keys = std::collections::BTreeSet::new();
    for (operation, body) in &heard.lock().unwrap()[3..] {
        assert_eq!(operation, "TransactWriteItems");
        let actions = body["TransactItems"].as_array().unwrap();
        keys.extend(actions.iter().map(|action| action["Put"]["Item"]["pk"].to_string()));
    }
    assert_eq!(keys.len() as u64, 2 * report.total.requests);
}
