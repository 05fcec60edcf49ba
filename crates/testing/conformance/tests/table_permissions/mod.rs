//! Permissions on tables through both of their APIs, over records in memory: the matrix of operations and callers, the condition keys, and
//! resource policies.

mod billing;
mod condition_keys;
mod matrix;
mod resource_policies;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use front::signature::{Scope, sign_request};
use front::{Peer, Pipeline, PipelineConfig, TenantTraffic};
use http_body_util::{BodyExt as _, Full};
use iam::{Actor, EntityKind, EntitySpec, Iam, NewEntity};
use kv::lease::BatchIds;
use kv::{Batch, Kv};
use runtime::Runtime;
use serde_json::{Value as Json, json};
use tables::engine::{Engine, EngineConfig};
use tenancy::access_keys::AccessKeys;
use tenancy::identity::{Session, SessionOrigin};
use tenancy::{AccessKey, Credentials, Gate, Keychain, Secret, account};
use types::{AccountId, BatchId, SessionId, UnixMillis};

const REGION: &str = "us-east-1";

/// The sender of a request.
#[derive(Clone, Default)]
struct TestCaller {
    key: Option<AccessKey>,
    session_token: Option<Secret>,
}

/// Both faces, and the tenants `acme` and `other`.
struct TablesWorld {
    kv: Arc<dyn Kv>,
    runtime: Runtime,
    writer: BatchIds,
    access_keys: AccessKeys,
    iam: Iam,
    dynamodb: Pipeline,
    documents: Pipeline,
    acme: AccountId,
    other: AccountId,
    root: TestCaller,
    other_root: TestCaller,
}

fn document(statements: Json) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

fn item(partition: &str) -> Json {
    json!({ "p": { "S": partition }, "s": { "S": "1" } })
}

/// A table with the keys `p` and `s`, the index `ByG` and a stream.
fn table_spec(name: &str, [partition, sort]: [&str; 2]) -> Json {
    let key = |name: &str, role: &str| json!({ "AttributeName": name, "KeyType": role });
    let attributes = ["p", "s", "g"].map(|it| json!({ "AttributeName": it, "AttributeType": "S" }));
    let all = json!({ "ProjectionType": "ALL" });
    json!({
        "TableName": name,
        "AttributeDefinitions": attributes,
        "KeySchema": [key(partition, "HASH"), key(sort, "RANGE")],
        "GlobalSecondaryIndexes": [{ "IndexName": "ByG", "KeySchema": [key("g", "HASH")], "Projection": all }],
        "BillingMode": "PAY_PER_REQUEST",
        "StreamSpecification": { "StreamEnabled": true, "StreamViewType": "NEW_IMAGE" },
    })
}

/// The name of a reply's error, or that of its first statement; empty for a success.
fn error_of(reply: &Json) -> &str {
    let error = reply["__type"].as_str().or(reply["Responses"][0]["Error"]["Code"].as_str());
    error.and_then(|name| name.rsplit('#').next()).unwrap_or_default()
}

impl TablesWorld {
    /// With the table `notes` of `acme`.
    async fn new() -> Self {
        Self::metered(TenantTraffic::default()).await
    }

    async fn metered(traffic: TenantTraffic) -> Self {
        let (kv, runtime): (Arc<dyn Kv>, _) = (kv::memory::Memory::new(), Runtime::real());
        let (session, sequence) = (SessionId::new(1), AtomicU64::new(1));
        kv.open_session(session, "test", UnixMillis(0)).await.expect("a session");
        let writer: BatchIds = Arc::new(move || BatchId {
            session,
            sequence: sequence.fetch_add(1, Ordering::Relaxed),
        });
        let keychain = Keychain::new(kv.clone(), runtime.clone(), writer.clone());
        assert!(keychain.adopt(keys::Keyring::random(&*runtime.entropy)).await.expect("adopted"));
        let (credentials, gate) = (Credentials::default(), Gate::new(kv.clone()));
        let (k, r, w) = (|| kv.clone(), || runtime.clone(), || writer.clone());
        let access_keys = AccessKeys::new(k(), r(), w(), keychain.clone(), credentials.clone());
        let mut tenants = Vec::new();
        for name in ["acme", "other"] {
            let name = name.parse().expect("a name");
            let id = account::create(&*kv, &runtime, &writer, &name).await.expect("a tenant").id;
            let key = Some(access_keys.create(id, "root").await.expect("a key").key);
            tenants.push((id, TestCaller { key, session_token: None }));
        }
        // Each face has an engine of its own, as two processes would, so one's cache can be stale.
        let engine = || {
            Engine::new(EngineConfig {
                kv: k(),
                runtime: r(),
                writer: w(),
                keychain: keychain.clone(),
            })
        };
        let dynamodb = api_dynamodb::Service::new(api_dynamodb::Config {
            engine: engine(),
            gate: gate.clone(),
            credentials: credentials.clone(),
            region: REGION.to_owned(),
            runtime: r(),
            limits: Default::default(),
            backups: None,
        });
        let token = membership::operators::OperatorToken::new(Secret::new("the-operators-token"));
        let documents = api_documents::TablesFace::new(api_documents::TablesConfig {
            engine: engine(),
            gate: gate.clone(),
            credentials: credentials.clone(),
            tenants: control::tenants::Tenants {
                kv: k(),
                runtime: r(),
                writer: w(),
                access_keys: access_keys.clone(),
            },
            operator_token: token.expect("long enough"),
            region: REGION.to_owned(),
            rid_service: "store".to_owned(),
            memory_bytes: 128 << 20,
            runtime: r(),
            version: "1",
        });
        let iam = Iam::new(k(), r(), w(), gate, access_keys.clone());
        let config = PipelineConfig { traffic: Arc::new(traffic), ..PipelineConfig::new(r()) };
        let dynamodb = Pipeline::new(dynamodb, config.clone());
        let documents = Pipeline::new(documents, config);
        let ((acme, root), (other, other_root)) = (tenants.remove(0), tenants.remove(0));
        let world = Self {
            kv,
            runtime,
            writer,
            access_keys,
            iam,
            dynamodb,
            documents,
            acme,
            other,
            root,
            other_root,
        };
        world.set_format(2).await;
        world.as_root("CreateTable", table_spec("notes", ["p", "s"])).await;
        world
    }

    async fn set_format(&self, format: u32) {
        let mut batch = Batch::default();
        let record = json!({ "v": 1, "uses": format }).to_string();
        batch.put(kv::control::VERSION.key(&[]).expect("a key"), record.into_bytes());
        self.kv.commit((self.writer)(), batch).await.expect("committed");
    }

    fn arn(&self, table: &str) -> String {
        format!("arn:aws:dynamodb:{REGION}:{}:table/{table}", self.acme)
    }

    /// Creates a user of `acme` with these statements, and with a boundary of those.
    async fn user(&self, name: &str, statements: Json, boundary: Option<Json>) -> TestCaller {
        let (actor, user) = (Actor::Operator(self.acme), EntityKind::User.named(name));
        self.iam.create(&actor, &NewEntity::new(name, EntitySpec::User)).await.expect("a user");
        self.iam.put_inline(&actor, user, "own", &document(statements)).await.expect("a policy");
        if let Some(boundary) = boundary {
            let policy = NewEntity::new(name, EntitySpec::Policy { document: document(boundary) });
            let arn = self.iam.create(&actor, &policy).await.expect("a policy").arn;
            self.iam.set_boundary(&actor, user, Some(&arn)).await.expect("a boundary");
        }
        let (_, made) = self.iam.create_key(&actor, Some(name), "").await.expect("a key");
        TestCaller { key: Some(made.key), session_token: None }
    }

    /// Creates a role of `acme` with these statements. Returns a current session of it, and an expired one.
    async fn role(&self, name: &str, statements: Json) -> [TestCaller; 2] {
        let (actor, role) = (Actor::Operator(self.acme), EntityKind::Role.named(name));
        let principal = json!({ "AWS": self.acme });
        let trust =
            document(json!({ "Effect": "Allow", "Action": "sts:*", "Principal": principal }));
        let new = NewEntity::new(name, EntitySpec::Role { trust, max_session_seconds: 3600 });
        let id = self.iam.create(&actor, &new).await.expect("a role").head().id.clone();
        self.iam.put_inline(&actor, role, "own", &document(statements)).await.expect("a policy");
        let now = self.runtime.clock.now().0;
        let issue = async |end: u64| {
            let session = Session {
                key_generation: None,
                assumed_by: None,
                is_login: false,
                origin: SessionOrigin::Role { role: id.clone(), name: "matrix".to_owned() },
                issued_at: UnixMillis(end - 3_600_000),
                expires_at: UnixMillis(end),
                policies: None,
                tags: Vec::new(),
                claims: Vec::new(),
            };
            let issued = self.access_keys.issue_session(self.acme, session).await;
            let issued = issued.expect("the store answers").expect("a session");
            TestCaller { key: Some(issued.key), session_token: Some(issued.token) }
        };
        [issue(now + 3_600_000).await, issue(now - 3_600_000).await]
    }

    async fn send(
        &self,
        face: &Pipeline,
        caller: &TestCaller,
        request: http::request::Builder,
        body: String,
    ) -> (u16, Json) {
        let mut request = request.header("host", "localhost").header("user-agent", "tests");
        if let Some(token) = &caller.session_token {
            request = request.header("x-amz-security-token", token.expose());
        }
        let (mut head, ()) = request.body(()).expect("a request").into_parts();
        if let Some(key) = &caller.key {
            let (scope, now) =
                (Scope { region: REGION, service: "dynamodb" }, self.runtime.clock.now());
            sign_request(&mut head, body.as_bytes(), (key.id.as_str(), &key.secret), scope, now)
                .expect("signed");
        }
        let request = http::Request::from_parts(head, Full::new(Bytes::from(body)));
        let peer = Peer { address: ([192, 0, 2, 1], 1).into(), is_tls: false, tls: None };
        let reply = face.handle(request, peer).await;
        let status = reply.status().as_u16();
        let body = reply.into_body().collect().await.expect("a body").to_bytes();
        (status, serde_json::from_slice(&body).unwrap_or_default())
    }

    async fn call(&self, caller: &TestCaller, operation: &str, body: &Json) -> Json {
        let target = format!("DynamoDB_20120810.{operation}");
        let request = http::Request::post("/").header("x-amz-target", target);
        self.send(&self.dynamodb, caller, request, body.to_string()).await.1
    }

    async fn as_root(&self, operation: &str, body: Json) -> Json {
        let reply = self.call(&self.root, operation, &body).await;
        assert_eq!(error_of(&reply), "", "{operation}: {reply}");
        reply
    }

    /// Whether the gate lets a request through. Any other error fails the test.
    async fn allows(&self, caller: &TestCaller, operation: &str, body: &Json) -> bool {
        let reply = self.call(caller, operation, body).await;
        let error = error_of(&reply);
        assert!(
            error.is_empty() || error.starts_with("AccessDenied"),
            "{operation} {body}: {reply}"
        );
        error.is_empty()
    }

    /// The status of a request to the documents API.
    async fn status(&self, caller: &TestCaller, method: &str, path: &str) -> u16 {
        let request = http::Request::builder().method(method).uri(path);
        self.send(&self.documents, caller, request, "{}".to_owned()).await.0
    }

    /// The ARN of a table's stream, a request for an iterator, and an iterator.
    async fn stream(&self, table: &str) -> (Json, Json, Json) {
        let mut table = self.as_root("DescribeTable", json!({ "TableName": table })).await;
        let arn = table["Table"]["LatestStreamArn"].take();
        let stream = self.as_root("DescribeStream", json!({ "StreamArn": arn })).await;
        let shard = &stream["StreamDescription"]["Shards"][0]["ShardId"];
        let request =
            json!({ "StreamArn": arn, "ShardId": shard, "ShardIteratorType": "TRIM_HORIZON" });
        let iterator = self.as_root("GetShardIterator", request.clone()).await;
        (arn, request, iterator)
    }
}
