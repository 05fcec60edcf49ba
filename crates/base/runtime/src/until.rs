//! Waiting for a value that somebody else changes.

use tokio::sync::watch;
use tokio::sync::watch::error::RecvError;

/// Waits until the value is as `is` wants it.
///
/// [`wait_for`](watch::Receiver::wait_for) does that too, but what it returns holds the value's lock for reading. In a
/// `select!` that is while the other branches are dropped, and one of them that changes the value as it goes would wait
/// for itself, for ever.
///
/// # Errors
/// When nobody is left who could change it, and it is not so.
#[allow(clippy::disallowed_methods, reason = "the lock is given back here")]
pub async fn until<T>(
    value: &mut watch::Receiver<T>,
    is: impl FnMut(&T) -> bool,
) -> Result<(), RecvError> {
    value.wait_for(is).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Tells(watch::Sender<u32>);

    impl Drop for Tells {
        fn drop(&mut self) {
            self.0.send_replace(2);
        }
    }

    #[tokio::test]
    async fn another_branch_may_change_the_value_as_it_goes() {
        let (sender, mut value) = watch::channel(1);
        let tells = Tells(sender);
        let other = async {
            let _tells = tells;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = other => unreachable!("it waits for ever"),
            seen = until(&mut value, |value| *value == 1) => assert!(seen.is_ok()),
        }
        assert_eq!(*value.borrow(), 2);
        assert!(until(&mut value, |value| *value == 3).await.is_err(), "nobody can change it");
    }
}
