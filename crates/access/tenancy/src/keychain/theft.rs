//! What `/keyring` records about thefts. It needs format 5.
//!
//! A routine rotation only wraps the keys of buckets and queues again, so a thief who has unwrapped them keeps reading. When the keys
//! of a rotation after a theft come into use, two more things change:
//!
//! * The [`KeyGeneration`] rises. Buckets and queues label their keys with it, and make new ones for new data.
//! * Every earlier key of the keyring is *exposed*. It still opens records until they are resealed, but proves nothing any more.
//!
//! A restore undoes both. The keyring's file shows that ([`keys::Keyring::knows_as_stolen`]), and its machine repeats the rotation.

use keys::KeyId;
use serde::{Deserialize, Serialize};
use types::UnixMillis;

/// The reason for a rotation of the keyring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RotationKind {
    /// The keys of buckets and queues stay, and sessions outlive it.
    #[default]
    Routine,
    /// It treats all earlier keys as stolen.
    AfterTheft,
}

impl RotationKind {
    pub(super) fn is_routine(&self) -> bool {
        *self == Self::Routine
    }
}

/// The number of rotations after a theft. A thief may know each key of a bucket or queue that was made in a lower generation.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct KeyGeneration(u32);

impl KeyGeneration {
    /// The generation with this number.
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// Its number.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Whether no rotation after a theft precedes it. Records omit this generation, so that release 0.4 reads them.
    pub fn is_first(&self) -> bool {
        self.0 == 0
    }
}

/// The last rotation after a theft.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LastTheft {
    pub(super) generation: KeyGeneration,
    /// When its keys came into use.
    pub(super) since_ms: UnixMillis,
    /// The keys that have come into use since, oldest first: each rotation appends its cluster key and its control key. A list of the
    /// exposed ones would be incomplete, because the keyring's file also keeps the keys of abandoned rotations, which no record names.
    pub(super) unexposed: Vec<KeyId>,
}

impl LastTheft {
    /// The state that follows `last` when a rotation of this `kind` puts `keys` into use.
    pub(super) fn after(
        last: Option<Self>,
        kind: RotationKind,
        keys: [KeyId; 2],
        now: UnixMillis,
    ) -> Option<Self> {
        match kind {
            RotationKind::Routine => last.map(|mut last| {
                last.unexposed.extend(keys);
                last
            }),
            RotationKind::AfterTheft => {
                let former = last.map_or(0, |last| last.generation.0);
                let generation = KeyGeneration(former + 1);
                Some(Self { generation, since_ms: now, unexposed: keys.into() })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use keys::{Keyring, Purpose};
    use kv::{Batch, commit_known, control};
    use types::UnixMillis;

    use super::super::tests::keychains;
    use super::super::{Keychain, RotationError, Stage};
    use super::RotationKind::{AfterTheft, Routine};
    use super::*;

    const SOON: UnixMillis = UnixMillis(1);

    async fn cluster(format: u32) -> [Keychain; 2] {
        let [one, other] = keychains().await;
        let keyring = Keyring::random(&*one.inner.runtime.entropy);
        for keychain in [&one, &other] {
            assert!(keychain.adopt(keyring.clone()).await.expect("answers"));
        }
        let mut batch = Batch::default();
        let version = control::VERSION.key(&[]).expect("a key");
        batch.put(version, format!(r#"{{"v":1,"uses":{format}}}"#));
        commit_known(&*one.inner.kv, (one.inner.writer)(), batch).await.expect("answers");
        [one, other]
    }

    fn keyring(keychain: &Keychain) -> Arc<Keyring> {
        keychain.keyring().expect("a keyring")
    }

    /// Returns the key that would seal sessions.
    async fn announce(keychain: &Keychain, kind: RotationKind) -> Result<KeyId, RotationError> {
        let renewed = keyring(keychain).renewed(&*keychain.inner.runtime.entropy);
        let control = renewed.newest(Purpose::Control).id();
        keychain.announce(renewed, kind).await.map(|()| control)
    }

    async fn use_next(keychain: &Keychain) {
        let Ok(Stage::Spreading(next)) = keychain.stage().await else { panic!("another stage") };
        keychain.use_next(&next).await.expect("answers");
    }

    async fn release(keychain: &Keychain) {
        let sealer = keychain.sealer().await.expect("answers").expect("a sealer");
        keychain.release_former(&sealer).await.expect("answers");
    }

    #[tokio::test]
    async fn format_4_refuses_and_records_nothing_of_thefts() {
        let [one, _] = cluster(4).await;
        let refusal = announce(&one, AfterTheft).await.expect_err("refused").to_string();
        assert!(refusal.contains("upgrade finalize"), "{refusal}");
        assert_eq!(one.stage().await.expect("answers"), Stage::Settled);
        announce(&one, Routine).await.expect("announced");
        let key = control::KEYRING.key(&[]).expect("a key");
        let has_new_fields = async || {
            let record = one.inner.kv.get(&key).await.expect("answers").expect("the record");
            let text = String::from_utf8_lossy(&record.value);
            text.contains("last_theft") || text.contains("next_kind")
        };
        assert!(!has_new_fields().await);
        use_next(&one).await;
        assert!(!has_new_fields().await);
    }

    #[tokio::test]
    async fn no_key_of_a_stolen_keyring_proves_a_session_afterwards() {
        let [one, other] = cluster(5).await;
        let abandoned = announce(&one, Routine).await.expect("announced");
        announce(&one, Routine).await.expect("announced");
        use_next(&one).await;
        let stolen = keyring(&one);
        let place = control::AUTHORITY.key(&[]).expect("a key");
        let old = one.sealer().await.expect("answers").expect("a sealer");
        let sealed = old.seal(&place, b"secret");
        assert!(!old.is_exposed(&sealed) && one.keys_since_theft().is_none());
        assert!(stolen.ids().all(|id| one.honours_session(id, SOON)));

        // The routine rotation is still resealing.
        assert!(matches!(announce(&one, Routine).await, Err(RotationError::UnderWay)));
        let fresh = announce(&one, AfterTheft).await.expect("announced");
        assert!(other.adopt(Keyring::clone(&keyring(&one))).await.expect("answers"));
        use_next(&one).await;
        assert_eq!(one.key_generation(), KeyGeneration(1));
        assert!(other.honours_session(fresh, SOON), "it has not read the change yet");
        other.is_current().await.expect("answers");
        for keychain in [&one, &other] {
            assert_eq!(keychain.key_generation(), KeyGeneration(1));
            assert!(stolen.ids().all(|id| !keychain.honours_session(id, SOON)));
            assert!(keychain.honours_session(fresh, SOON));
            let signing = keychain.keys_since_theft().expect("a theft");
            assert_eq!(Vec::from_iter(signing.iter().map(keys::Part::id)), [fresh]);
        }
        let new = one.sealer().await.expect("answers").expect("a sealer");
        assert!(new.is_exposed(&sealed) && !new.is_exposed(&new.seal(&place, b"secret")));
        let needed = one.needed_keys().await.expect("answers");
        assert_eq!(needed.len(), 6, "both earlier pairs may still seal records");
        assert!(!needed.contains(&abandoned));

        release(&one).await;
        let later = announce(&one, Routine).await.expect("announced");
        use_next(&one).await;
        assert_eq!(one.key_generation(), KeyGeneration(1));
        assert!(one.honours_session(fresh, SOON) && one.honours_session(later, SOON));
        assert!(stolen.ids().all(|id| !one.honours_session(id, SOON)));
    }

    #[tokio::test]
    async fn stolen_keys_prove_nothing_even_while_they_are_in_use() {
        let [one, _] = cluster(5).await;
        let stolen = keyring(&one);
        let renewed = stolen.renewed_after_theft(&*one.inner.runtime.entropy);
        let fresh = renewed.newest(Purpose::Control).id();
        let signing =
            || Vec::from_iter(one.keys_since_theft().iter().flatten().map(keys::Part::id));
        // As after a restore.
        assert!(one.adopt(renewed.clone()).await.expect("answers"));
        assert!(stolen.ids().all(|id| !one.honours_session(id, SOON)));
        assert!(one.keys_since_theft().is_some_and(|keys| keys.is_empty()));

        one.announce(renewed, Routine).await.expect("announced");
        let sealer = one.sealer().await.expect("answers").expect("a sealer");
        assert_eq!(sealer.session_key().id(), fresh);
        assert!(one.honours_session(fresh, SOON));
        assert_eq!(signing(), [fresh]);
        use_next(&one).await;
        assert_eq!(one.key_generation(), KeyGeneration(1));
    }

    #[tokio::test]
    async fn a_routine_rotation_that_replaces_an_announced_one_keeps_its_reason() {
        let [one, _] = cluster(5).await;
        for generation in [1, 2] {
            announce(&one, AfterTheft).await.expect("announced");
            announce(&one, Routine).await.expect("announced");
            use_next(&one).await;
            assert_eq!(one.key_generation(), KeyGeneration(generation));
        }
    }
}
