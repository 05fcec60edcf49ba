//! A look into a queue, late receipts, and what waits for format 5.

use super::*;

const NO_RESOURCE: &str = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"sqs:*"}}"#;

async fn pages(bed: &Bed, queue: &EventQueue, max: usize) -> Vec<PeekedPage> {
    let mut pages = vec![bed.one.peek(queue, None, max).await.unwrap()];
    while let Some(token) = pages.last().and_then(|page| page.next.clone()) {
        pages.push(bed.other.peek(queue, Some(&token), max).await.unwrap());
    }
    pages
}

#[tokio::test]
async fn a_look_shows_each_state_and_writes_nothing() {
    let bed = Bed::new(4).await;
    bed.create("dead", |_| {}).await;
    let redrive = RedrivePolicy { target: name("dead"), receipts_max: 1 };
    let queue = bed.create("jobs", |settings| settings.redrive = Some(redrive.clone())).await;
    bed.one.send(&queue, &[message("exhausted")]).await.unwrap();
    let queue = bed.current(&queue).await;
    let briefly = ReceiveOptions { max: 1, visibility_s: 10 };
    bed.one.receive(&queue, briefly, None).await.unwrap();
    let late = NewMessage { delay_s: Some(60), ..message("late") };
    bed.one.send(&queue, &[message("taken"), late, message("new")]).await.unwrap();
    bed.one.receive(&queue, ReceiveOptions { max: 1, ..TEN }, None).await.unwrap();
    let start = bed.one.feeds.runtime.clock.now().0;
    bed.pass(10);

    let before = bed.one.feeds.kv.snapshot().await.unwrap().revision();
    let pages = pages(&bed, &queue, 3).await;
    assert_eq!(bed.one.feeds.kv.snapshot().await.unwrap().revision(), before);
    assert_eq!(Vec::from_iter(pages.iter().map(|page| page.messages.len())), [3, 1]);
    let messages = pages.iter().flat_map(|page| &page.messages);
    let shown = Vec::from_iter(messages.map(|it| (&*it.content.body, it.state, it.receipts)));
    let expected = [
        ("exhausted", MessageState::Available, 1),
        ("taken", MessageState::InFlight(UnixMillis(start + 30_000)), 1),
        ("late", MessageState::Delayed(UnixMillis(start + 60_000)), 0),
        ("new", MessageState::Available, 0),
    ];
    assert_eq!(shown, expected);
    assert!(bed.one.peek(&queue, Some("é"), 1).await.is_err());
}

#[tokio::test]
async fn a_page_has_at_most_one_mib_and_counts_what_is_damaged() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |_| {}).await;
    for letter in ["a", "b", "c"] {
        bed.one.send(&queue, &[message(letter.repeat(400 << 10))]).await.unwrap();
    }
    let queue = bed.current(&queue).await;
    let part = bed.records(queue.all_parts()).await.remove(0);
    bed.write(Write::Delete(part.key)).await;
    let pages = pages(&bed, &queue, 10).await;
    let counts = Vec::from_iter(pages.iter().map(|page| (page.messages.len(), page.unreadable)));
    assert_eq!(counts, [(1, 1), (1, 0)]);

    bed.one.purge_queue(&queue).await.unwrap();
    assert!(bed.one.peek(&queue, None, 10).await.unwrap().messages.is_empty());
}

#[tokio::test]
async fn a_late_or_older_receipt_changes_the_visibility_until_the_message_is_gone() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |_| {}).await;
    bed.one.send(&queue, &[message("job")]).await.unwrap();
    let first = bed.receive(&queue).await[0].receipt;
    bed.pass(31);
    bed.other.change_visibility(&queue, first, 60).await.unwrap();
    bed.pass(59);
    assert!(bed.receive(&queue).await.is_empty());
    bed.pass(1);
    assert_eq!(bed.receive(&queue).await[0].receipt.count, 2);
    bed.other.change_visibility(&queue, first, 0).await.unwrap();
    assert_eq!(bed.receive(&queue).await[0].receipt.count, 3);
    assert_eq!(bed.faults().await, []);

    bed.one.delete_message(&queue, first).await.unwrap();
    let refusal = bed.one.change_visibility(&queue, first, 0).await;
    assert!(matches!(refusal, Err(EventError::StaleReceipt)), "{refusal:?}");
}

#[tokio::test]
async fn what_release_0_4_would_drop_or_misread_waits_for_format_5() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |_| {}).await;
    let mut grouped = message("job");
    grouped.content.group_id = Some("tenant-1".to_owned());
    let to_itself = |settings: &mut QueueSettings| {
        settings.redrive = Some(RedrivePolicy { target: name("jobs"), receipts_max: 1 });
        Ok(())
    };
    let attempts = async || {
        [
            bed.one.send(&queue, std::slice::from_ref(&grouped)).await.map(drop),
            bed.one.change_queue(&queue, &to_itself).await,
            bed.one.validate_queue_policy(NO_RESOURCE).await.map(drop),
        ]
    };
    for refusal in attempts().await {
        assert!(matches!(refusal, Err(EventError::NeedsFormat5(_))), "{refusal:?}");
    }
    assert_eq!(bed.current(&queue).await, queue);

    bed.set_format(5).await;
    attempts().await.into_iter().for_each(Result::unwrap);
    let queue = bed.current(&queue).await;
    // A queue that is its own dead-letter queue keeps delivering the message.
    for count in 1..=3 {
        let received = bed.receive(&queue).await.remove(0);
        assert_eq!(received.content.group_id.as_deref(), Some("tenant-1"));
        assert_eq!((received.receipt.count, received.source_queue), (count, None));
        bed.pass(30);
    }
    assert_eq!(bed.faults().await, []);
}
