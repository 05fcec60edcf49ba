//! The judges are the standby's own gate, credentials and services, and the checks of identities and queues.

mod bed;
mod queues;
mod waits;

use std::sync::atomic::Ordering;
use std::time::Duration;

use events::{MessageContent, NatsOptions, NewMessage, NewTarget, QueueSweeper, ReceiveOptions};
use iam::{Actor, IamError, KeyWrite};
use kv::engine::headroom::Headroom;
use kv::{Batch, Key, Write};
use runtime::Worker as _;
use standby::{PartCalls as _, PartMode, SitePart as _};
use tenancy::access_keys::{AccessKeys, KeySettings};
use tenancy::action::iam::IamAction;
use tenancy::action::{CreateBucket, GetItem, PutItem, events::SendMessage};
use tenancy::identity::IdentityRevision;
use tenancy::policy::KeyValues;
use tenancy::{
    AccessKey, Credentials, IamResource, QueueAddress, Refusal, Requester, Secret, TableAddress,
};
use types::{AccountId, BucketName, ErrorKind, QueueName, TableName};

use self::bed::{ALLOW_ALL, Pair, Site, account, configured, now, user};
use crate::TenantsConfig;
use crate::send::{COMPARISON_INTERVAL, RETRY_PAUSE};

fn queue_address(owner: AccountId, name: &str) -> QueueAddress {
    QueueAddress { owner, name: QueueName::new(name).unwrap() }
}

async fn add_queue(site: &Site, tenant: AccountId, name: &str) -> events::EventQueue {
    site.handles().events.create_queue(&queue_address(tenant, name), &|_| Ok(())).await.unwrap()
}

async fn create_bucket(site: &Site, key: &AccessKey) -> Result<(), Refusal> {
    let name = BucketName::new("photos").unwrap();
    site.gate.authorize::<CreateBucket>(&key.principal(), name, &now()).await.map(drop)
}

#[tokio::test]
async fn keys_tokens_and_secrets_work_under_the_other_keyring_and_an_idle_pair_does_nothing() {
    let pair = Pair::new().await;
    let Pair { primary, standby, .. } = &pair;
    assert_eq!(standby.part.contents().await.unwrap(), [""; 0]);
    let acme = primary.add_tenant("acme").await;
    let ada = primary.add_user(acme, "ada").await;
    pair.sync().await;
    assert!(standby.admits(&ada.key).await);
    assert!(standby.handles().access_keys.credentials().find_token(ada.token.expose()).is_some());
    let stored = standby.get(&format!("/access-keys/{}", ada.key.id)).await.unwrap();
    assert!(!stored.contains(&types::hex::encode(ada.key.secret.expose().as_bytes())));
    assert_eq!(standby.get("/tenant-names/acme").await, Some(acme.to_string()));
    assert_eq!(
        primary.part.contents().await.unwrap(),
        [format!("tenant {acme}"), "identity ada".into()]
    );

    // Each of these arrives by the log alone.
    let new = NewTarget {
        tenant: acme,
        name: "hook".to_owned(),
        url: "https://hooks.example/x".to_owned(),
        signing_secret: None,
        token: None,
        nats: NatsOptions::default(),
        is_operators: true,
        replaces: false,
    };
    let target = primary.handles().events.add_target(new).await.unwrap();
    pair.sync().await;
    let copy = standby.handles().events.target(acme, "hook").await.unwrap();
    let secret = primary.handles().events.signing_secret(&target).unwrap();
    assert_eq!(standby.handles().events.signing_secret(&copy).unwrap(), secret);
    primary.iam.delete_inline(&Actor::Operator(acme), user("ada"), "all").await.unwrap();
    pair.sync().await;
    assert!(!standby.admits(&ada.key).await);

    let work = || {
        let commits = |site: &Site| site.store.commits.load(Ordering::Relaxed);
        [commits(primary), commits(standby), pair.line.calls.lock().len()]
    };
    let before = work();
    primary.clock.advance(Duration::from_secs(1));
    pair.sync().await;
    assert_eq!(work(), before);
    primary.clock.advance(COMPARISON_INTERVAL);
    pair.sync().await;
    assert_eq!(work(), [before[0], before[1], before[2] + 1], "a comparison finds no difference");
}

#[tokio::test]
async fn the_standby_adopts_the_root_account_while_it_runs_and_at_its_next_start() {
    let pair = Pair::new().await;
    let TenantsConfig { kv, runtime, writer, keychain, .. } = pair.standby.handles();
    let start_machine = || {
        let credentials = Credentials::new([configured(2, "root-b", "secret of b")]);
        AccessKeys::new(kv.clone(), runtime.clone(), writer.clone(), keychain.clone(), credentials)
    };
    let root_of = |machine: &AccessKeys| machine.credentials().present_account(account(2));
    let running = start_machine();
    let adoption = async {
        pair.sync().await;
        // The simulated clock stands still, so only the watch can tell this machine.
        for _ in 0..1000 {
            if root_of(&running) == account(1) {
                return;
            }
            tokio::task::yield_now().await;
        }
        panic!("the running machine has not adopted the root account");
    };
    tokio::select! {
        biased;
        never = running.follow() => match never {},
        () = adoption => {}
    }
    let restarted = start_machine();
    restarted.load().await.unwrap();
    assert_eq!(root_of(&restarted), account(1));
    assert_eq!(pair.standby.tenants().await, [account(1)]);
    assert!(pair.standby.admits(&configured(1, "root-a", "secret of a")).await);
    for machine in [running, restarted] {
        assert!(machine.credentials().find("root-b").is_none());
    }
}

#[tokio::test]
async fn the_key_of_an_added_cluster_opens_nothing_in_any_later_role() {
    let own = configured(2, "root-b", "secret of b");
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    assert!(b.admits(&own).await);
    pair.sync().await;
    assert!(!b.admits(&own).await);
    let pair = Pair::of(b.clone(), a.clone(), 2).await;
    pair.sync().await;
    assert!(!b.admits(&own).await && !a.admits(&own).await);
    b.set_mode(PartMode::Alone).await;
    assert!(!b.admits(&own).await);
    assert_eq!(Vec::from_iter(b.handles().access_keys.credentials().ignored_keys()), [own.id]);
    assert!(b.admits(&configured(1, "root-a", "secret of a")).await);
    assert!(b.admits(&b.handles().access_keys.create(account(1), "").await.unwrap().key).await);
}

#[tokio::test]
async fn late_calls_bring_no_revoked_key_back() {
    let pair = Pair::new().await;
    let Pair { primary, standby, .. } = &pair;
    let ada = primary.add_user(account(1), "ada").await;
    pair.sync().await;
    assert!(standby.admits(&ada.key).await);
    let use_path = format!("/access-key-uses/{}", ada.key.id);
    standby.put(&use_path, r#"{"v":1,"at_ms":1,"service":"s3"}"#).await;
    primary.handles().access_keys.delete(&ada.key.id).await.unwrap();
    pair.sync().await;
    let calls = pair.line.calls.lock().clone();
    for (name, body) in calls.iter().rev().chain(&calls) {
        drop(pair.line.call("tenants", name, body.clone()).await);
        assert!(!standby.admits(&ada.key).await);
    }
    standby.assert_sound().await;
}

#[tokio::test]
async fn a_site_that_is_not_the_primary_refuses_writes_and_serves_reads() {
    let pair = Pair::new().await;
    let Pair { primary, standby, .. } = &pair;
    let root = account(1);
    let ada = primary.add_user(root, "ada").await.key;
    pair.sync().await;
    let principal = ada.principal();
    let gate = &standby.gate;
    let address = TableAddress { owner: None, name: TableName::new("items").unwrap(), part: None };
    let table = gate.table_case(&principal, address).await.unwrap();
    table.authorize::<GetItem>(&now(), &KeyValues::new(), None).unwrap();
    let ask_iam = async |action| {
        let resource = IamResource { owner: root, arn: "*".to_owned(), trust: None };
        gate.authorize_iam(Requester::new(&principal, &now()), action, resource).await
    };
    ask_iam(IamAction::ListUsers).await.unwrap();
    let queue = queue_address(root, "jobs");
    for answer in [
        create_bucket(standby, &ada).await,
        table.authorize::<PutItem>(&now(), &KeyValues::new(), None).map(drop),
        gate.authorize_queue::<SendMessage>(&principal, &now(), KeyValues::new(), queue)
            .await
            .map(drop),
        ask_iam(IamAction::CreateUser).await,
    ] {
        let refusal = answer.unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::Denied);
        assert!(refusal.to_string().contains("https://1.example"), "{refusal}");
    }
    let change = standby.iam.put_inline(&Actor::Operator(root), user("ada"), "b", ALLOW_ALL).await;
    assert!(matches!(change, Err(IamError::Denied(_))));

    create_bucket(primary, &ada).await.unwrap();
    primary.gate.write_hold().begin();
    assert_eq!(create_bucket(primary, &ada).await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert!(primary.admits(&ada).await);

    // The end of the pair also stops a call that is under way.
    standby.set_mode(PartMode::Alone).await;
    let (name, body) = pair.line.calls.lock().last().cloned().unwrap();
    assert!(pair.line.call("tenants", &name, body).await.is_err());
    create_bucket(standby, &ada).await.unwrap();
}

#[tokio::test]
async fn a_switchover_loses_no_revocation_and_no_change_slips_past_it() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    let root = account(1);
    let ada = a.add_user(root, "ada").await.key;
    let bob = a.add_user(root, "bob").await.key;
    pair.sync().await;
    a.handles().access_keys.set_disabled(&ada.id, true).await.unwrap();
    let mut late = Batch::default();
    IdentityRevision::read(a.kv(), root).await.unwrap().unwrap().raise(&mut late).unwrap();
    let former = a.record().await;
    a.set_role("handing_over", b, 1).await;
    assert!(!a.handles().commit(late).await.unwrap());
    assert!(a.handles().access_keys.delete(&bob.id).await.is_err());
    assert!(a.handles().events.create_queue(&queue_address(root, "q"), &|_| Ok(())).await.is_err());
    a.set_mode(PartMode::Frozen).await;
    assert!(a.part.set_mode(PartMode::Leading, &former).await.is_err(), "a former leader");
    assert_eq!(create_bucket(a, &bob).await.unwrap_err().kind(), ErrorKind::Unavailable);
    pair.sync().await;

    let pair = Pair::of(b.clone(), a.clone(), 2).await;
    assert!(!b.admits(&ada).await);
    create_bucket(b, &bob).await.unwrap();
    assert_eq!(create_bucket(a, &bob).await.unwrap_err().kind(), ErrorKind::Denied);
    b.handles().access_keys.delete(&bob.id).await.unwrap();
    pair.sync().await;
    assert!(!a.admits(&bob).await);
    assert!(b.admits(&configured(1, "root-a", "secret of a")).await);
    assert_eq!(a.get("/access-keys/root-a").await, None, "its configuration decides");
}

#[tokio::test]
async fn a_full_standby_takes_a_revocation_and_catches_up_later() {
    let pair = Pair::new().await;
    let Pair { primary, standby, .. } = &pair;
    let ada = primary.add_user(account(1), "ada").await.key;
    let bob = primary.add_user(account(1), "bob").await.key;
    pair.sync().await;
    *standby.store.room.lock() = Headroom::Scarce;
    let eve = primary.add_user(account(1), "eve").await.key;
    *primary.store.room.lock() = Headroom::Scarce;
    for key in [ada, bob] {
        primary.handles().access_keys.set_disabled(&key.id, true).await.unwrap();
        let missing = pair.settle().await.missing;
        assert!(
            matches!(&missing[..], [only] if only.cause.contains("out of space")),
            "{missing:?}"
        );
        assert!(!standby.admits(&key).await);
    }
    *standby.store.room.lock() = Headroom::Enough;
    primary.clock.advance(RETRY_PAUSE);
    pair.sync().await;
    assert!(standby.admits(&eve).await);
}

#[tokio::test]
async fn a_rejoin_of_many_tenants_undoes_and_names_what_was_not_sent() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    for number in 0..210 {
        a.add_tenant(&(number * 7 + 10).to_string()).await;
    }
    let mut keys = Vec::new();
    for number in 0..30 {
        keys.push(a.add_user(account(10), &format!("user{number}")).await.key);
    }
    let first = pair.step().await;
    assert!(first.complete_at.is_none() && first.copying.is_some());
    pair.sync().await;
    assert_eq!(b.tenants().await, a.tenants().await);

    let unsent = a.add_tenant("acme").await;
    let ghost = a.add_user(unsent, "ghost").await.key;
    a.set_role("replaced", b, 1).await;
    a.set_mode(PartMode::Frozen).await;
    let named = a.part.left_behind().await.unwrap();
    assert!(matches!(&named[..], [only] if only.place == format!("tenant {unsent}")), "{named:?}");
    let pair = Pair::of(b.clone(), a.clone(), 2).await;
    let successor = b.add_tenant("acme").await;
    pair.sync().await;
    assert_eq!(a.tenants().await, b.tenants().await);
    assert_eq!(a.get("/tenant-names/acme").await, Some(successor.to_string()));
    assert!(!a.admits(&ghost).await);
    for key in &keys {
        assert!(a.admits(key).await && b.admits(key).await);
    }
}

#[tokio::test]
async fn an_unreadable_record_is_reported_and_holds_back_no_other() {
    let pair = Pair::new().await;
    let Pair { primary, standby, .. } = &pair;
    let ada = primary.add_user(account(1), "ada").await.key;
    let bob = primary.add_user(account(1), "bob").await.key;
    pair.sync().await;
    let path = format!("/access-keys/{}", ada.id);
    primary.put(&path, "{").await;
    primary.handles().access_keys.delete(&bob.id).await.unwrap();
    let missing = pair.settle().await.missing;
    assert!(matches!(&missing[..], [only] if only.cause.contains(&path)), "{missing:?}");
    assert!(standby.admits(&ada).await && !standby.admits(&bob).await);
}

#[tokio::test]
async fn of_two_configured_keys_with_one_id_only_that_of_the_first_primary_works() {
    for secret in ["the same", "another"] {
        let key = configured(1, "admin", "the same");
        let a = Site::new(key.clone()).await;
        let b = Site::new(configured(2, "admin", secret)).await;
        Pair::of(a.clone(), b.clone(), 1).await.sync().await;
        assert!(b.admits(&key).await && !b.admits(&configured(1, "admin", "another")).await);
        let ignored = b.handles().access_keys.credentials().ignored_keys();
        assert_eq!(ignored.is_empty(), secret == "the same");

        // Its configuration hides a stored key of that id.
        let pair = Pair::of(b.clone(), a.clone(), 2).await;
        let access_keys = &b.handles().access_keys;
        access_keys.delete(&key.id).await.unwrap();
        let settings =
            KeySettings { secret: Some(Secret::new(secret.repeat(2))), ..KeySettings::default() };
        let root = Actor::Operator(account(1));
        b.iam.put_key(&root, (None, "admin"), &settings, KeyWrite::Create).await.unwrap();
        assert_eq!(pair.settle().await.missing.len(), 1);
    }
}

#[tokio::test]
async fn a_new_tenant_inherits_no_name_of_a_kms_key() {
    const NAMED_KEY: &str = r#"{"v":1,"name":"app","is_enabled":true,"created_at_ms":5}"#;
    for sends_deletion in [false, true] {
        let pair = Pair::new().await;
        let Pair { primary, standby, .. } = &pair;
        let tenant = primary.add_tenant("111111111111").await;
        let path = format!("/tenants/{tenant}/named-keys/app");
        primary.put(&path, NAMED_KEY).await;
        pair.sync().await;
        assert!(standby.get(&path).await.is_some());
        primary.remove_tenant(tenant).await;
        primary.write(Write::Delete(Key::control(&path).unwrap())).await;
        if sends_deletion {
            pair.sync().await;
        }
        primary.clock.advance(Duration::from_secs(1));
        primary.add_tenant("111111111111").await;
        pair.sync().await;
        assert_eq!(standby.get(&path).await, None);
    }
}

#[tokio::test]
async fn a_deleted_tenant_loses_its_keys_and_name_and_stays_while_it_has_data() {
    let pair = Pair::new().await;
    let Pair { primary, standby, .. } = &pair;
    let acme = primary.add_tenant("acme").await;
    let ada = primary.add_user(acme, "ada").await.key;
    pair.sync().await;
    standby.put("/kept-buckets/1", &format!(r#"{{"v":1,"account":"{acme}"}}"#)).await;
    primary.iam.purge(acme, user("ada")).await.unwrap();
    primary.remove_tenant(acme).await;
    pair.sync().await;
    assert!(standby.tenants().await.contains(&acme) && !standby.admits(&ada).await);
    assert_eq!(standby.get("/tenant-names/acme").await, None);
    standby.write(Write::Delete(Key::control("/kept-buckets/1").unwrap())).await;
    primary.clock.advance(COMPARISON_INTERVAL);
    pair.sync().await;
    assert_eq!(standby.tenants().await, [account(1)]);
}

#[tokio::test]
async fn queues_follow_and_the_messages_of_a_standby_do_not_expire() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    let root = account(1);
    let jobs = add_queue(a, root, "jobs").await;
    add_queue(a, root, "empty").await;
    let named = a.part.left_behind().await.unwrap();
    assert!(matches!(&named[..], [only] if only.place == "all queues"), "{named:?}");
    let content = MessageContent { body: "work".to_owned(), ..MessageContent::default() };
    a.handles().events.send(&jobs, &[NewMessage { content, delay_s: None }]).await.unwrap();
    pair.sync().await;
    let named = a.part.left_behind().await.unwrap();
    assert!(matches!(&named[..], [_, it] if it.count == Some(1) && it.place.contains("jobs")));

    let pair = Pair::of(b.clone(), a.clone(), 2).await;
    let named = a.part.waiting_at_standby().await.unwrap();
    assert!(matches!(&named[..], [it] if it.count == Some(1) && it.place.contains("jobs")));
    let queues = &b.handles().events;
    let copy = queues.queue(root, "jobs").await.unwrap();
    let shorten = |settings: &mut events::QueueSettings| {
        settings.retention_s = 60;
        Ok(())
    };
    queues.change_queue(&copy, &shorten).await.unwrap();
    pair.sync().await;
    queues.delete_queue(&queues.queue(root, "empty").await.unwrap()).await.unwrap();
    pair.sync().await;
    let mut sweeper = QueueSweeper::new(a.handles().events.clone());
    for _ in 0..2 {
        sweeper.step().await.unwrap();
        a.clock.advance(Duration::from_secs(7200));
    }
    let left = a.handles().events.queues(None).await.unwrap();
    let [kept] = &left[..] else { panic!("{left:?}") };
    assert_eq!(kept.settings.retention_s, 60);
    let holdings = events::queue_holdings(a.kv(), None).await.unwrap();
    assert_eq!(holdings[0].messages, 1);
    a.clock.jump_wall_ms(-14_400_000);
    let options = ReceiveOptions { max: 1, visibility_s: 30 };
    let received = a.handles().events.receive(kept, options, None).await.unwrap();
    assert_eq!(received[0].content.body, "work");
}

#[tokio::test]
async fn the_history_of_set_up_files_keeps_the_salt_of_the_site_that_began_it() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    a.put("/setup-history", r#"{"v":1,"files":[]}"#).await;
    pair.sync().await;
    Pair::of(b.clone(), a.clone(), 2).await.sync().await;
    let salt = format!(r#""salt":"{}""#, a.handles().cluster);
    assert!(b.get("/setup-history").await.unwrap().contains(&salt));
    assert!(!a.get("/setup-history").await.unwrap().contains("salt"));
}
