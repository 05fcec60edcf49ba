//! Authors, disabled users and functions.

use super::*;
use crate::Author;

/// After the end of every key and session of these tests.
const LATER: UnixMillis = UnixMillis(NOW.0 * 2);

fn set_disabled(policies: &mut PolicySet) {
    // The name and the text that version 0.3 stored.
    policies.inline.insert("minio-disabled".to_owned(), document("Deny", "*"));
}

fn changed(mut caller: Principal, change: impl FnOnce(&mut Session)) -> Principal {
    let CredentialKind::Temporary(session) = &mut caller.credential else { panic!("no session") };
    change(Arc::make_mut(session));
    caller
}

fn allowing_all_but(action: &str, condition: &serde_json::Value) -> PolicySet {
    let allow = json!({ "Effect": "Allow", "Action": "*", "Resource": "*" });
    let deny =
        json!({ "Effect": "Deny", "Action": action, "Resource": "*", "Condition": condition });
    inline(json!({ "Version": "2012-10-17", "Statement": [allow, deny] }).to_string())
}

impl TestTenant {
    /// The caller's author, after a trip through its stored form.
    async fn author_of(&self, caller: &Principal) -> Author {
        let context = RequestContext::at(NOW);
        let author = self.gate.author(Requester::new(caller, &context)).await.unwrap();
        let stored = serde_json::to_string(&author).unwrap();
        assert!(!stored.contains("pepper"), "{stored}");
        serde_json::from_str(&stored).unwrap()
    }

    async fn lets<A: Action<Resource = ObjectRef>>(&self, author: &Author) -> bool {
        self.gate.permits::<A>(author.acting_at(LATER).requester(), object()).await.unwrap()
    }

    async fn role_with(&self, policies: PolicySet) -> Role {
        let role = Role {
            v: 1,
            head: self.head("worker"),
            policies,
            boundary: None,
            trust: StoredPolicy { text: String::new(), principal_ids: BTreeMap::new() },
            max_session_seconds: 3600,
            description: None,
        };
        self.store(&role).await;
        role
    }

    async fn service_account(&self, user: &User, action: &str, created_at_ms: u64) -> Principal {
        let record = json!({
            "v": 1, "account": account(), "secret": "", "token": "", "is_disabled": false,
            "created_at_ms": created_at_ms, "label": "", "user": user.head.id,
            "policy": document("Allow", action), "expires_at_ms": NOW.0 + 1,
        });
        let key = control::ACCESS_KEY.key(&[&"SERVICE"]).unwrap();
        self.change(key, Some(record.to_string().into_bytes())).await;
        principal("SERVICE", CredentialKind::Chosen)
    }

    async fn delete_key(&self, id: &str) {
        self.change(control::ACCESS_KEY.key(&[&id]).unwrap(), None).await;
    }
}

fn session_of(role: &Role) -> Principal {
    session(
        "ROLE",
        SessionOrigin::Role { role: role.head.id.clone(), name: "job".to_owned() },
        None,
    )
}

#[tokio::test]
async fn every_credential_and_author_of_a_user_stops_while_it_is_disabled() {
    let tenant = TestTenant::new().await;
    let everything = inline(document("Allow", "*"));
    let (mut user, ann) = tenant.user(everything.clone()).await;
    let group = Group { v: 1, head: tenant.head("staff"), policies: PolicySet::default() };
    user.groups.push(group.head.id.clone());
    user.password = Some(LoginProfile {
        rounds: std::num::NonZeroU32::MIN,
        salt: "pepper".to_owned(),
        hash: String::new(),
        created_at_ms: NOW,
        needs_reset: false,
    });
    tenant.store(&user).await;
    let key = SourceKey::Recorded(ann.access_key.clone());
    let guest = SessionOrigin::Federated { key: key.clone(), name: "guest".to_owned() };
    let password =
        SessionOrigin::Password { user: user.head.id.clone(), salt: "pepper".to_owned() };
    let assumed_by =
        Some(UserRef::read(&*tenant.kv, account(), user.head.id.clone()).await.unwrap());
    let mut callers = Vec::new();
    for (caller, may_read) in [
        (ann, true),
        (tenant.service_account(&user, "s3:Put*", 0).await, false),
        (session("NARROW", SessionOrigin::Key(key), Some(document("Allow", "s3:Put*"))), false),
        (session("GUEST", guest, Some(document("Allow", "s3:Put*"))), false),
        (changed(session("LOGIN", password, None), |it| it.is_login = true), true),
        (
            changed(session_of(&tenant.role_with(everything).await), |it| {
                it.assumed_by = assumed_by.map(RoleCaller::User)
            }),
            true,
        ),
    ] {
        let author = tenant.author_of(&caller).await;
        assert_eq!(tenant.lets::<GetObject>(&author).await, may_read, "{}", caller.access_key);
        let subject =
            tenant.gate.subject(author.acting_at(LATER).principal().unwrap(), LATER).await;
        assert_eq!(subject.unwrap(), tenant.gate.subject(&caller, NOW).await.unwrap());
        callers.push((caller, author));
    }
    tenant
        .set_bucket_policy(json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:PutObject" }))
        .await;
    let expect = async |is_enabled: bool| {
        for (caller, author) in &callers {
            let answers = [
                tenant.may_put(caller).await,
                tenant.gate.subject(caller, NOW).await.is_ok(),
                tenant.lets::<PutObject>(author).await,
            ];
            assert_eq!(answers, [is_enabled; 3], "{}", caller.access_key);
            assert!(tenant.gate.subject_to_show(caller).await.is_some());
        }
    };
    expect(true).await;
    let mut disabled = user.clone();
    set_disabled(&mut disabled.policies);
    tenant.store(&disabled).await;
    expect(false).await;
    tenant.store(&user).await;
    expect(true).await;
    let mut disabled = group;
    set_disabled(&mut disabled.policies);
    tenant.store(&disabled).await;
    expect(false).await;
}

#[tokio::test]
async fn a_revocation_ends_earlier_role_sessions_and_their_work_whatever_the_clock_says() {
    let tenant = TestTenant::new().await;
    let (user, _) = tenant.user(PolicySet::default()).await;
    let role = tenant.role_with(inline(document("Allow", "*"))).await;
    for now in [NOW, NOW, UnixMillis(0)] {
        let ann = UserRef::read(&*tenant.kv, account(), user.head.id.clone()).await.unwrap();
        let caller = changed(session_of(&role), |it| it.assumed_by = Some(RoleCaller::User(ann)));
        let author = tenant.author_of(&caller).await;
        assert!(tenant.lets::<PutObject>(&author).await);
        let mut batch = Batch::default();
        revoke_role_sessions(&*tenant.kv, &mut batch, &user.head.id, now).await.unwrap();
        tenant.commit(batch).await;
        // This raises the identity revision.
        tenant.store(&user).await;
        assert!(!tenant.may_put(&caller).await);
        assert!(!tenant.lets::<PutObject>(&author).await);
    }
}

#[tokio::test]
async fn a_revocation_removes_only_records_older_than_90_days() {
    let tenant = TestTenant::new().await;
    let mut users = [(); 3].map(|()| tenant.head("ann").id);
    users.sort_by(|one, other| other.as_str().cmp(one.as_str()));
    for (user, day) in users.iter().zip([0, 2, 91]) {
        let mut batch = Batch::default();
        let now = UnixMillis(day * 24 * 3600 * 1000);
        revoke_role_sessions(&*tenant.kv, &mut batch, user, now).await.unwrap();
        tenant.commit(batch).await;
    }
    for (user, is_kept) in users.iter().zip([false, true, true]) {
        let key = control::REVOKED_SESSIONS.key(&[&user.as_str()]).unwrap();
        assert_eq!(tenant.kv.get(&key).await.unwrap().is_some(), is_kept);
    }
}

#[tokio::test]
async fn an_author_follows_its_user_and_outlives_only_a_key_without_a_policy() {
    let tenant = TestTenant::new().await;
    let (mut user, ann) = tenant.user(inline(document("Allow", "*"))).await;
    let plain = tenant.author_of(&ann).await;
    let narrow = tenant.author_of(&tenant.service_account(&user, "s3:*", 0).await).await;
    assert!(tenant.lets::<PutObject>(&narrow).await);
    tenant.service_account(&user, "s3:Get*", 0).await;
    assert!(!tenant.lets::<PutObject>(&narrow).await, "the key's policy was tightened");
    tenant.delete_key("SERVICE").await;
    assert!(!tenant.lets::<GetObject>(&narrow).await, "the key was deleted");
    tenant.service_account(&user, "s3:*", 1).await;
    assert!(!tenant.lets::<GetObject>(&narrow).await, "another key has its id");

    tenant.delete_key("ANN").await;
    assert!(tenant.lets::<PutObject>(&plain).await, "the key was rotated");
    assert!(!tenant.may_put(&ann).await, "the author must not revive its key");
    user.policies = inline(document("Allow", "s3:Get*"));
    tenant.store(&user).await;
    assert!(!tenant.lets::<PutObject>(&plain).await, "the user's policy was tightened");
    tenant.remove(&user).await;
    let (_, namesake) = tenant.user(inline(document("Allow", "*"))).await;
    assert!(tenant.may_put(&namesake).await);
    assert!(!tenant.lets::<GetObject>(&plain).await, "another user has its name");
}

#[tokio::test]
async fn the_author_of_a_session_keeps_its_tags_and_claims_and_can_be_revoked() {
    let tenant = TestTenant::new().await;
    let mut role = tenant.role_with(inline(document("Allow", "*"))).await;
    let mut group = Group { v: 1, head: tenant.head("staff"), policies: role.policies.clone() };
    tenant.store(&group).await;
    let ldap = SessionOrigin::Directory {
        name: "ldap:ann".to_owned(),
        groups: vec![group.head.id.clone()],
    };
    let mut authors = Vec::new();
    for caller in [session_of(&role), session("LDAP", ldap, None)] {
        let caller = changed(caller, |session| {
            session.tags.push(("team".to_owned(), "blue".to_owned()));
            session.claims.push(("idp.example:sub".to_owned(), "ann".to_owned()));
        });
        authors.push(tenant.author_of(&caller).await);
    }
    for condition in [
        json!({ "StringEquals": { "aws:PrincipalTag/team": "blue" } }),
        json!({ "StringEquals": { "idp.example:sub": "ann" } }),
        json!({ "DateLessThan": { "aws:TokenIssueTime": "1970-01-01T00:00:01Z" } }),
    ] {
        role.policies = allowing_all_but("s3:PutObject", &condition);
        group.policies.clone_from(&role.policies);
        tenant.store(&role).await;
        tenant.store(&group).await;
        for author in &authors {
            assert!(tenant.lets::<GetObject>(author).await, "{author}: {condition}");
            assert!(!tenant.lets::<PutObject>(author).await, "{author}: {condition}");
        }
    }
}

#[tokio::test]
async fn a_stranger_stays_one_and_keeps_the_circumstances_of_its_request() {
    let tenant = TestTenant::new().await;
    let other = AccountId::new(2).unwrap();
    account::ensure(&*tenant.kv, tenant.batch_id(), other, NOW).await.unwrap();
    let root = principal("ROOT", CredentialKind::Configured);
    assert!(tenant.lets::<PutObject>(&tenant.author_of(&root).await).await);
    let stranger = Principal { account: other, ..root };
    let source = Some([192, 0, 2, 1].into());
    let context = RequestContext { source, request_id: Some(7), ..RequestContext::at(NOW) };
    let mut keys = KeyValues::new();
    keys.push("aws:UserAgent", "nightly");
    let condition = json!({
        "IpAddress": { "aws:SourceIp": "192.0.2.1/32" },
        "StringEquals": { "aws:UserAgent": "nightly" },
    });
    tenant
        .set_bucket_policy(json!({
            "Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Condition": condition,
        }))
        .await;
    for caller in [Some(&stranger), None] {
        let requester = Requester { keys: &keys, ..Requester::new(caller, &context) };
        let author = tenant.gate.author(requester).await.unwrap();
        assert!(tenant.lets::<PutObject>(&author).await, "{author}");
        assert!(!tenant.lets::<GetObject>(&author).await, "{author}");
        assert_eq!(*author.acting_at(LATER).context(), RequestContext { time: LATER, ..context });
    }
}

#[tokio::test]
async fn an_allow_for_a_whole_prefix_is_reported() {
    let tenant = TestTenant::new().await;
    let root = principal("ROOT", CredentialKind::Configured);
    let context = RequestContext::at(NOW);
    let requester = Requester::new(&root, &context);
    tenant.gate.require_any::<GetObject>(requester, bucket()).await.unwrap();
    tenant.gate.require_all::<GetObject>(requester, bucket(), "in/").await.unwrap();
    assert_eq!(*tenant.audit.0.lock(), ["true s3:GetObject: the policies allow it for every key"]);
}

#[tokio::test]
async fn a_deny_of_the_read_or_of_the_function_stops_a_function() {
    let tenant = TestTenant::new().await;
    let context = RequestContext::at(NOW);
    let tags = [("kind".to_owned(), "secret".to_owned())];
    let secret = ObjectFacts { tags: &tags, acl: None, version: None };
    let always = json!({ "Bool": { "aws:SecureTransport": "false" } });
    let by_tag = json!({ "StringEquals": { "s3:ExistingObjectTag/kind": "secret" } });
    let untagged = json!({ "Null": { "s3:ExistingObjectTag/kind": "true" } });
    let one_each = json!({ "Version": "2012-10-17", "Statement": [
        { "Effect": "Allow", "Action": "s3:GetObject", "Resource": "*", "Condition": untagged },
        { "Effect": "Allow", "Action": "s3:GetObjectThroughFunction", "Resource": "*", "Condition": by_tag },
    ] });
    // The answers for an untagged object, a tagged one, and a named version of each.
    for (policies, expected) in [
        (inline(document("Allow", "s3:GetObject")), [true, true, false, false]),
        (inline(document("Allow", "s3:GetObjectThroughFunction")), [true, true, false, false]),
        (inline(one_each.to_string()), [true, true, false, false]),
        (allowing_all_but("s3:GetObjectThroughFunction", &always), [false; 4]),
        (allowing_all_but("s3:GetObjectThroughFunction", &by_tag), [true, false, true, false]),
        (allowing_all_but("s3:GetObject", &always), [false, false, true, true]),
        (allowing_all_but("s3:GetObject", &by_tag), [true, false, true, true]),
    ] {
        let (user, ann) = tenant.user(policies).await;
        let requester = Requester::new(&ann, &context);
        let current = tenant.gate.authorize_function(requester, object()).await;
        let named = tenant.gate.authorize_function_on_version(requester, object()).await;
        let mut answers = Vec::new();
        for check in [current.map(|it| it.into_object().1), named.map(|it| it.into_object().1)] {
            for facts in [ObjectFacts::default(), secret] {
                answers.push(check.as_ref().is_ok_and(|check| check.allows(|| facts)));
            }
        }
        assert_eq!(answers, expected, "{:?}", user.policies);
    }
}

#[tokio::test]
async fn a_deny_of_any_effect_stops_a_fork() {
    let tenant = TestTenant::new().await;
    let always = json!({ "Bool": { "aws:SecureTransport": "false" } });
    let one_version = json!({ "StringEquals": { "s3:VersionId": "null" } });
    let one_tag = json!({ "StringEquals": { "s3:RequestObjectTag/kind": "secret" } });
    let other_prefix = json!({ "StringNotLike": { "s3:prefix": ["", "home/*"] } });
    let creation = json!({ "Bool": { "s3:ObjectCreationOperation": "true" } });
    for (action, condition, is_allowed) in [
        ("s3:DeleteObject", &always, true),
        ("s3:GetObjectTagging", &always, false),
        ("s3:GetObjectVersionTagging", &one_version, false),
        ("s3:GetObjectVersion", &one_version, false),
        ("s3:GetObject", &one_version, true),
        ("s3:ListBucketVersions", &other_prefix, true),
        ("s3:GetObject", &other_prefix, false),
        ("s3:PutBucketVersioning", &always, false),
        ("s3:PutObjectTagging", &one_tag, false),
        ("s3:PutObject", &one_tag, false),
        ("s3:PutObject", &creation, false),
    ] {
        let (_, ann) = tenant.user(allowing_all_but(action, condition)).await;
        let author = tenant.author_of(&ann).await;
        let fork = BucketName::new("fork").unwrap();
        let answer = tenant.gate.authorize_fork(&author, bucket(), fork, NOW).await;
        assert_eq!(answer.is_ok(), is_allowed, "{action} {condition}");
    }
}

#[tokio::test]
async fn no_limit_binds_an_operator_and_no_other_tenant_admits_it() {
    let tenant = TestTenant::new().await;
    let revision = IdentityRevision::read(&*tenant.kv, account()).await.expect("read");
    let mut revision = revision.expect("the tenant");
    revision.account.settings.limit = Some(document("Deny", "*"));
    let mut batch = Batch::default();
    revision.raise(&mut batch).expect("raised");
    tenant.commit(batch).await;
    let operator = principal("operator", CredentialKind::Operator);
    assert!(tenant.may_put(&operator).await);
    assert!(!tenant.may_put(&principal("ROOT", CredentialKind::Configured)).await);
    let of_other = Principal { account: AccountId::new(2).expect("an account"), ..operator };
    assert!(!tenant.may_put(&of_other).await);
}
