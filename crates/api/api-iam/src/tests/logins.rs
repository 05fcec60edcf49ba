//! The logins of the console: their rights, their ends, and the records of format 3.

use iam::EntityKind::{Group, User};
use iam::sts::LoginError;
use iam::{EntitySpec, IamError};
use tenancy::Principal;
use tenancy::account::Tenant;

use super::matrix::verify;
use super::support::{ACCOUNT, Bench, OPERATOR, allowing};

async fn state(bench: &Bench, login: &Principal) -> Option<bool> {
    bench.iam.login_state(login).await.unwrap().map(|state| state.is_operator)
}

async fn login(bench: &Bench, key: &Principal) -> Principal {
    bench.iam.login_with_key(key).await.unwrap().credentials.key.principal()
}

#[tokio::test]
async fn before_format_3_a_key_signs_in_and_nothing_new_is_written() {
    let bench = Bench::of_format(2).await;
    let key = bench.user("ann", &allowing("Action", "*")).await.0.principal();
    let (iam, before) = (&bench.iam, bench.kv.revision().await.unwrap());
    let login = login(&bench, &key).await;
    iam.end_login(&login).await.unwrap();
    let refusals = [
        iam.set_password(&OPERATOR, "ann", "long enough").await,
        iam.set_operator(ACCOUNT, None, true).await,
    ];
    assert!(refusals.iter().all(|it| matches!(it, Err(IamError::NeedsFormat3))), "{refusals:?}");
    assert_eq!(bench.kv.revision().await.unwrap(), before);
    assert_eq!(state(&bench, &login).await, Some(false));
}

#[tokio::test]
async fn only_a_login_counts_and_signing_out_ends_only_that_one() {
    let bench = Bench::of_format(3).await;
    let key = bench.root(ACCOUNT).await.0.principal();
    let session = bench.iam.session_token(&key, None).await.unwrap().credentials.key.principal();
    assert_eq!((state(&bench, &key).await, state(&bench, &session).await), (None, None));
    let (first, second) = (login(&bench, &key).await, login(&bench, &key).await);
    assert!(bench.iam.login_with_key(&first).await.is_err(), "a login must not renew itself");
    let expired = "/ended-logins/00000000000000000001/ASIAOLD";
    bench.overwrite(expired, Some(r#"{"v":1}"#)).await;
    bench.iam.end_login(&first).await.unwrap();
    assert_eq!((state(&bench, &first).await, state(&bench, &second).await), (None, Some(false)));
    assert!(bench.kv.get(&kv::Key::control(expired).unwrap()).await.unwrap().is_none());
    bench.iam.end_login(&second).await.unwrap();
    assert_eq!((state(&bench, &first).await, state(&bench, &second).await), (None, None));
}

#[tokio::test]
async fn an_operator_ends_with_its_membership_and_its_identity() {
    let bench = Bench::of_format(3).await;
    let key = bench.user("ann", &allowing("Action", "s3:*")).await.0.principal();
    let (iam, login) = (&bench.iam, login(&bench, &key).await);
    bench.create("ops", EntitySpec::Group).await;
    for target in [None, Some(Group.named("ops"))] {
        iam.set_operator(ACCOUNT, target, true).await.unwrap();
    }
    assert_eq!(state(&bench, &login).await, Some(false));
    iam.add_member(&OPERATOR, "ops", "ann").await.unwrap();
    assert_eq!(state(&bench, &login).await, Some(true));
    iam.purge(ACCOUNT, Group.named("ops")).await.unwrap();
    assert_eq!(state(&bench, &login).await, Some(false));
    iam.set_operator(ACCOUNT, Some(User.named("ann")), true).await.unwrap();
    assert_eq!(state(&bench, &login).await, Some(true));
    iam.purge(ACCOUNT, User.named("ann")).await.unwrap();
    assert_eq!(state(&bench, &login).await, None);
    assert_eq!(
        iam.operators().await.unwrap().iter().map(|it| &it.name).collect::<Vec<_>>(),
        ["root"]
    );
    assert_eq!(verify(&bench).await, [""; 0]);
}

#[tokio::test]
async fn a_login_ends_with_its_password() {
    let bench = Bench::of_format(3).await;
    let (iam, tenant) = (&bench.iam, Tenant::Number(ACCOUNT));
    let ann = bench.user("ann", &allowing("Action", "s3:*")).await;
    iam.set_password(&OPERATOR, "ann", "first password").await.unwrap();
    let wrong = iam.login_with_password((&tenant, "ann"), "First password", None).await;
    assert!(matches!(wrong, Err(LoginError::Rejected)), "{wrong:?}");
    let issued = iam.login_with_password((&tenant, "ann"), "first password", None).await.unwrap();
    let login = issued.credentials.key.principal();
    assert_eq!(state(&bench, &login).await, Some(false));
    let change = [("OldPassword", "first password"), ("NewPassword", "second password")];
    assert_eq!(bench.ask(Some(&ann), "ChangePassword", &change).await.code(), "OK");
    assert_eq!(state(&bench, &login).await, None);
}
