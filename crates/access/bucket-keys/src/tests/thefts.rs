//! New bucket keys after a theft. The thief keeps the bucket keys that a replica and the keyring gave him.

use keys::Part;
use kv::control;
use tenancy::KeyGeneration;
use types::limits;

use super::*;
use crate::name::NAME_MAX_BYTES;
use crate::record::NAMED_ENTRIES_MAX;

struct Thief(Vec<Part>);

impl Thief {
    async fn rob(keys: &BucketKeys, bucket: &BucketRef) -> Self {
        let (record, _) = keys.read_record(bucket.id).await.expect("read").expect("there");
        let mut stolen = Vec::new();
        for entry in record.keys {
            stolen.push(keys.open_key(bucket.id, entry.id, &entry.wrapped).await.expect("opens"));
        }
        Self(stolen)
    }

    fn opens(&self, bucket: &BucketRef, wrapped: &[u8]) -> bool {
        self.0.iter().any(|key| key.open(&bucket.id.to_bytes(), wrapped).is_ok())
    }
}

/// Rotates the keyring of `keys` to its end, and returns the keyring without the former keys.
async fn rotate(cluster: &TestCluster, keys: &BucketKeys, kind: RotationKind) -> Keyring {
    let mut batch = Batch::default();
    batch.put(control::VERSION.key(&[]).expect("a key"), r#"{"v":1,"uses":5}"#);
    cluster.commit(batch).await;
    let keychain = keys.keychain();
    let renewed = keychain.keyring().expect("a keyring").renewed(&*cluster.runtime.entropy);
    keychain.announce(renewed.clone(), kind).await.expect("announced");
    let Ok(Stage::Spreading(next)) = keychain.stage().await else { panic!("another stage") };
    keychain.use_next(&next).await.expect("in use");
    let sealer = keychain.sealer().await.expect("it answers").expect("a sealer");
    while keys.rewrap_former(&sealer).await.expect("a pass") > 0 {}
    keychain.release_former(&sealer).await.expect("released");
    let (spare, ..) = keychain.spare().await.expect("it answers");
    renewed.without(&spare)
}

#[tokio::test]
async fn stolen_bucket_keys_open_new_writes_until_a_rotation_after_the_theft() {
    for uses_service in [false, true] {
        let cluster = TestCluster::new().await;
        let service = uses_service.then(|| cluster.service.clone() as Arc<dyn KeyService>);
        let sources = KeySources { service, ..KeySources::seeded(1) };
        let keys = cluster.start(sources.clone()).await;
        let other = cluster.start(sources.clone()).await;
        let bucket = cluster.bucket(1).await;
        let wrap_both = async |keys: &BucketKeys| {
            let managed = keys.wrap(&bucket, Managed, &DATA_KEY).await.expect("wrapped");
            let named =
                keys.wrap(&bucket, Named(DEFAULT_KEY_ID), &DATA_KEY).await.expect("wrapped");
            [managed, named]
        };
        let old = wrap_both(&other).await;
        let thief = Thief::rob(&keys, &bucket).await;

        rotate(&cluster, &keys, RotationKind::Routine).await;
        assert!(wrap_both(&keys).await.iter().all(|wrapped| thief.opens(&bucket, wrapped)));

        let keyring = rotate(&cluster, &keys, RotationKind::AfterTheft).await;
        // As the worker `keyring` does. This process has the former keys in its cache.
        assert!(other.keychain().adopt(keyring.clone()).await.expect("it answers"));
        let new = [wrap_both(&keys).await, wrap_both(&other).await].concat();
        assert!(!new.iter().any(|wrapped| thief.opens(&bucket, wrapped)));
        assert_eq!(keys.rewrap_all().await.expect("rewrapped"), 4, "both processes share the keys");

        assert_eq!(cluster.faults(std::slice::from_ref(&keyring)).await, []);
        let restarted = cluster.start(KeySources { keyring: Some(keyring), ..sources }).await;
        for (generation, all) in [(0, &old[..]), (1, &new[..])] {
            for wrapped in all {
                let opened = restarted.unwrap(bucket.id, wrapped).await.expect("it opens");
                assert_eq!(*opened.key, DATA_KEY);
                assert_eq!(opened.generation, KeyGeneration::new(generation));
            }
        }
    }
}

#[tokio::test]
async fn a_record_that_is_full_of_generations_fits_a_value_and_still_gets_its_own_key() {
    let cluster = TestCluster::new().await;
    let keys = cluster.with_keyring().await;
    let bucket = cluster.bucket(1).await;
    keys.wrap(&bucket, Managed, &DATA_KEY).await.expect("wrapped");
    let (mut record, revision) = keys.read_record(bucket.id).await.expect("read").expect("there");
    let name = |number: usize| format!("{number:0NAME_MAX_BYTES$}");
    let own = record.keys[0].clone();
    let entry = |number: usize| KeyEntry {
        name: name(number % KEYS_MAX).parse().ok(),
        generation: KeyGeneration::new(1000 + (number / KEYS_MAX) as u32),
        ..own.clone()
    };
    record.keys = (1..NAMED_ENTRIES_MAX).map(entry).collect();
    let mut batch = Batch::default();
    let key = record::record_key(bucket.id).expect("a key");
    control::put(&mut batch, key.clone(), Some(revision), &record).expect("a batch");
    cluster.commit(batch).await;
    for number in [1, 2] {
        let name = name(number).parse().expect("a name");
        keys.create_named(bucket.owner, &name).await.expect("created");
    }

    keys.wrap(&bucket, Named(&name(1)), &DATA_KEY).await.expect("a known name takes no new place");
    let refused = keys.wrap(&bucket, Named(&name(2)), &DATA_KEY).await;
    assert!(matches!(refused, Err(KeyError::TooManyGenerations)));
    keys.wrap(&bucket, Managed, &DATA_KEY).await.expect("wrapped");
    let stored = cluster.kv.get(&key).await.expect("read").expect("there");
    assert!(stored.value.len() + (64 << 10) < limits::KV_VALUE_MAX_BYTES, "{}", stored.value.len());
}
