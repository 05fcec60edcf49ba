//! The gate over records that change between two requests. No watch runs, so only the revisions can invalidate its caches.

mod blocked_replicas;
mod callers;
mod mixtures;
mod prospects;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kv::interpose::{Interposed, SnapshotLoss};
use kv::{Batch, Key, Kv, Outcome, Write, control};
use parking_lot::Mutex;
use runtime::SimEntropy;
use serde_json::json;
use types::{
    AccessKeyId, AccountId, BatchId, BucketId, BucketName, ObjectKey, SessionId, UnixMillis,
};

use super::*;
use crate::CredentialKind;
use crate::action::{GetObject, PutBucketPolicy, PutObject};
use crate::audit::AuditEvent;
use crate::directory::{self, BucketEntry};
use crate::identity::*;
use crate::policy::{EntityId, ObjectFacts, PolicyKind};
use crate::sharing::{self, BucketAccess};

const SESSION: SessionId = SessionId::new(1);
const BUCKET: BucketId = BucketId::new(1);
const NOW: UnixMillis = UnixMillis(1_000_000);

#[derive(Default)]
struct AuditLines(Mutex<Vec<String>>);

impl AuditSink for AuditLines {
    fn record(&self, event: &AuditEvent<'_>) {
        self.0.lock().push(format!("{} {}: {}", event.is_allowed, event.action, event.reason));
    }
}

struct TestTenant {
    kv: Arc<dyn Kv>,
    gate: Gate,
    audit: Arc<AuditLines>,
    entropy: SimEntropy,
    sequence: AtomicU64,
}

fn account() -> AccountId {
    AccountId::new(1).expect("an account")
}

fn bucket() -> BucketName {
    BucketName::new("photos").expect("a name")
}

fn object() -> (BucketName, ObjectKey) {
    (bucket(), ObjectKey::new("k").expect("a key"))
}

fn principal(key: &str, credential: CredentialKind) -> Principal {
    Principal { account: account(), access_key: AccessKeyId::new(key).expect("an id"), credential }
}

fn document(effect: &str, action: &str) -> String {
    let statement = json!({ "Effect": effect, "Action": action, "Resource": "*" });
    json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string()
}

fn inline(text: String) -> PolicySet {
    PolicySet { inline: BTreeMap::from([("own".to_owned(), text)]), attached: Vec::new() }
}

fn session(key: &str, origin: SessionOrigin, policy: Option<String>) -> Principal {
    let session = Session {
        key_generation: None,
        assumed_by: None,
        is_login: false,
        origin,
        issued_at: UnixMillis(0),
        expires_at: UnixMillis(NOW.0 + 1),
        policies: policy.map(|text| SessionPolicies { inline: Some(text), attached: Vec::new() }),
        tags: Vec::new(),
        claims: Vec::new(),
    };
    principal(key, CredentialKind::Temporary(Arc::new(session)))
}

impl TestTenant {
    async fn new() -> Self {
        let (kv, audit): (Arc<dyn Kv>, _) =
            (kv::memory::Memory::new(), Arc::<AuditLines>::default());
        kv.open_session(SESSION, "test", NOW).await.expect("a session");
        let gate = Gate::new(kv.clone()).audited_by(Some(audit.clone()));
        let tenant = Self { kv, gate, audit, entropy: SimEntropy::new(1), sequence: 1.into() };
        account::ensure(&*tenant.kv, tenant.batch_id(), account(), NOW).await.expect("made");
        tenant.set_bucket(None).await;
        tenant
    }

    fn batch_id(&self) -> BatchId {
        BatchId { session: SESSION, sequence: self.sequence.fetch_add(1, Ordering::Relaxed) }
    }

    async fn commit(&self, batch: Batch) {
        let outcome = self.kv.commit(self.batch_id(), batch).await;
        assert!(matches!(outcome, Ok(Outcome::Committed(_))), "{outcome:?}");
    }

    /// Replaces or removes one record, as a change of identities does.
    async fn change(&self, key: Key, value: Option<Vec<u8>>) {
        let mut batch = Batch::default();
        let revision = IdentityRevision::read(&*self.kv, account()).await.expect("read");
        revision.expect("the tenant").raise(&mut batch).expect("raised");
        match value {
            Some(value) => batch.put(key, value),
            None => batch.write(Write::Delete(key)),
        };
        self.commit(batch).await;
    }

    async fn store<E: Entity>(&self, entity: &E) {
        let (EntityHead { id, name, .. }, encode) = (entity.head(), "JSON");
        let entry = control::encode(&NameEntry { v: 1, id: id.clone() }).expect(encode);
        self.change(name_key::<E>(account(), name).expect("a key"), Some(entry)).await;
        let value = control::encode(entity).expect(encode);
        self.change(record_key::<E>(account(), id).expect("a key"), Some(value)).await;
    }

    async fn remove<E: Entity>(&self, entity: &E) {
        self.change(record_key::<E>(account(), &entity.head().id).expect("a key"), None).await;
    }

    fn head(&self, name: &str) -> EntityHead {
        let (id, name) = (EntityId::random("TEST", &self.entropy), name.to_owned());
        EntityHead { id, name, path: "/".to_owned(), created_at_ms: NOW, tags: Vec::new() }
    }

    async fn user(&self, policies: PolicySet) -> (User, Principal) {
        let user = User {
            v: 1,
            head: self.head("ann"),
            policies,
            boundary: None,
            groups: vec![],
            keys: [].into(),
            password: None,
        };
        self.store(&user).await;
        self.set_key(&user, false).await;
        (user, principal("ANN", CredentialKind::Recorded))
    }

    async fn set_key(&self, user: &User, is_disabled: bool) {
        let record = json!({
            "v": 1, "account": account(), "secret": "", "token": "", "is_disabled": is_disabled,
            "created_at_ms": 0, "label": "", "user": user.head.id,
        });
        let key = control::ACCESS_KEY.key(&[&"ANN"]).expect("a key");
        self.change(key, Some(record.to_string().into_bytes())).await;
    }

    async fn set_bucket(&self, access: Option<Vec<u8>>) {
        let (has_access, mut batch) = (access.is_some(), Batch::default());
        let entry = BucketEntry {
            v: 1,
            id: BUCKET,
            owner: account(),
            created_at_ms: NOW,
            has_access,
            has_quota: false,
            is_internal: false,
        };
        let value = control::encode(&entry).expect("JSON");
        batch.put(directory::name_key(&bucket()).expect("a key"), value);
        if let Some(access) = access {
            batch.put(sharing::bucket_key(BUCKET).expect("a key"), access);
        }
        self.commit(batch).await;
    }

    async fn set_bucket_policy(&self, mut statement: serde_json::Value) {
        statement["Resource"] = "arn:aws:s3:::photos/*".into();
        let text = json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string();
        let name = bucket();
        let stored = StoredPolicy::validate(&*self.kv, &text, PolicyKind::Bucket(&name)).await;
        let policy = Some(stored.expect("a valid policy").0);
        let access = control::encode(&BucketAccess { policy, ..BucketAccess::default() });
        self.set_bucket(Some(access.expect("JSON"))).await;
    }

    async fn may_put(&self, caller: &Principal) -> bool {
        let context = RequestContext::at(NOW);
        match self.gate.authorize::<PutObject>(caller, object(), &context).await {
            Ok(_) => true,
            Err(Refusal::AccessDenied) => false,
            Err(other) => panic!("{other}"),
        }
    }
}

#[tokio::test]
async fn everyone_is_stored_in_the_spelling_that_release_0_3_reads() {
    let tenant = TestTenant::new().await;
    let document = |principal: &str, excepted: &str| {
        let rest = r#""Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/*""#;
        let condition = r#""Condition": {"StringEquals": {"a:b": "{\"*\": \"*\"}"}}"#;
        format!(
            r#"{{"Statement": [{{"Principal": {principal}, {rest}, {condition}}},
            {{"Principal": {{"AWS": "*"}}, {rest}}}, {{{rest}, "NotPrincipal": {excepted} }}]}}"#
        )
    };
    let sent = document(r#"{ "*": ["*"] }"#, r#"{"\u002a":"*"}"#);
    let name = bucket();
    let valid = StoredPolicy::validate(&*tenant.kv, &sent, PolicyKind::Bucket(&name)).await;
    assert_eq!(valid.expect("valid").0.text, document(r#""*""#, r#""*""#));
}

#[tokio::test]
async fn a_creation_that_was_allowed_before_its_tenants_deletion_does_not_commit() {
    let tenant = TestTenant::new().await;
    let inline = [("own".to_owned(), document("Allow", "s3:CreateBucket"))].into();
    let (user, ann) = tenant.user(PolicySet { inline, ..PolicySet::default() }).await;
    let context = RequestContext::at(NOW);
    let proof =
        tenant.gate.authorize::<crate::action::CreateBucket>(&ann, bucket(), &context).await;
    let mut creation = Batch::default();
    creation
        .guards
        .extend(crate::holdings::creator_guard(&proof.expect("allowed")).expect("a guard"));
    creation.put(control::SWEEP.key(&[]).expect("a key"), "{}");
    tenant.commit(creation.clone()).await;

    tenant.remove(&user).await;
    let mut deletion = Batch::default();
    deletion.write(Write::Delete(account::record_key(account()).expect("a key")));
    tenant.commit(deletion).await;
    let outcome = tenant.kv.commit(tenant.batch_id(), creation).await;
    assert!(matches!(outcome, Ok(Outcome::Conflict(_))), "{outcome:?}");
}

#[tokio::test]
async fn each_revocation_holds_on_the_next_request() {
    let tenant = TestTenant::new().await;
    let version = |text| PolicyVersion { number: 1, text, created_at_ms: NOW };
    let mut managed = ManagedPolicy {
        v: 1,
        head: tenant.head("writers"),
        description: None,
        versions: vec![version(document("Allow", "s3:PutObject"))],
        default_version: 1,
        last_version: 1,
    };
    let attached = vec![PolicyRef::Managed(managed.head.id.clone())];
    let policies = PolicySet { attached, ..PolicySet::default() };
    let group = Group { v: 1, head: tenant.head("staff"), policies };
    tenant.store(&managed).await;
    tenant.store(&group).await;
    let (mut user, ann) = tenant.user(PolicySet::default()).await;
    let source = SessionOrigin::Key(SourceKey::Recorded(ann.access_key.clone()));
    let callers = [ann, session("TEMPORARY", source, None)];
    let expect = async |is_allowed: bool, step: &str| {
        for caller in &callers {
            assert_eq!(tenant.may_put(caller).await, is_allowed, "{step}: {}", caller.access_key);
        }
    };
    expect(false, "no policy").await;
    user.groups.push(group.head.id.clone());
    tenant.store(&user).await;
    expect(true, "joined the group").await;
    tenant.set_key(&user, true).await;
    expect(false, "key disabled").await;
    tenant.set_key(&user, false).await;
    expect(true, "key enabled").await;
    managed.versions = vec![version(document("Allow", "s3:GetObject"))];
    tenant.store(&managed).await;
    expect(false, "policy changed").await;
    user.policies = inline(document("Allow", "s3:*"));
    tenant.store(&user).await;
    expect(true, "inline policy").await;
    tenant.remove(&managed).await;
    expect(false, "an attached policy is missing").await;
    tenant.remove(&group).await;
    expect(true, "group deleted").await;
    tenant.remove(&user).await;
    expect(false, "user deleted").await;
}

#[tokio::test]
async fn a_session_ends_with_its_time_and_never_exceeds_its_source() {
    let tenant = TestTenant::new().await;
    let (_, ann) = tenant.user(inline(document("Allow", "s3:GetObject"))).await;
    let of_ann = SourceKey::Recorded(ann.access_key);
    let of_root = SourceKey::Configured(AccessKeyId::new("ROOT").expect("an id"));
    let guest = |key| SessionOrigin::Federated { key, name: "guest".to_owned() };
    let (all, reads) = (Some(document("Allow", "*")), Some(document("Allow", "s3:Get*")));
    for (key, origin, policy, is_allowed) in [
        ("WIDER", SessionOrigin::Key(of_ann.clone()), all.clone(), false),
        ("GUEST1", guest(of_ann), all.clone(), false),
        ("GUEST2", guest(of_root.clone()), None, false),
        ("GUEST3", guest(of_root.clone()), all, true),
        ("NARROW", SessionOrigin::Key(of_root.clone()), reads, false),
        ("WHOLE", SessionOrigin::Key(of_root), None, true),
    ] {
        let caller = session(key, origin, policy);
        assert_eq!(tenant.may_put(&caller).await, is_allowed, "{key}");
        let later = RequestContext::at(UnixMillis(NOW.0 + 1));
        assert!(tenant.gate.authorize::<PutObject>(&caller, object(), &later).await.is_err());
    }
}

#[tokio::test]
async fn a_new_user_of_the_same_name_inherits_no_grant() {
    let tenant = TestTenant::new().await;
    let (user, ann) = tenant.user(PolicySet::default()).await;
    let named = json!({ "AWS": user.arn(account()) });
    let statement = json!({ "Effect": "Allow", "Principal": named, "Action": "s3:PutObject" });
    tenant.set_bucket_policy(statement).await;
    assert!(tenant.may_put(&ann).await);
    tenant.remove(&user).await;
    let (_, ann) = tenant.user(PolicySet::default()).await;
    assert!(!tenant.may_put(&ann).await);
}

#[tokio::test]
async fn unreadable_records_deny_and_root_can_replace_the_bucket_policy() {
    let tenant = TestTenant::new().await;
    let mut policies = inline(document("Allow", "*"));
    policies.inline.insert("damaged".to_owned(), "{".to_owned());
    let (_, ann) = tenant.user(policies).await;
    assert!(!tenant.may_put(&ann).await);
    let root = principal("ROOT", CredentialKind::Configured);
    assert!(tenant.may_put(&root).await);
    tenant.set_bucket(Some(b"{\"v\":1,".to_vec())).await;
    assert!(!tenant.may_put(&root).await);
    let context = RequestContext::at(NOW);
    assert!(tenant.gate.authorize::<PutBucketPolicy>(&root, bucket(), &context).await.is_ok());
}

#[tokio::test]
async fn the_operators_limit_binds_root() {
    let tenant = TestTenant::new().await;
    let root = principal("ROOT", CredentialKind::Configured);
    for (action, is_allowed) in [("s3:*", true), ("dynamodb:*", false)] {
        let revision = IdentityRevision::read(&*tenant.kv, account()).await.expect("read");
        let (mut revision, mut batch) = (revision.expect("the tenant"), Batch::default());
        revision.account.settings.limit = Some(document("Allow", action));
        revision.raise(&mut batch).expect("raised");
        tenant.commit(batch).await;
        assert_eq!(tenant.may_put(&root).await, is_allowed, "{action}");
    }
}

#[tokio::test]
async fn a_decision_that_needs_the_object_keeps_the_requests_keys_and_is_audited_once() {
    let tenant = TestTenant::new().await;
    let (user, ann) = tenant.user(PolicySet::default()).await;
    let condition = json!({ "s3:ExistingObjectTag/open": "yes", "aws:Referer": "home" });
    let statement = json!({
        "Sid": "Open", "Effect": "Allow", "Principal": { "AWS": user.arn(account()) },
        "Action": "s3:GetObject", "Condition": { "StringEquals": condition },
    });
    tenant.set_bucket_policy(statement).await;
    let (context, mut keys) = (RequestContext::at(NOW), KeyValues::new());
    keys.push("aws:referer", "home");
    let requester =
        Requester { caller: (&ann).into(), context: &context, keys: &keys, acl_use: None };
    let proof = tenant.gate.authorize_request::<GetObject>(requester, object()).await;
    let (_, check) = proof.expect("the object decides").into_object();
    drop(keys);
    assert!(tenant.audit.0.lock().is_empty());
    let tags = [("open".to_owned(), "yes".to_owned())];
    assert!(check.allows(|| ObjectFacts { tags: &tags, acl: None, version: None }));
    let allowed = "true s3:GetObject: Statement[0] (Open) of the bucket policy";
    assert_eq!(*tenant.audit.0.lock(), [allowed]);
    assert!(!check.allows(ObjectFacts::default));
}

#[tokio::test]
async fn a_user_is_authorized_although_the_snapshot_with_the_policies_is_lost() {
    let (mut tenant, loss) = (TestTenant::new().await, Arc::new(SnapshotLoss::default()));
    let (_, ann) = tenant.user(inline(document("Allow", "s3:PutObject"))).await;
    for number in 1..=3 {
        tenant.gate = Gate::new(Interposed::new(tenant.kv.clone(), loss.clone()));
        loss.at_read(number);
        assert!(tenant.may_put(&ann).await);
        assert!(loss.finish());
    }
}

#[tokio::test]
async fn only_a_costly_batch_waits_for_its_tenants_turn() {
    let (tenant, context) = (TestTenant::new().await, RequestContext::at(NOW));
    let patterns: Vec<_> = (0..400).map(|it| format!("*/keep{it}/*")).collect();
    let condition = json!({ "StringLike": { "aws:Referer": patterns } });
    let deny = json!({ "Effect": "Deny", "Principal": "*", "Action": "*", "Condition": condition });
    tenant.set_bucket_policy(deny).await;
    let (root, mut long) = (principal("ROOT", CredentialKind::Configured), KeyValues::new());
    long.push("aws:Referer", "k".repeat(1000));
    let batch = |keys| {
        let (requester, entries) = (Requester::new(&root, &context), vec![(object().1, keys); 10]);
        tenant.gate.authorize_entries::<PutObject>(requester, bucket(), entries)
    };
    let turn = tenant.gate.costly_decisions.turn(account()).await;
    assert_eq!(batch(KeyValues::new()).await.unwrap().len(), 10);
    let mut costly = Box::pin(batch(long));
    for _ in 0..100 {
        tokio::select! {
            biased;
            _ = &mut costly => panic!("it ran out of turn"),
            () = tokio::task::yield_now() => {}
        }
    }
    drop(turn);
    assert_eq!(costly.await.unwrap().into_iter().flatten().count(), 10);
}

#[tokio::test]
async fn the_named_resources_are_those_of_allows_with_their_variables_resolved() {
    let tenant = TestTenant::new().await;
    let allowed = ["arn:aws:s3:::home/${aws:username}/*", "arn:aws:dynamodb:*:*:table/note?"];
    let policy = json!({ "Version": "2012-10-17", "Statement": [
        { "Effect": "Allow", "Action": "*", "Resource": allowed },
        { "Effect": "Allow", "Action": "*", "NotResource": "arn:aws:s3:::excepted" },
        { "Effect": "Deny", "Action": "*", "Resource": "arn:aws:s3:::denied" },
    ] });
    let (user, ann) = tenant.user(inline(policy.to_string())).await;
    let context = RequestContext::at(NOW);
    let named = tenant.gate.named_resources(&ann, &context).await.expect("read");
    assert_eq!(named, ["arn:aws:s3:::home/ann/*", "arn:aws:dynamodb:*:*:table/note*"]);
    tenant.set_key(&user, true).await;
    assert!(tenant.gate.named_resources(&ann, &context).await.expect("read").is_empty());
}
