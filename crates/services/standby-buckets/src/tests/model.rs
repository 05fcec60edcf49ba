//! Clients change buckets at random, while the line fails, leaders change, feeds overflow and the sites swap their roles.
//!
//! Whenever the sender claims completeness, both sites must read the same, also after all late calls have arrived. A rejoin
//! must keep the bytes of each version that the former primary had. The order of tasks is not seeded.

use std::collections::BTreeSet;

use bytes::Bytes;
use objects::*;
use runtime::{Clock as _, Entropy as _, SimEntropy};
use standby::{KeptCause, SitePart as _};
use tenancy::action::{GetObject, PutObjectAcl, PutObjectLegalHold, PutObjectTagging};
use tenancy::metering::Quota;
use tenancy::policy::acl::{Acl, Grant, Grantee, Permission};
use types::{StorageClass, UnixMillis};

use super::line::Weather;
use super::pair::Pair;
use super::site::{INLINE, LARGE, SMALL, Site, TUNING, account, content, name, request};

const BUCKETS: [&str; 3] = ["plain", "mixed", "locked"];
const KEYS: [&str; 4] = ["a", "a/b", "a\0", "z"];

struct Model {
    pair: Pair,
    dice: SimEntropy,
}

impl Model {
    fn roll(&self, sides: usize) -> usize {
        self.dice.nonzero_u64() as usize % sides
    }

    fn pick<T: Copy>(&self, all: &[T]) -> T {
        all[self.roll(all.len())]
    }

    fn bytes(&self) -> Bytes {
        content(self.pick(&[0, INLINE, INLINE, SMALL, SMALL, LARGE]), self.dice.nonzero_u64())
    }

    fn tags(&self) -> Tags {
        Tags::from_iter(
            (0..self.roll(3)).map(|at| (format!("tag{at}"), self.roll(100).to_string())),
        )
    }

    async fn act(&self) {
        let site = &self.pair.primary;
        let bucket = self.pick(&BUCKETS);
        if !site.bucket_names().await.iter().any(|name| name == bucket) {
            return site
                .create(bucket, BucketSetup { has_lock: bucket == "locked", ..Default::default() })
                .await;
        }
        let key = self.pick(&KEYS);
        match self.roll(24) {
            0..=7 => self.put(site, bucket, key).await,
            8 => site.put_parts(bucket, key, &[self.bytes()]).await,
            9 => self.copy(site, bucket, key).await,
            10 | 11 => site.delete(bucket, key).await,
            12..=18 => self.change_version(site, bucket).await,
            19 | 20 if bucket == "mixed" => {
                site.set_versioning(bucket, self.roll(2) == 0).await.expect("a state")
            }
            21 if bucket != "locked" && self.roll(2) == 0 => site.destroy(bucket).await,
            _ => self.change_setting(site, bucket).await,
        }
    }

    async fn put(&self, site: &Site, bucket: &str, key: &str) {
        let named = KmsOptions {
            key_id: "alias/aws/s3".to_owned(),
            context: "e30=".to_owned(),
            has_bucket_key: false,
        };
        let encryption =
            if self.roll(4) == 0 { EncryptionRequest::Named(named) } else { Default::default() };
        let mut request = request(
            self.bytes(),
            WriteOptions { tags: Some(self.tags()), encryption, ..Default::default() },
        );
        request.class = StorageClass::new("STANDARD_IA").ok().filter(|_| self.roll(4) == 0);
        site.engine.put_object(site.on(bucket, key).await, request).await.expect("a put");
    }

    async fn copy(&self, site: &Site, bucket: &str, key: &str) {
        let from = self.pick(&KEYS);
        if site.get(bucket, from).await.is_none() {
            return;
        }
        let request = CopyRequest {
            headers: CopyHeaders::Replace(ObjectHeaders::default()),
            class: None,
            source_conditions: Default::default(),
            conditions: Default::default(),
            checksum: None,
            joined_below_bytes: 0,
            options: Default::default(),
            source_key: None,
        };
        let source = site.on::<GetObject>(bucket, from).await;
        site.engine.copy_object(source, site.on(bucket, key).await, request).await.expect("a copy");
    }

    async fn change_version(&self, site: &Site, bucket: &str) {
        let versions = site.versions(bucket).await;
        if versions.is_empty() {
            return;
        }
        let version = &versions[self.roll(versions.len())];
        let key = version.key();
        let is_object = matches!(version.entry, VersionEntry::Object(_));
        match self.roll(7) {
            0 if is_object => {
                let proof = site.on_version::<PutObjectTagging>(bucket, key, version.name).await;
                site.engine.put_object_tags(proof, self.tags()).await.expect("tags");
            }
            1 if is_object => {
                let mut acl = Acl::private(account());
                let public = Grant { grantee: Grantee::AllUsers, permission: Permission::Read };
                acl.grants.extend((self.roll(2) == 0).then_some(public));
                let proof = site.on_version::<PutObjectAcl>(bucket, key, version.name).await;
                site.engine.put_object_acl(proof, |_| Some(acl.clone())).await.expect("an ACL");
            }
            2 if is_object && bucket == "locked" => {
                let proof = site.on_version::<PutObjectLegalHold>(bucket, key, version.name).await;
                site.engine.put_legal_hold(proof, self.roll(2) == 0).await.expect("a hold");
            }
            3 if is_object && bucket == "locked" => {
                let until =
                    UnixMillis(self.pair.clock.now().0 + 86_400_000 * (1 + self.roll(9) as u64));
                let retention =
                    (self.roll(3) > 0).then_some(Retention::new(RetentionMode::Governance, until));
                let proof = site.on_version(bucket, key, version.name).await;
                let bypass = Some(site.on(bucket, key).await);
                site.engine.put_retention(proof, retention, bypass).await.expect("a retention");
            }
            _ => match site.remove(bucket, key, version.name).await {
                Ok(_) | Err(Failure::Lock(_)) => {}
                Err(failure) => panic!("{failure}"),
            },
        }
    }

    async fn change_setting(&self, site: &Site, bucket: &str) {
        let engine = &site.engine;
        match self.roll(5) {
            0 => site.publish(bucket, self.pick(&["a", "z"])).await.expect("a policy"),
            1 => {
                engine.delete_bucket_policy(site.on_bucket(bucket).await).await.expect("no policy")
            }
            2 => engine
                .put_bucket_tags(site.on_bucket(bucket).await, self.tags())
                .await
                .expect("tags"),
            3 => {
                let quota = Quota {
                    bytes: self.pick(&[None, Some(1 << 30), Some(1 << 31)]),
                    objects: None,
                };
                engine.set_bucket_quota(&name(bucket), quota).await.expect("a quota");
            }
            _ => {
                let default =
                    BucketEncryption { uses_kms: true, has_bucket_key: true, ..Default::default() };
                let default = (self.roll(2) == 0).then_some(default);
                engine
                    .set_bucket_encryption(site.on_bucket(bucket).await, default)
                    .await
                    .expect("a default");
            }
        }
    }

    async fn compare(&self) {
        self.pair.catch_up_and_compare().await;
        self.pair.deliver_late_calls().await;
        self.pair.assert_equal().await;
    }

    async fn rejoin(&mut self) {
        let had = contents_of(&self.pair.primary).await;
        self.pair.promote_and_rejoin().await;
        self.compare().await;
        let standby = &self.pair.standby;
        let mut has = contents_of(standby).await;
        for kept in self.pair.kept().await.iter().filter(|kept| kept.cause == KeptCause::Unsent) {
            standby.part.recover(kept, "recovered").await.expect("a recovery");
            has.extend(
                standby
                    .contents("recovered")
                    .await
                    .into_iter()
                    .map(|(key, bytes)| (kept.name.clone(), key, bytes)),
            );
            standby.collect_and_check().await;
            // A lock may keep some versions, which then stay hidden.
            let _ = standby.part.discard(kept).await;
        }
        let lost = Vec::from_iter(
            had.difference(&has).map(|(bucket, key, bytes)| (bucket, key, bytes.len())),
        );
        assert_eq!(lost, []);
    }

    async fn step(&mut self) {
        match self.roll(100) {
            0..=64 => self.act().await,
            // The line fails now and then.
            65..=84 => drop(self.pair.step().await),
            85..=87 => self.pair.primary.change_leader(),
            88..=90 => self.pair.primary.overflow_feeds().await,
            91..=96 => self.compare().await,
            97 | 98 => self.pair.switch_over().await,
            _ => self.rejoin().await,
        }
    }
}

async fn contents_of(site: &Site) -> BTreeSet<(String, String, Bytes)> {
    let mut all = BTreeSet::new();
    for bucket in site.bucket_names().await {
        all.extend(
            site.contents(&bucket)
                .await
                .into_iter()
                .map(|(key, bytes)| (bucket.clone(), key, bytes)),
        );
    }
    all
}

#[tokio::test]
async fn the_sites_read_the_same_whenever_the_sender_claims_it() {
    for round in 0..soak::rounds(3, 400) {
        let seed = (soak::seed() % (1 << 40)) + round;
        println!("seed {seed}");
        let mut model = Model {
            pair: Pair::unpaired(seed, TUNING).await,
            dice: SimEntropy::new(seed ^ 1 << 60),
        };
        for _ in 0..30 {
            model.act().await;
        }
        model.pair.pair().await;
        model.pair.set_weather(Weather::Stormy);
        for _ in 0..250 {
            model.step().await;
        }
        model.pair.catch_up().await;
        model.pair.primary.collect_and_check().await;
        model.pair.standby.collect_and_check().await;
        model.compare().await;
    }
}
