//! A tenant in memory, and a client for the face.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use front::signature::{Scope, sign_request};
use front::{Peer, Pipeline, PipelineConfig};
use http_body_util::{BodyExt as _, Full};
use iam::{Actor, EntityKind, EntitySpec, Iam, NewEntity};
use keys::Keyring;
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Key, Kv, Write};
use runtime::Runtime;
use tenancy::access_keys::AccessKeys;
use tenancy::audit::{AuditEvent, AuditSink};
use tenancy::identity::{Session, SessionOrigin, SessionPolicies};
use tenancy::{AccessKey, Credentials, Gate, Keychain, Secret, account};
use types::{AccessKeyId, AccountId, BatchId, SessionId, UnixMillis};

use crate::routing::QueryApi;
use crate::{IamConfig, IamFace};

pub(super) const ACCOUNT: AccountId = AccountId::new(111_111_111_111).expect("twelve digits");
pub(super) const OPERATOR: Actor = Actor::Operator(ACCOUNT);

/// A policy whose `element` is `Action` or `NotAction`.
pub(super) fn allowing(element: &str, action: &str) -> String {
    let statement = format!(r#"{{"Effect":"Allow","{element}":"{action}","Resource":"*"}}"#);
    format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#)
}

pub(super) fn trusting_the_account() -> String {
    let principal = format!(r#""Principal":{{"AWS":"arn:aws:iam::{ACCOUNT}:root"}}"#);
    let statement = format!(r#"{{"Effect":"Allow",{principal},"Action":"sts:AssumeRole"}}"#);
    format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#)
}

/// A key, with its session token if it is temporary.
pub(super) struct Signer(pub(super) AccessKey, Option<Secret>);

#[derive(Debug)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) body: String,
}

impl Answer {
    /// The error's code, or `OK`.
    pub(super) fn code(&self) -> &str {
        let code = self.body.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<'));
        code.map_or("OK", |(code, _)| code)
    }
}

/// The key and the action of each denial that the audit log got with a caller's name.
#[derive(Default)]
pub(super) struct AuditedDenials(Mutex<Vec<String>>);

impl AuditedDenials {
    pub(super) fn has(&self, key: &AccessKeyId, action: &str) -> bool {
        self.0.lock().unwrap().contains(&format!("{key} {action}"))
    }
}

impl AuditSink for AuditedDenials {
    fn record(&self, event: &AuditEvent<'_>) {
        if let Some(key) = event.access_key.filter(|_| !event.is_allowed && event.subject.is_some())
        {
            self.0.lock().unwrap().push(format!("{key} {}", event.action));
        }
    }
}

pub(super) struct Bench {
    pub(super) kv: Arc<dyn Kv>,
    pub(super) runtime: Runtime,
    pub(super) writer: BatchIds,
    pub(super) iam: Iam,
    pub(super) keys: AccessKeys,
    pub(super) denials: Arc<AuditedDenials>,
    pipeline: Pipeline,
}

impl Bench {
    /// A cluster of this format with the tenant [`ACCOUNT`].
    pub(super) async fn of_format(format: u32) -> Self {
        let (kv, runtime): (Arc<dyn Kv>, _) = (Memory::new(), Runtime::real());
        let (session, sequence) = (SessionId::new(1), AtomicU64::new(1));
        kv.open_session(session, "test", UnixMillis(0)).await.unwrap();
        let next = move || sequence.fetch_add(1, Ordering::Relaxed);
        let writer: BatchIds = Arc::new(move || BatchId { session, sequence: next() });
        let keychain = Keychain::new(kv.clone(), runtime.clone(), writer.clone());
        assert!(keychain.adopt(Keyring::random(&*runtime.entropy)).await.unwrap());
        let credentials = Credentials::default();
        let keys = AccessKeys::new(
            kv.clone(),
            runtime.clone(),
            writer.clone(),
            keychain,
            credentials.clone(),
        );
        let denials = Arc::<AuditedDenials>::default();
        let gate = Gate::new(kv.clone()).audited_by(Some(denials.clone()));
        let iam = Iam::new(kv.clone(), runtime.clone(), writer.clone(), gate, keys.clone());
        let face = IamFace::new(IamConfig {
            ignores_foreign_roles: false,
            iam: iam.clone(),
            credentials,
            runtime: runtime.clone(),
            region: "here".to_owned(),
            domains: Vec::new(),
        });
        let pipeline = Pipeline::new(face, PipelineConfig::new(runtime.clone()));
        let bench = Self { kv, runtime, writer, iam, keys, denials, pipeline };
        bench.overwrite("/version", Some(&format!(r#"{{"v":1,"uses":{format}}}"#))).await;
        account::ensure(&*bench.kv, (bench.writer)(), ACCOUNT, UnixMillis(0)).await.unwrap();
        bench
    }

    /// Writes or deletes a record without the engine.
    pub(super) async fn overwrite(&self, path: &str, value: Option<&str>) {
        let (mut batch, key) = (Batch::default(), Key::control(path).unwrap());
        match value {
            Some(value) => batch.put(key, value.to_owned()),
            None => batch.write(Write::Delete(key)),
        };
        kv::commit_known(&*self.kv, (self.writer)(), batch).await.unwrap().unwrap();
    }

    pub(super) async fn create(&self, name: &str, spec: EntitySpec) -> iam::Identity {
        self.iam.create(&OPERATOR, &NewEntity::new(name, spec)).await.unwrap()
    }

    pub(super) async fn root(&self, account: AccountId) -> Signer {
        account::ensure(&*self.kv, (self.writer)(), account, UnixMillis(0)).await.unwrap();
        Signer(self.keys.create(account, "test").await.unwrap().key, None)
    }

    /// A new user with one key and the inline policy `own`.
    pub(super) async fn user(&self, name: &str, policy: &str) -> Signer {
        self.create(name, EntitySpec::User).await;
        self.iam.put_inline(&OPERATOR, EntityKind::User.named(name), "own", policy).await.unwrap();
        Signer(self.iam.create_key(&OPERATOR, Some(name), "test").await.unwrap().1.key, None)
    }

    /// A session that ends in `seconds`, which may be negative.
    pub(super) async fn session(
        &self,
        origin: SessionOrigin,
        inline: Option<String>,
        seconds: i64,
    ) -> Signer {
        let now = self.runtime.clock.now().0;
        let session = Session {
            key_generation: None,
            assumed_by: None,
            is_login: false,
            origin,
            issued_at: UnixMillis(now - 3_600_000),
            expires_at: UnixMillis(now.saturating_add_signed(seconds * 1000)),
            policies: inline
                .map(|text| SessionPolicies { inline: Some(text), attached: Vec::new() }),
            tags: Vec::new(),
            claims: Vec::new(),
        };
        let issued = self.keys.issue_session(ACCOUNT, session).await.unwrap().unwrap();
        Signer(issued.key, Some(issued.token))
    }

    pub(super) async fn ask(
        &self,
        signer: Option<&Signer>,
        operation: &str,
        params: &[(&str, &str)],
    ) -> Answer {
        let mut form = format!("Action={operation}");
        for (name, value) in params {
            form.extend(["&", name, "="]);
            form.extend(value.bytes().map(types::percent::escape));
        }
        let mut request = http::Request::post("/").header("host", "localhost");
        if let Some(Signer(_, Some(token))) = signer {
            request = request.header("x-amz-security-token", token.expose());
        }
        let (mut head, ()) = request.body(()).unwrap().into_parts();
        if let Some(Signer(key, _)) = signer {
            let service = QueryApi::of_operation(operation).map_or("iam", |api| api.service.name());
            let (scope, now) = (Scope { region: "any", service }, self.runtime.clock.now());
            sign_request(&mut head, form.as_bytes(), (key.id.as_str(), &key.secret), scope, now)
                .unwrap();
        }
        let request = http::Request::from_parts(head, Full::new(Bytes::from(form)));
        let peer = Peer { address: ([127, 0, 0, 1], 1).into(), is_tls: true, tls: None };
        let (head, body) = self.pipeline.handle(request, peer).await.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        Answer { status: head.status.as_u16(), body: String::from_utf8(body.to_vec()).unwrap() }
    }
}
