//! Malformed requests. The promises of the client are tested in `kv-testing`.

use super::*;
use crate::line::Wire;
use crate::memory::Memory;

/// A store answers or hangs up, whatever it receives.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_questions_are_refused() {
    let store = Memory::new();
    let asked = async |messages: &[&[u8]]| {
        let (mut near, far) = Wire::pair();
        let store = store.clone();
        let answering = tokio::spawn(async move { answer(&*store, Box::new(far)).await });
        for message in messages {
            let _ = near.send(Bytes::copy_from_slice(message)).await;
        }
        let heard = hear_answer(&mut near).await;
        drop(near);
        answering.await.expect("does not panic");
        heard
    };
    let refused = |heard| matches!(heard, Ok(Err(KvError::Unavailable(_))));
    assert!(matches!(asked(&[b"\0\0\0\x02\x01\x05"]).await, Ok(Ok(Answer::Revision(_)))));
    assert!(refused(asked(&[b"\0\0\0\x02\x02\x05"]).await), "another version");
    assert!(refused(asked(&[b"\0\0\0\x02\x01\xff"]).await), "an unknown question");
    assert!(refused(asked(&[b"\0\0\0\x06\x01\x01\xff\xff\xff\xff"]).await), "too many keys");
    assert!(asked(&[b"\xff\xff\xff\xff\x01"]).await.is_err(), "too long a question");
    assert!(asked(&[b"\0\0"]).await.is_err(), "no length");
}
