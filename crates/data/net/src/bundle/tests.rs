//! Bundles against a node in memory that echoes each question.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures::stream::BoxStream;
use runtime::SimClock;

use super::*;

/// Never answers the question "hang".
#[derive(Default)]
struct Echo {
    is_old: bool,
    calls: AtomicUsize,
    /// Each call holds a clone.
    open: Arc<()>,
}

struct EchoCall {
    is_old: bool,
    asked: Vec<Bytes>,
    answers: Option<BoxStream<'static, Message>>,
    _open: Arc<()>,
}

async fn echo(mut call: PartCall) -> PartCall {
    while let Ok(Some(asked)) = call.receive().await {
        if asked == "hang" {
            std::future::pending::<()>().await;
        }
        call.send(Message { pieces: vec![asked] }).await.expect("is short");
    }
    call
}

#[async_trait::async_trait]
impl Link for Echo {
    async fn open(&self) -> Result<Box<dyn Call>, LinkError> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        let (is_old, _open) = (self.is_old, self.open.clone());
        Ok(Box::new(EchoCall { is_old, asked: Vec::new(), answers: None, _open }))
    }
}

#[async_trait::async_trait]
impl Call for EchoCall {
    async fn send(&mut self, message: Message) -> Result<(), LinkError> {
        self.asked.push(message.pieces.concat().into());
        Ok(())
    }

    fn finish(&mut self) {
        let plain = |asked: Vec<Bytes>| {
            futures::stream::iter(asked).map(|one| Message { pieces: vec![one] }).boxed()
        };
        self.answers = Some(match parts(&self.asked[0]) {
            Some(_) if self.is_old => plain(vec!["malformed".into()]),
            Some(parts) => answers(parts.expect("parses"), echo).boxed(),
            None => plain(std::mem::take(&mut self.asked)),
        });
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, LinkError> {
        let next = self.answers.as_mut().expect("is finished").next().await;
        Ok(next.map(|message| message.pieces.concat().into()))
    }
}

fn question(text: &str) -> Vec<Message> {
    text.split(' ').map(|word| Message { pieces: vec![word.to_owned().into()] }).collect()
}

/// Asks so many questions at once, checks their answers, and gives the number of calls.
async fn calls_for(node: &Echo, bundler: &Arc<Bundler>, count: usize) -> usize {
    let asked = (0..count).map(|number| bundler.ask(question(&format!("shard {number}"))));
    for (number, heard) in join_all(asked).await.into_iter().enumerate() {
        assert_eq!(heard, Ok(vec!["shard".into(), number.to_string().into()]));
    }
    node.calls.swap(0, Ordering::Relaxed)
}

#[tokio::test]
async fn questions_that_come_together_share_a_call() {
    let node = Arc::new(Echo::default());
    let bundler = Bundler::new(node.clone(), Arc::new(SimClock::default()));
    assert_eq!(calls_for(&node, &bundler, 1).await, 1, "a lone question waits for no timer");
    assert_eq!(calls_for(&node, &bundler, BUNDLE_QUESTIONS).await, 1);
    assert_eq!(calls_for(&node, &bundler, 2 * BUNDLE_QUESTIONS + 2).await, 3);
}

#[tokio::test]
async fn a_hanging_question_holds_up_no_other_and_its_call_ends_with_its_asker() {
    let (node, clock) = (Arc::new(Echo::default()), Arc::new(SimClock::default()));
    let bundler = Bundler::new(node.clone(), clock.clone());
    let mut hanging = Box::pin(bundler.ask(question("hang")));
    assert!((&mut hanging).now_or_never().is_none());
    assert_eq!(calls_for(&node, &bundler, 3).await, 1);
    clock.advance(BUNDLE_WAIT);
    assert_eq!(calls_for(&node, &bundler, 3).await, 1);
    drop(hanging);
    while Arc::strong_count(&node.open) > 1 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_node_without_bundles_gets_single_calls_for_a_while() {
    let (node, clock) =
        (Arc::new(Echo { is_old: true, ..Echo::default() }), Arc::new(SimClock::default()));
    let bundler = Bundler::new(node.clone(), clock.clone());
    assert_eq!(calls_for(&node, &bundler, 3).await, 1 + 3);
    assert_eq!(calls_for(&node, &bundler, 3).await, 3);
    clock.advance(UNBUNDLED_FOR);
    assert_eq!(calls_for(&node, &bundler, 3).await, 1 + 3);
}

#[test]
fn the_form_is_golden_and_a_cut_one_is_refused() {
    let mut bundle = marked();
    put_part(&mut bundle, 7, question("ab c").into_iter());
    let bytes = Bytes::from(bundle.pieces.concat());
    assert_eq!(bytes, &b"\xFF\xFF\xFF\xFF\0\x07\0\x02\0\0\0\x02ab\0\0\0\x01c"[..]);
    assert_eq!(parts(&bytes), Some(Ok(vec![(7, vec!["ab".into(), "c".into()])])));
    for len in MARK.len() + 1..bytes.len() {
        assert!(matches!(parts(&bytes.slice(..len)), Some(Err(_))), "{len}");
    }
}
