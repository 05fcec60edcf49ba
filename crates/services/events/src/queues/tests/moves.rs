//! The tasks that send dead letters back.

use runtime::Progress;
use tenancy::{CredentialKind, Principal, RequestContext, Requester};
use types::AccessKeyId;

use super::*;

impl Bed {
    /// The queue `dead`, which has taken these messages from the queues that they name, in this order.
    async fn dead_letters(&self, letters: &[(&str, &str)]) -> EventQueue {
        let feeds = &self.one.feeds;
        tenancy::account::ensure(&*feeds.kv, (feeds.writer)(), tenant(), UnixMillis(0))
            .await
            .unwrap();
        let dead = self.create("dead", |_| {}).await;
        let redrive = RedrivePolicy { target: name("dead"), receipts_max: 1 };
        for (source, body) in letters {
            let queue = self.create(source, |it| it.redrive = Some(redrive.clone())).await;
            self.one.send(&queue, &[message(*body)]).await.unwrap();
            let queue = self.current(&queue).await;
            assert_eq!(self.receive(&queue).await.len(), 1);
            self.pass(30);
            assert!(self.receive(&queue).await.is_empty());
        }
        self.current(&dead).await
    }

    async fn start(
        &self,
        dead: &EventQueue,
        destination: Option<&str>,
        per_second: Option<u32>,
    ) -> Result<String, EventError> {
        let access_key = AccessKeyId::new("ROOT").unwrap();
        let root =
            Principal { account: tenant(), access_key, credential: CredentialKind::Configured };
        let context = RequestContext::at(UnixMillis(0));
        let author = self.one.gate.author(Requester::new(&root, &context)).await.unwrap();
        let new = NewMove { destination: destination.map(name), per_second, author };
        self.one.start_move(dead, new).await
    }

    fn mover(&self) -> QueueMover {
        QueueMover::new(self.other.clone(), self.other.gate.clone())
    }

    /// Runs the newest task to its end. Each step has a new worker, as after a crash.
    async fn finish(&self, dead: &EventQueue) -> MoveTask {
        while self.mover().step().await.unwrap() == Progress::More {}
        self.one.moves(dead).await.unwrap().remove(0)
    }

    async fn contents(&self, queue: &str) -> Vec<String> {
        let queue = self.one.queue(tenant(), queue).await.unwrap();
        let page = self.one.peek(&queue, None, 10).await.unwrap();
        page.messages.into_iter().map(|it| it.content.body).collect()
    }
}

#[tokio::test]
async fn dead_letters_return_to_their_sources_as_new_messages() {
    let bed = Bed::new(5).await;
    let long = "x".repeat(900_000);
    let dead = bed.dead_letters(&[("a", "held"), ("a", "1"), ("b", &long), ("a", &long)]).await;
    let before = bed.one.peek(&dead, None, 10).await.unwrap().messages;
    bed.one.receive(&dead, ReceiveOptions { max: 1, ..TEN }, None).await.unwrap();
    bed.start(&dead, None, None).await.unwrap();
    bed.one.send(&dead, &[message("later")]).await.unwrap();

    let task = bed.finish(&dead).await;
    assert_eq!((task.state, task.moved, task.total), (MoveState::Completed, 3, 3));
    assert_eq!(bed.contents("dead").await, ["held", "later"]);
    assert!(bed.contents("b").await == [long.as_str()]);
    let returned = bed.receive(&bed.one.queue(tenant(), "a").await.unwrap()).await;
    assert!(bodies(&returned) == ["1", &long]);
    assert_eq!((returned[0].receipt.count, &returned[0].source_queue), (1, &None));
    assert!(returned[0].id != before[1].id && returned[0].sent_at > before[1].sent_at);
    assert_eq!(bed.faults().await, []);
}

#[tokio::test]
async fn two_workers_move_each_message_once_in_the_largest_batches() {
    let bed = Bed::new(5).await;
    let dead = bed.dead_letters(&[("jobs", "first")]).await;
    let ten = vec![message("x".repeat(100_000)); 10];
    for _ in 0..4 {
        bed.one.send(&dead, &ten).await.unwrap();
    }
    bed.start(&dead, Some("jobs"), None).await.unwrap();
    tokio::join!(bed.finish(&dead), bed.finish(&dead));
    let task = bed.finish(&dead).await;
    assert_eq!((task.state, task.moved), (MoveState::Completed, 41));
    let held = queue_holdings(&*bed.one.feeds.kv, None).await.unwrap();
    assert_eq!(Vec::from_iter(held.iter().map(|it| it.messages)), [0, 41]);
    assert_eq!(bed.faults().await, []);
}

#[tokio::test]
async fn a_task_keeps_its_rate_and_stops_at_its_cancellation() {
    let bed = Bed::new(5).await;
    let dead = bed.dead_letters(&[("jobs", "job"); 7]).await;
    let id = bed.start(&dead, None, Some(2)).await.unwrap();
    assert!(bed.start(&dead, None, None).await.is_err(), "one task runs at a time");
    let mut mover = bed.mover();
    for moved in [2, 4] {
        for _ in 0..2 {
            assert_eq!(mover.step().await.unwrap(), Progress::Idle(Duration::from_secs(1)));
        }
        assert_eq!(bed.contents("jobs").await.len(), moved);
        bed.pass(1);
    }
    assert_eq!(bed.one.cancel_move(&dead, "another").await.unwrap(), None);
    assert_eq!(bed.one.cancel_move(&dead, &id).await.unwrap().unwrap().moved, 4);
    assert_eq!(bed.finish(&dead).await.state, MoveState::Cancelled);
    assert_eq!(bed.contents("dead").await.len(), 3);
    assert!(bed.one.cancel_move(&dead, &id).await.is_err());
}

#[tokio::test]
async fn a_message_that_cannot_return_stays_and_fails_the_task_but_blocks_no_other() {
    let bed = Bed::new(5).await;
    let dead = bed.dead_letters(&[("closed", "1"), ("open", "2"), ("gone", "3")]).await;
    bed.one.send(&dead, &[message("direct")]).await.unwrap();
    let deny = r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"sqs:SendMessage"}}"#;
    let deny = bed.one.validate_queue_policy(deny).await.unwrap();
    let set_policy = async |policy: Option<_>| {
        let queue = bed.one.queue(tenant(), "closed").await.unwrap();
        let edit = |settings: &mut QueueSettings| {
            settings.policy.clone_from(&policy);
            Ok(())
        };
        bed.one.change_queue(&queue, &edit).await.unwrap();
    };
    let outcome = async |destination| {
        bed.start(&dead, destination, None).await.unwrap();
        let task = bed.finish(&dead).await;
        assert_eq!(task.state, MoveState::Failed);
        (task.moved, task.failure.unwrap())
    };
    set_policy(Some(deny)).await;
    bed.one.delete_queue(&bed.one.queue(tenant(), "gone").await.unwrap()).await.unwrap();
    assert_eq!(outcome(None).await, (1, MoveFailure::Denied));
    assert_eq!(bed.contents("open").await, ["2"]);
    set_policy(None).await;
    assert_eq!(outcome(None).await, (1, MoveFailure::NoQueue));
    bed.create("gone", |_| {}).await;
    assert_eq!(outcome(None).await, (1, MoveFailure::NoOrigin));
    bed.other.set_queue_limit(ByteSize(5));
    assert_eq!(outcome(Some("open")).await, (0, MoveFailure::QueueFull));
    assert_eq!(bed.contents("dead").await, ["direct"]);
    assert_eq!(bed.faults().await, []);
}

#[tokio::test]
async fn a_task_fills_the_room_that_its_destination_has() {
    let bed = Bed::new(5).await;
    let body = "x".repeat(1000);
    let dead = bed.dead_letters(&[("jobs", body.as_str()); 4]).await;
    bed.other.set_queue_limit(ByteSize(3500));
    bed.start(&dead, None, None).await.unwrap();
    let task = bed.finish(&dead).await;
    assert_eq!((task.moved, task.failure), (3, Some(MoveFailure::QueueFull)));
    assert_eq!(bed.contents("dead").await.len(), 1);
    assert_eq!(bed.faults().await, []);
}

#[tokio::test]
async fn after_a_restore_no_task_moves_until_the_operator_has_reconciled() {
    let bed = Bed::new(5).await;
    let dead = bed.dead_letters(&[("jobs", "job")]).await;
    let set_orphans = async |orphans: &str| {
        let switch = format!(r#"{{"v":1,"orphans":"{orphans}","reason":""}}"#);
        bed.write(Write::Put(control::COLLECTION.key(&[]).unwrap(), switch.into())).await;
    };
    let revived = bed.start(&dead, None, None).await.unwrap();
    set_orphans("off").await;
    assert_eq!(bed.finish(&dead).await.moved, 0);
    bed.one.cancel_move(&dead, &revived).await.unwrap();
    assert!(bed.start(&dead, None, None).await.is_err());
    set_orphans("on").await;
    bed.start(&dead, None, None).await.unwrap();
    assert_eq!(bed.finish(&dead).await.moved, 1);
}

#[tokio::test]
async fn tasks_wait_for_format_5_and_end_with_their_queue() {
    let bed = Bed::new(4).await;
    let dead = bed.dead_letters(&[("jobs", "job")]).await;
    let refusal = bed.start(&dead, None, None).await;
    assert!(matches!(refusal, Err(EventError::NeedsFormat5(_))), "{refusal:?}");
    bed.set_format(5).await;
    for _ in 0..=MOVES_KEPT {
        let id = bed.start(&dead, None, None).await.unwrap();
        bed.one.cancel_move(&dead, &id).await.unwrap();
    }
    bed.sweep().await;
    assert_eq!(bed.one.moves(&dead).await.unwrap().len(), MOVES_KEPT);

    bed.start(&dead, Some("jobs"), None).await.unwrap();
    bed.one.delete_queue(&dead).await.unwrap();
    let successor = bed.create("dead", |_| {}).await;
    bed.one.send(&successor, &[message("stays")]).await.unwrap();
    assert_eq!(bed.finish(&dead).await.failure, Some(MoveFailure::NoQueue));
    assert_eq!(bed.contents("dead").await, ["stays"]);
    assert_eq!(bed.one.moves(&successor).await.unwrap(), []);
    bed.sweep().await;
    let records = KeyRange::prefix(&control::QUEUE_MOVES.prefix(&[]).unwrap());
    assert_eq!(bed.records(records).await, []);
}
