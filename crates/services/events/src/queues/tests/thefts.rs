//! New keys of queues after a theft. The thief keeps the keys that a replica and the keyring gave him.

use tenancy::{RotationKind, Stage};

use super::super::keys::FoundMessage;
use super::super::sealing::QueueKeys;
use super::*;

impl Bed {
    /// Puts new keys of the keyring into use on both machines.
    async fn rotate(&mut self, kind: RotationKind) {
        let keychain = &self.one.keychain;
        self.keyring = self.keyring.renewed(&*self.one.feeds.runtime.entropy);
        keychain.announce(self.keyring.clone(), kind).await.unwrap();
        let Ok(Stage::Spreading(next)) = keychain.stage().await else { panic!("another stage") };
        keychain.use_next(&next).await.unwrap();
        assert!(self.other.keychain.adopt(self.keyring.clone()).await.unwrap());
    }

    async fn steal_keys(&self, queue: &EventQueue) -> QueueKeys {
        let sealed = types::hex::decode(&self.current(queue).await.sealed_secret.unwrap()).unwrap();
        let secret = self.keyring.open(queue.record_key().unwrap().as_bytes(), &sealed).unwrap();
        QueueKeys::from_bytes(&secret).unwrap()
    }

    /// The bodies in the records of `queue` that `stolen` opens.
    async fn read_with(&self, stolen: &QueueKeys, queue: &EventQueue) -> Vec<String> {
        let open = |entry: Entry| {
            let found = FoundMessage::new(&entry.key, entry.revision, &entry.value).unwrap();
            stolen.open(&found.message, &[]).map(|content| content.body)
        };
        self.records(queue.all_messages()).await.into_iter().filter_map(open).collect()
    }
}

#[tokio::test]
async fn a_stolen_key_opens_new_messages_until_a_rotation_after_the_theft() {
    let mut bed = Bed::new(5).await;
    let queue = bed.create("jobs", |_| {}).await;
    bed.one.send(&queue, &[message("old")]).await.unwrap();
    let stale = bed.current(&queue).await;
    let stolen = bed.steal_keys(&queue).await;
    bed.rotate(RotationKind::Routine).await;
    bed.one.send(&stale, &[message("routine")]).await.unwrap();

    bed.rotate(RotationKind::AfterTheft).await;
    let first = [message("first")];
    let second = [message("second")];
    let sent = tokio::join!(bed.one.send(&stale, &first), bed.other.send(&stale, &second));
    assert!(sent.0.is_ok() && sent.1.is_ok(), "{sent:?}");
    bed.one.enqueue_event(&stale, "photos", "a".into(), event("event")).await.unwrap();
    assert_eq!(bed.read_with(&stolen, &queue).await, ["old", "routine"]);

    let current = bed.current(&queue).await;
    let reads_of_a_send = async |queue: &EventQueue| {
        let before = bed.reads.load(Ordering::Relaxed);
        bed.one.send(queue, &[message("later")]).await.unwrap();
        bed.reads.load(Ordering::Relaxed) - before
    };
    assert!(reads_of_a_send(&current).await < reads_of_a_send(&stale).await);
    assert_eq!(bed.current(&queue).await, current, "one new key serves all later messages");

    // The reader's record is from before the new key.
    let received = bed.receive(&stale).await;
    let mut received = bodies(&received);
    received.sort_unstable();
    assert_eq!(received, ["event", "first", "later", "later", "old", "routine", "second"]);
    assert_eq!(bed.faults().await, []);
}

#[tokio::test]
async fn a_dead_letter_arrives_under_a_new_key() {
    let mut bed = Bed::new(5).await;
    let dead = bed.create("dead", |_| {}).await;
    let redrive = RedrivePolicy { target: name("dead"), receipts_max: 1 };
    let queue = bed.create("jobs", |settings| settings.redrive = Some(redrive.clone())).await;
    bed.one.send(&dead, &[message("old")]).await.unwrap();
    bed.one.send(&queue, &[message("failed")]).await.unwrap();
    let stolen = bed.steal_keys(&dead).await;
    let queue = bed.current(&queue).await;
    bed.receive(&queue).await;

    bed.rotate(RotationKind::AfterTheft).await;
    bed.pass(31);
    assert!(bed.receive(&queue).await.is_empty());
    assert_eq!(bed.read_with(&stolen, &dead).await, ["old"]);
    assert_eq!(bodies(&bed.receive(&dead).await), ["old", "failed"]);
}
