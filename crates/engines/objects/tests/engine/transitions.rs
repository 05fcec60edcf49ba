//! Transitions, as the lifecycle worker makes them: the bytes move, and nothing else about a version changes.

use std::sync::Arc;

use futures::FutureExt as _;
use lifecycle::{
    CurrentTransition, FilterForm, LifecycleRule, LifecycleRules, NoncurrentTiming,
    NoncurrentTransition, RuleTiming,
};
use object_records::object::{Body, Object};
use objects::*;
use parking_lot::Mutex;
use placement::DriveTier::{Cold, Hot};
use tenancy::action::GetObject;

use crate::collect::{collect, ends_clean};
use crate::copies::copy;
use crate::fsck::versions_of;
use crate::hooked::{Fate, hooked};
use crate::repair::{Crew, blobs};
use crate::support::*;
use crate::tiers::{DAY, TieredWorld, class};

impl TieredWorld {
    /// Gives all versions under `prefix` the class.
    pub async fn transition(&self, prefix: &str, name: &str) {
        self.schedule(prefix, name).await;
        self.run("lifecycle").await;
    }

    async fn schedule(&self, prefix: &str, name: &str) {
        let mut rule = LifecycleRule { is_enabled: true, ..LifecycleRule::default() };
        rule.filter.form = FilterForm::Conjunction;
        (rule.filter.prefix, rule.filter.larger_than) = (Some(prefix.to_owned()), Some(0));
        rule.transitions =
            vec![CurrentTransition { timing: RuleTiming::Days(1), class: class(name) }];
        let timing = NoncurrentTiming { days: Some(1), newer_versions: None };
        rule.noncurrent_transitions = vec![NoncurrentTransition { timing, class: class(name) }];
        let rules = LifecycleRules { rules: vec![rule], ..LifecycleRules::default() };
        let proof = self.world.on_bucket("first").await;
        self.world.engine.put_lifecycle(proof, rules).await.expect("valid rules");
        self.clock.advance(3 * DAY);
    }

    async fn versions(&self, key: &str) -> Vec<Object> {
        let versions = versions_of(self.world.kv.as_ref(), key).await;
        versions.iter().filter_map(|version| version.object().cloned()).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_under_a_customers_key_move_without_it() {
    let tiered = TieredWorld::new().await;
    let (world, key) = (&tiered.world, CustomerKey::new(&[7; 32]).expect("256 bits"));
    world.engine.put_versioning(world.on_bucket("first").await, true).await.expect("versioning");
    let mut written = Vec::new();
    for len in [SMALL, LARGE, LARGE + 1] {
        let mut put = request(&bytes(len, 1));
        put.options.encryption = EncryptionRequest::Customer(key.clone());
        put.options.tags = Some(Tags::from([("a".to_owned(), "b".to_owned())]));
        put.options.acl = types::AccountId::new(2).map(tenancy::policy::acl::Acl::private);
        written.push((world.try_put("k", put).await.expect("a put").version.expect("a name"), len));
    }
    let before = tiered.versions("k").await;
    tiered.assert_on("k", &[Hot]).await;
    tiered.transition("k", "GLACIER_IR").await;
    ends_clean(world).await;
    tiered.assert_on("k", &[Cold]).await;
    let tiers: Vec<_> = blobs(world).await.iter().map(|blob| blob.location.asked.tier).collect();
    assert_eq!(tiers, [Cold; 2]);
    let moved = tiered.versions("k").await;
    for (before, moved) in before.into_iter().zip(&moved) {
        assert_eq!(
            *moved,
            Object { class: class("GLACIER_IR"), body: moved.body.clone(), ..before }
        );
    }
    for (name, len) in written {
        let request = GetRequest { customer_key: Some(key.clone()), ..GetRequest::default() };
        let proof = VersionProof::<GetObject>::Named(world.on("k").await, name);
        let found = world.engine.get_object(proof, request).await.expect("a version");
        assert_eq!(read(found.body).await, Ok(bytes(len, 1)));
    }
    // The tier and the geometry stay, and so do the blobs.
    tiered.transition("k", "GLACIER").await;
    let archived = moved.into_iter().map(|object| Object { class: class("GLACIER"), ..object });
    assert_eq!(tiered.versions("k").await, archived.collect::<Vec<_>>());
    // A transition does not end a restore.
    tiered.restore("k", 9).await.expect("a restore");
    tiered.run("restore").await;
    tiered.transition("k", "DEEP_ARCHIVE").await;
    tiered.assert_on("k", &[Hot]).await;
    tiered.clock.advance(9 * DAY);
    tiered.run("restore").await;
    tiered.assert_on("k", &[Cold]).await;
    let ended = tiered.object("k").await;
    assert_eq!((ended.class, ended.restore), (class("DEEP_ARCHIVE"), None));
}

/// Another process collects before each commit of the transition, and each attempt fails one commit later than the last.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_keeps_its_bytes_and_an_interrupted_transition_leaves_nothing() {
    let intruder = Arc::new(Mutex::new(None::<(Engine, Engine, Vec<Fate>)>));
    let slot = intruder.clone();
    let hook = move |_| {
        let (slot, taken) = (slot.clone(), slot.lock().take());
        async move {
            let Some((own, other, mut fates)) = taken else { return Fate::Go };
            Crew::of(&own).run("oldest-read").await;
            collect(&other).await;
            let fate = fates.pop().unwrap_or(Fate::Go);
            *slot.lock() = Some((own, other, fates));
            fate
        }
        .boxed()
    };
    let tiered = TieredWorld::of(World::over(|kv| hooked(kv, Box::new(hook))).await, "1+0").await;
    let (world, other) = (&tiered.world, tiered.world.second_engine().await);
    let content = tiered.put_parts("moves", "STANDARD").await;
    copy(world, "moves", "stays").await.expect("a copy");
    let (before, mut attempts) = (tiered.object("moves").await, 0);
    while tiered.object("moves").await == before {
        assert!(attempts < 10 && blobs(world).await.len() == 1, "attempt {attempts}");
        tiered.schedule("moves", "STANDARD_IA").await;
        let fates = [vec![Fate::Refuse], vec![Fate::Go; attempts]].concat();
        *intruder.lock() = Some((world.engine.clone(), other.clone(), fates));
        let _refused = Crew::of(&world.engine).try_run("lifecycle", 100).await;
        *intruder.lock() = None;
        world.check().await;
        for _ in 0..4 {
            Crew::of(&world.engine).run("oldest-read").await;
            collect(&other).await;
        }
        attempts += 1;
    }
    assert!(attempts > 3, "two parts and the version take three commits");
    other.stop().await;
    tiered.assert_on("moves", &[Cold]).await;
    tiered.assert_on("stays", &[Hot]).await;
    assert_eq!(world.get("moves").await.as_ref(), Some(&content));
    assert_eq!(tiered.object("moves").await.etag, before.etag);
    // The copy is the set's only owner now, so its parts move in place.
    tiered.transition("stays", "STANDARD_IA").await;
    tiered.assert_on("stays", &[Cold]).await;
    assert!(
        matches!(&before.body, Body::Parts(_)) && tiered.object("stays").await.body == before.body
    );
    world.put("single", &bytes(LARGE, 1)).await;
    copy(world, "single", "twin").await.expect("a copy");
    tiered.transition("single", "STANDARD_IA").await;
    ends_clean(world).await;
    tiered.assert_on("single", &[Cold]).await;
    tiered.assert_on("twin", &[Hot]).await;
    assert_eq!(world.get("twin").await, Some(bytes(LARGE, 1)));
    assert_eq!(world.get("stays").await, Some(content));
}
