//! Disabled users, and credentials that expire or are narrowed.

use iam::EntityKind::{Group, Role, User};
use iam::sts::{IssuedSession, LoginError, RoleRequest, StsError};
use iam::{Actor, EntitySpec, IamError, KeyWrite, NewEntity};
use tenancy::access_keys::KeySettings;
use tenancy::account::Tenant;
use tenancy::identity::{DISABLING_POLICY, SessionOrigin, SourceKey};
use tenancy::policy::KeyValues;
use tenancy::{CredentialKind, Principal, RequestContext, Secret};
use types::{AccessKeyId, AccountId, UnixMillis};

use super::support::{ACCOUNT, Bench, OPERATOR, allowing, trusting_the_account};

fn new_role(name: &str) -> NewEntity {
    NewEntity::new(
        name,
        EntitySpec::Role { trust: trusting_the_account(), max_session_seconds: 3600 },
    )
}

/// The ARN of a new role in `account` that may do everything.
async fn admin_role(bench: &Bench, account: AccountId) -> String {
    bench.root(account).await;
    let operator = Actor::Operator(account);
    let role = bench.iam.create(&operator, &new_role("admin")).await.unwrap();
    bench
        .iam
        .put_inline(&operator, Role.named("admin"), "own", &allowing("Action", "*"))
        .await
        .unwrap();
    role.arn
}

async fn assume(bench: &Bench, caller: &Principal, arn: &str) -> IssuedSession {
    let request = RoleRequest {
        role_arn: Some(arn.to_owned()),
        session_name: Some("test".to_owned()),
        ..RoleRequest::default()
    };
    let context = RequestContext::at(bench.runtime.clock.now());
    bench.iam.assume_role((caller, &context, &KeyValues::new()), request).await.unwrap()
}

async fn key_of_root(bench: &Bench, id: &str, settings: KeySettings) -> Principal {
    let settings = KeySettings { secret: Some(Secret::new("long enough")), ..settings };
    bench.iam.put_key(&OPERATOR, (None, id), &settings, KeyWrite::Create).await.unwrap();
    Principal {
        account: ACCOUNT,
        access_key: AccessKeyId::new(id).unwrap(),
        credential: CredentialKind::Chosen,
    }
}

#[tokio::test]
async fn a_disabled_user_has_no_login_no_session_and_no_rights_of_an_operator() {
    let bench = Bench::of_format(3).await;
    let iam = &bench.iam;
    let ann = bench.user("ann", &allowing("Action", "*")).await;
    let key = ann.0.principal();
    iam.set_operator(ACCOUNT, Some(User.named("ann")), true).await.unwrap();
    iam.create_login_profile(&OPERATOR, Some("ann"), "first password", true).await.unwrap();
    let login = iam.login_with_key(&key).await.unwrap().credentials.key.principal();
    let own_role = admin_role(&bench, ACCOUNT).await;
    let foreign_role = admin_role(&bench, AccountId::new(2).unwrap()).await;
    let assumed = assume(&bench, &key, &own_role).await.credentials.key.principal();
    let chained = assume(&bench, &assumed, &foreign_role).await.credentials.key.principal();
    let expect = async |is_enabled: bool| {
        let answers = [
            iam.is_operator(&key, None).await.unwrap(),
            iam.login_state(&login).await.unwrap().is_some(),
            iam.login_with_key(&key).await.is_ok(),
        ];
        assert_eq!(answers, [is_enabled; 3]);
        for operation in ["GetCallerIdentity", "GetSessionToken", "AssumeRole", "GetUser"] {
            let answer = bench.ask(Some(&ann), operation, &[]).await;
            assert_eq!(
                answer.status,
                if is_enabled { 200 } else { 403 },
                "{operation}: {answer:?}"
            );
        }
    };
    let expect_sessions = async |are_valid: bool| {
        for session in [&assumed, &chained] {
            assert_eq!(iam.caller_identity(session).await.is_ok(), are_valid);
        }
    };
    expect(true).await;
    expect_sessions(true).await;
    let deny_all = allowing("Action", "*").replace("Allow", "Deny");
    iam.put_inline(&OPERATOR, User.named("ann"), DISABLING_POLICY, &deny_all).await.unwrap();
    expect(false).await;
    expect_sessions(false).await;
    for action in ["sts:GetCallerIdentity", "sts:GetSessionToken", "sts:AssumeRole", "iam:GetUser"]
    {
        assert!(bench.denials.has(&key.access_key, action), "{action}");
    }
    let tenant = Tenant::Number(ACCOUNT);
    let refused =
        iam.login_with_password((&tenant, "ann"), "first password", Some("second password")).await;
    assert!(matches!(refused, Err(LoginError::Sts(StsError::Revoked))), "{refused:?}");
    assert!(iam.login_profile(&OPERATOR, Some("ann")).await.unwrap().needs_reset);
    iam.delete_inline(&OPERATOR, User.named("ann"), DISABLING_POLICY).await.unwrap();
    expect(true).await;
    expect_sessions(false).await;
    let later = assume(&bench, &key, &own_role).await.credentials.key.principal();
    iam.caller_identity(&later).await.unwrap();
}

#[tokio::test]
async fn a_role_session_outlives_its_user_unless_that_was_disabled() {
    let ann = User.named("ann");
    let deny_all = allowing("Action", "*").replace("Allow", "Deny");
    for disabled in [None, Some(ann), Some(Group.named("staff"))] {
        for is_stepwise in [false, true] {
            let bench = Bench::of_format(3).await;
            let iam = &bench.iam;
            let key = bench.user("ann", &allowing("Action", "*")).await.0.principal();
            bench.create("staff", EntitySpec::Group).await;
            iam.add_member(&OPERATOR, "staff", "ann").await.unwrap();
            let role = admin_role(&bench, AccountId::new(2).unwrap()).await;
            let session = assume(&bench, &key, &role).await.credentials.key.principal();
            if let Some(holder) = disabled {
                iam.put_inline(&OPERATOR, holder, DISABLING_POLICY, &deny_all).await.unwrap();
            }
            let is_valid = async || iam.caller_identity(&session).await.is_ok();
            if is_stepwise {
                iam.remove_member(&OPERATOR, "staff", "ann").await.unwrap();
                if disabled.is_some_and(|holder| holder.kind == User) {
                    iam.delete_inline(&OPERATOR, ann, DISABLING_POLICY).await.unwrap();
                }
            }
            assert_eq!(is_valid().await, disabled.is_none(), "{disabled:?} {is_stepwise}");
            iam.purge(ACCOUNT, ann).await.unwrap();
            assert_eq!(is_valid().await, disabled.is_none(), "{disabled:?} {is_stepwise}");
        }
    }
}

#[tokio::test]
async fn a_limited_credential_obtains_no_lasting_one() {
    let bench = Bench::of_format(3).await;
    let iam = &bench.iam;
    let now = bench.runtime.clock.now();
    let end = UnixMillis(now.0 + 1_000_000);
    let everything = allowing("Action", "*");
    let expiring = KeySettings { expires_at: Some(Some(end)), ..KeySettings::default() };
    let expiring = key_of_root(&bench, "expiring", expiring).await;
    let narrow = KeySettings { policy: Some(Some(everything.clone())), ..KeySettings::default() };
    let narrow = key_of_root(&bench, "narrow", narrow).await;
    let origin = SessionOrigin::Key(SourceKey::Recorded(bench.root(ACCOUNT).await.0.id));
    let temporary = bench.session(origin, Some(everything), 3600).await.0.principal();
    let role = admin_role(&bench, ACCOUNT).await;
    let assumed = assume(&bench, &expiring, &role).await.credentials.key.principal();
    let chained = assume(&bench, &assumed, &role).await;
    assert_eq!(chained.expires_at, end);
    bench.create("ann", EntitySpec::User).await;
    let provider = EntitySpec::Provider { client_ids: Vec::new(), thumbprints: Vec::new() };
    let provider = NewEntity::new("https://idp.example.com", provider);
    let mut limited = vec![expiring, assumed, chained.credentials.key.principal()];
    for narrowed in [narrow, temporary] {
        let first = assume(&bench, &narrowed, &role).await.credentials.key.principal();
        let second = assume(&bench, &first, &role).await.credentials.key.principal();
        limited.extend([narrowed, first, second]);
    }
    for principal in limited {
        let id = principal.access_key.clone();
        let actor =
            Actor::Signed { principal, context: RequestContext::at(now), client: KeyValues::new() };
        iam.put_inline(&actor, User.named("ann"), "own", &allowing("Action", "s3:*"))
            .await
            .unwrap();
        let answers = [
            iam.create_key(&actor, Some("ann"), "test").await.map(drop),
            iam.set_password(&actor, "ann", "first password").await,
            iam.create(&actor, &new_role("other")).await.map(drop),
            iam.create(&actor, &provider).await.map(drop),
        ];
        assert!(
            answers.iter().all(|it| matches!(it, Err(IamError::Denied(_)))),
            "{id}: {answers:?}"
        );
        assert!(bench.denials.has(&id, "iam:CreateAccessKey"), "{id}");
    }
}

#[tokio::test]
async fn a_disabled_group_stops_the_role_sessions_of_its_directory_users() {
    let bench = Bench::of_format(3).await;
    let iam = &bench.iam;
    let staff = Group.named("staff");
    let groups = vec![bench.create("staff", EntitySpec::Group).await.head().id.clone()];
    let everything = allowing("Action", "*");
    iam.put_inline(&OPERATOR, staff, "own", &everything).await.unwrap();
    let origin = SessionOrigin::Directory { name: "ldap:ann".to_owned(), groups };
    let mut caller = bench.session(origin, None, 3600).await.0.principal();
    let mut chain = Vec::new();
    for account in [ACCOUNT, AccountId::new(2).unwrap()] {
        let role = admin_role(&bench, account).await;
        caller = assume(&bench, &caller, &role).await.credentials.key.principal();
        chain.push(caller.clone());
    }
    let deny_all = everything.replace("Allow", "Deny");
    iam.put_inline(&OPERATOR, staff, DISABLING_POLICY, &deny_all).await.unwrap();
    for session in &chain {
        assert!(matches!(iam.caller_identity(session).await, Err(StsError::Revoked)));
    }
}

#[tokio::test]
async fn a_role_session_that_names_no_caller_cannot_renew_itself() {
    let bench = Bench::of_format(3).await;
    let role = bench.iam.create(&OPERATOR, &new_role("admin")).await.unwrap();
    let everything = allowing("Action", "*");
    bench.iam.put_inline(&OPERATOR, Role.named("admin"), "own", &everything).await.unwrap();
    let origin = SessionOrigin::Role { role: role.head().id.clone(), name: "old".to_owned() };
    let mut caller = bench.session(origin, None, 900).await.0.principal();
    let end = UnixMillis(bench.runtime.clock.now().0 + 900_000);
    for _ in 0..2 {
        let renewed = assume(&bench, &caller, &role.arn).await;
        assert!(renewed.expires_at <= end);
        caller = renewed.credentials.key.principal();
    }
}
