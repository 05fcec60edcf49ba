//! The rules that a client cannot observe: formats, revisions, and the check of the store.

use iam::{EntityKind, EntitySpec};
use runtime::Progress;
use tenancy::account::{self, Tenant, TenantError, TenantSettings};
use tenancy::identity::{SessionOrigin, SourceKey};

use super::matrix::verify;
use super::support::{ACCOUNT, Bench, OPERATOR, allowing};

async fn set_limit(bench: &Bench, limit: &str) -> Result<(), TenantError> {
    let change = |settings: &mut TenantSettings| settings.limit = Some(limit.to_owned());
    let Bench { kv, runtime, writer, .. } = bench;
    account::change_settings(&**kv, runtime, writer, ACCOUNT, &change).await.map(drop)
}

#[tokio::test]
async fn format_1_takes_only_the_keys_of_root() {
    let bench = Bench::of_format(1).await;
    let root = bench.root(ACCOUNT).await;
    assert_eq!(bench.ask(Some(&root), "CreateAccessKey", &[]).await.code(), "OK");
    let revision = bench.kv.revision().await.unwrap();
    let refused = bench.ask(Some(&root), "CreateUser", &[("UserName", "ann")]).await;
    assert!(refused.status == 501 && refused.body.contains("upgrade finalize"), "{refused:?}");
    let limited = set_limit(&bench, &allowing("Action", "*")).await;
    assert!(matches!(limited, Err(TenantError::NeedsFormat2)), "{limited:?}");
    bench.iam.key_use_worker().step().await.unwrap();
    assert_eq!(bench.kv.revision().await.unwrap(), revision);
}

#[tokio::test]
async fn a_limit_is_validated_and_binds_root() {
    let bench = Bench::of_format(2).await;
    let root = bench.root(ACCOUNT).await;
    assert!(matches!(set_limit(&bench, "{}").await, Err(TenantError::InvalidLimit(_))));
    assert_eq!(bench.ask(Some(&root), "ListUsers", &[]).await.code(), "OK");
    set_limit(&bench, &allowing("Action", "s3:*")).await.unwrap();
    assert_eq!(bench.ask(Some(&root), "ListUsers", &[]).await.code(), "AccessDenied");
}

#[tokio::test]
async fn only_root_changes_the_keys_of_root() {
    let (bench, all) = (Bench::of_format(2).await, allowing("Action", "*"));
    let (root, admin) = (bench.root(ACCOUNT).await, bench.user("admin", &all).await);
    let origin = SessionOrigin::Key(SourceKey::Recorded(root.0.id.clone()));
    let narrowed = bench.session(origin, Some(all), 3600).await;
    assert_eq!(bench.ask(Some(&narrowed), "ListUsers", &[]).await.code(), "OK");
    assert_eq!(bench.ask(Some(&narrowed), "CreateAccessKey", &[]).await.code(), "AccessDenied");
    let key = [("AccessKeyId", root.0.id.as_str()), ("Status", "Inactive")];
    for operation in ["UpdateAccessKey", "DeleteAccessKey"] {
        assert_eq!(bench.ask(Some(&narrowed), operation, &key).await.code(), "AccessDenied");
        assert_eq!(bench.ask(Some(&admin), operation, &key).await.code(), "NoSuchEntity");
    }
    let own = bench.ask(Some(&admin), "CreateAccessKey", &[]).await;
    assert!(own.body.contains("<UserName>admin</UserName>"), "{}", own.code());
    assert_eq!(bench.ask(Some(&root), "DeleteAccessKey", &key).await.code(), "OK");
    assert_eq!(bench.ask(Some(&narrowed), "ListUsers", &[]).await.code(), "AccessDenied");
}

#[tokio::test]
async fn the_last_use_is_stored_without_a_new_revision_and_goes_with_its_key() {
    let bench = Bench::of_format(2).await;
    let policy = allowing("Action", "iam:GetUser");
    let (kept, deleted) = (bench.user("kept", &policy).await, bench.user("deleted", &policy).await);
    for signer in [&kept, &deleted] {
        assert_eq!(bench.ask(Some(signer), "GetUser", &[]).await.code(), "OK");
    }
    bench.iam.delete_key(&OPERATOR, Some("deleted"), deleted.0.id.as_str()).await.unwrap();
    let tenant = account::find(&*bench.kv, ACCOUNT).await.unwrap();
    assert!(matches!(bench.iam.key_use_worker().step().await, Ok(Progress::Idle(_))));
    assert_eq!(account::find(&*bench.kv, ACCOUNT).await.unwrap(), tenant);
    assert_eq!(bench.iam.last_use(&kept.0.id).await.unwrap().unwrap().service, "iam");
    assert_eq!(bench.iam.last_use(&deleted.0.id).await.unwrap(), None);
    bench.iam.delete_key(&OPERATOR, Some("kept"), kept.0.id.as_str()).await.unwrap();
    assert_eq!(bench.iam.last_use(&kept.0.id).await.unwrap(), None);
}

#[tokio::test]
async fn an_address_belongs_to_the_one_tenant_whose_record_has_it() {
    let bench = Bench::of_format(2).await;
    let Bench { kv, runtime, writer, .. } = &bench;
    let email: tenancy::EmailAddress = "ann@example.com".parse().unwrap();
    let settings = TenantSettings { email: Some(email.clone()), ..Default::default() };
    let [first, second] = ["first", "second"].map(|name| name.parse::<Tenant>().unwrap());
    let create = |tenant| account::create_with(&**kv, runtime, writer, tenant, &settings);
    let holder = || async { account::with_email(&**kv, &email).await.unwrap() };
    let mut record = create(&first).await.unwrap();
    assert!(
        matches!(create(&second).await, Err(TenantError::EmailTaken(_, id)) if id == record.id)
    );
    assert_eq!(holder().await, Some(record.id));

    // An older program rewrites the record without the address.
    record.settings.email = None;
    let (_, revision) = account::find(&**kv, record.id).await.unwrap().unwrap();
    let (key, mut batch) = (kv::control::TENANT.key(&[&record.id]).unwrap(), kv::Batch::default());
    kv::control::put(&mut batch, key, Some(revision), &record).unwrap();
    kv::commit_known(&**kv, writer(), batch).await.unwrap().unwrap();
    assert_eq!(holder().await, None);
    let id = create(&second).await.unwrap().id;
    assert_eq!(holder().await, Some(id));

    account::delete(&**kv, runtime, writer, &second, |_| async { Ok(false) }).await.unwrap();
    assert_eq!(kv.get(&kv::control::TENANT_NAME.key(&[&email]).unwrap()).await.unwrap(), None);
}

#[tokio::test]
async fn a_tenant_with_identities_is_not_deleted() {
    let bench = Bench::of_format(2).await;
    let (Bench { kv, runtime, writer, .. }, tenant) = (&bench, Tenant::Number(ACCOUNT));
    let delete = || account::delete(&**kv, runtime, writer, &tenant, |_| async { Ok(false) });
    bench.create("staff", EntitySpec::Group).await;
    assert!(matches!(delete().await, Err(TenantError::NotEmpty(..))));
    bench.iam.delete(&OPERATOR, EntityKind::Group.named("staff")).await.unwrap();
    delete().await.unwrap();
}

#[tokio::test]
async fn the_check_finds_broken_names_and_references() {
    let bench = Bench::of_format(2).await;
    bench.user("ann", &allowing("Action", "*")).await;
    let group = bench.create("staff", EntitySpec::Group).await;
    bench.iam.add_member(&OPERATOR, "staff", "ann").await.unwrap();
    assert_eq!(verify(&bench).await, [""; 0]);
    bench.overwrite(&format!("/identities/{ACCOUNT}/group/{}", group.head().id), None).await;
    bench.overwrite(&format!("/identity-names/{ACCOUNT}/user/ann"), None).await;
    bench.overwrite(&format!("/identities/{ACCOUNT}/role/AROA"), Some(r#"{"v":1}"#)).await;
    let faults = verify(&bench).await;
    let expected = ["cannot be read", "by its name ann", "staff names no entity", "does not exist"];
    assert_eq!(faults.len(), expected.len(), "{faults:?}");
    assert!(faults.iter().zip(expected).all(|(fault, part)| fault.contains(part)), "{faults:?}");
}

#[tokio::test]
async fn a_user_lists_its_keys_and_the_check_compares_both_sides() {
    let bench = Bench::of_format(2).await;
    let first = bench.user("ann", &allowing("Action", "*")).await.0.id;
    let path = |id| format!("/access-keys/{id}");
    let create = async || bench.iam.create_key(&OPERATOR, Some("ann"), "").await.unwrap().0.key;
    let second = create().await;
    bench.keys.delete(&first).await.unwrap();
    let listed = bench.iam.list_keys(&OPERATOR, Some("ann")).await.unwrap();
    assert_eq!(listed.iter().map(|it| &it.key).collect::<Vec<_>>(), [&second]);
    assert_eq!(verify(&bench).await, [""; 0]);

    let stored =
        bench.kv.get(&kv::Key::control(&path(&second.id)).unwrap()).await.unwrap().unwrap();
    bench.overwrite(&path(&first), Some(std::str::from_utf8(&stored.value).unwrap())).await;
    bench.overwrite(&path(&second.id), None).await;
    let faults = verify(&bench).await;
    let [unlisted, missing] = &faults[..] else { panic!("{faults:?}") };
    assert!(unlisted.contains("does not list") && missing.contains("not its key"), "{faults:?}");
}

#[tokio::test]
async fn a_damaged_key_of_another_tenant_fails_no_call() {
    let bench = Bench::of_format(2).await;
    let root = bench.root(ACCOUNT).await;
    bench.overwrite("/access-keys/UCDAMAGED1", Some(r#"{"v":1,"account":"222222222222"}"#)).await;
    bench.overwrite("/access-keys/UCDAMAGED2", Some("{")).await;
    bench.create("ann", EntitySpec::User).await;
    let ann = [("UserName", "ann")];
    for operation in ["CreateAccessKey", "ListAccessKeys"] {
        assert_eq!(bench.ask(Some(&root), operation, &ann).await.code(), "OK");
        assert_eq!(bench.ask(Some(&root), operation, &[]).await.code(), "OK");
    }
    assert_eq!(bench.ask(Some(&root), "DeleteUser", &ann).await.code(), "DeleteConflict");
    bench.iam.purge(ACCOUNT, EntityKind::User.named("ann")).await.unwrap();
    assert_eq!(bench.keys.list(Some(ACCOUNT)).await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_use_stays_visible_until_its_batch_has_committed() {
    let (bench, mut ids) = (Bench::of_format(2).await, Vec::new());
    for _ in 0..=types::limits::SMALL_BATCH_MAX_OPS / 3 {
        let root = bench.root(ACCOUNT).await;
        assert_eq!(bench.ask(Some(&root), "ListUsers", &[]).await.code(), "OK");
        ids.push(root.0.id);
    }
    let mut worker = bench.iam.key_use_worker();
    for has_more in [true, false] {
        assert_eq!(matches!(worker.step().await.unwrap(), Progress::More), has_more);
        for id in &ids {
            assert!(bench.iam.last_use(id).await.unwrap().is_some(), "{id}");
        }
    }
}

#[tokio::test]
async fn the_count_of_identities_follows_every_change_and_returns_after_its_loss() {
    let (bench, group) = (Bench::of_format(2).await, EntityKind::Group);
    let count = async || {
        let (tenant, _) = account::find(&*bench.kv, ACCOUNT).await.unwrap().unwrap();
        tenant.identity_counts.get("group").copied()
    };
    for number in 0..300 {
        bench.create(&format!("g{number}"), EntitySpec::Group).await;
    }
    let refused =
        bench.iam.create(&OPERATOR, &iam::NewEntity::new("more", EntitySpec::Group)).await;
    assert!(matches!(refused, Err(iam::IamError::LimitExceeded(_))), "{refused:?}");
    bench.iam.rename(&OPERATOR, group.named("g0"), Some("renamed"), None).await.unwrap();
    bench.iam.delete(&OPERATOR, group.named("g1")).await.unwrap();
    bench.iam.purge(ACCOUNT, group.named("g2")).await.unwrap();
    assert_eq!(count().await, Some(298));

    let without = format!(r#"{{"v":1,"id":"{ACCOUNT}","created_at_ms":0}}"#);
    bench.overwrite(&format!("/tenants/{ACCOUNT}"), Some(&without)).await;
    bench.iam.delete(&OPERATOR, group.named("g3")).await.unwrap();
    assert_eq!(count().await, None);
    bench.create("more", EntitySpec::Group).await;
    assert_eq!(count().await, Some(298));
}
