//! Answers that may take long or never come: the caller gets the last one, and the query continues in the background.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use runtime::Clock;
use tokio::sync::Semaphore;

/// Questions under way at once: a disk or a server that hangs must not gather more and more of them.
const AT_ONCE: usize = 8;

/// The answers to one question. Cheap to clone: all clones are one.
pub struct Latest<T>(Arc<Shared<T>>);

struct Shared<T> {
    clock: Arc<dyn Clock>,
    /// The answer to the latest question that has one, and the number of that question.
    known: Mutex<Option<(u64, T)>>,
    asked: AtomicU64,
    room: Arc<Semaphore>,
}

/// What is known after a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Known<T> {
    /// It was answered in time.
    Now(T),
    /// It was not: the answer to an earlier question.
    Before(T),
    /// There never was an answer.
    Never,
}

impl<T> Known<T> {
    /// The answer, however old it is.
    pub fn value(self) -> Option<T> {
        match self {
            Self::Now(value) | Self::Before(value) => Some(value),
            Self::Never => None,
        }
    }

    /// Whether it was answered in time.
    pub fn is_now(&self) -> bool {
        matches!(self, Self::Now(_))
    }
}

impl<T> Clone for Latest<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: Clone + Send + 'static> Latest<T> {
    /// Nothing was asked yet.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let (known, asked) = (Mutex::new(None), AtomicU64::new(0));
        let room = Arc::new(Semaphore::new(AT_ONCE));
        Self(Arc::new(Shared { clock, known, asked, room }))
    }

    /// What `question` is answered within `limit`, else what is known.
    pub async fn ask(
        &self,
        limit: Duration,
        question: impl Future<Output = T> + Send + 'static,
    ) -> Known<T> {
        self.try_ask(limit, async { Some(question.await) }).await
    }

    /// As [`Self::ask`], for a question that yields `None` when it fails: a failure keeps the last answer.
    pub async fn try_ask(
        &self,
        limit: Duration,
        question: impl Future<Output = Option<T>> + Send + 'static,
    ) -> Known<T> {
        let shared = &self.0;
        let asked = async {
            let place = shared.room.clone().acquire_owned().await.ok()?;
            let number = shared.asked.fetch_add(1, Ordering::Relaxed);
            let shared = shared.clone();
            let answer = tokio::spawn(async move {
                let _place = place;
                let answer = question.await?;
                shared.keep(number, answer.clone());
                Some(answer)
            });
            answer.await.ok()?
        };
        let answer = tokio::select! {
            answer = asked => answer,
            () = shared.clock.sleep(limit) => None,
        };
        match answer {
            Some(answer) => Known::Now(answer),
            None => match &*shared.known.lock().unwrap_or_else(PoisonError::into_inner) {
                Some((_, answer)) => Known::Before(answer.clone()),
                None => Known::Never,
            },
        }
    }
}

impl<T> Shared<T> {
    fn keep(&self, number: u64, answer: T) {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.as_ref().is_none_or(|(latest, _)| *latest < number) {
            *known = Some((number, answer));
        }
    }
}

#[cfg(test)]
mod tests {
    use runtime::Runtime;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn who_asks_does_not_wait_for_an_answer_that_does_not_come() {
        let latest = Latest::new(Runtime::real().clock);
        let (soon, long) = (Duration::from_millis(1), Duration::from_secs(3600));
        assert_eq!(latest.ask(soon, std::future::pending::<u32>()).await, Known::Never);
        assert_eq!(latest.ask(long, async { 1 }).await, Known::Now(1));
        assert_eq!(latest.try_ask(long, async { None }).await, Known::Before(1));
        let (answer, answered) = oneshot::channel();
        let late = async { answered.await.unwrap_or(0) };
        assert_eq!(latest.ask(soon, late).await, Known::Before(1));
        answer.send(2).expect("the question is still open");
        // Its answer is kept all the same.
        while latest.ask(soon, std::future::pending()).await != Known::Before(2) {}
    }

    #[tokio::test]
    async fn questions_without_answers_do_not_pile_up() {
        let latest = Latest::new(Runtime::real().clock);
        for _ in 0..2 * AT_ONCE {
            let asked = latest.ask(Duration::from_millis(1), std::future::pending::<u32>());
            assert_eq!(asked.await, Known::Never);
        }
        assert!(latest.0.asked.load(Ordering::Relaxed) <= AT_ONCE as u64);
    }
}
