//! Replaces a temporary key before it expires.

use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use aws_credential_types::provider::{ProvideCredentials as _, SharedCredentialsProvider};
use runtime::Clock;
use s3_client::{ClientKey, Credentials, KeyRenewal};
use tokio::sync::Mutex;

/// The least time between two requests for a key.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// A program of `credential_process` may hang.
const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) struct RenewedKey {
    provider: SharedCredentialsProvider,
    clock: Arc<dyn Clock>,
    held: Mutex<HeldKey>,
}

struct HeldKey {
    credentials: Credentials,
    /// On the monotonic clock; `None` if the key does not expire.
    renews_at: Option<Duration>,
}

/// The library's errors name their reason only in their causes.
pub(crate) fn with_causes(error: &dyn Error) -> String {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    Vec::from_iter(causes.map(ToString::to_string)).join(": ")
}

async fn request(
    provider: &SharedCredentialsProvider,
    clock: &dyn Clock,
) -> Result<HeldKey, String> {
    let given = runtime::timeout(clock, PATIENCE, provider.provide_credentials()).await;
    let given = given.ok_or("it has not answered in time")?.map_err(|it| with_causes(&it))?;
    let now = UNIX_EPOCH + Duration::from_millis(clock.now().0);
    let life = given.expiry().map(|expiry| expiry.duration_since(now).unwrap_or_default());
    Ok(HeldKey {
        credentials: Credentials {
            access_key_id: given.access_key_id().to_owned(),
            secret_access_key: given.secret_access_key().to_owned(),
            session_token: given.session_token().map(str::to_owned),
        },
        // The second half of its life is left for an outage of its source.
        renews_at: life.map(|life| clock.monotonic() + (life / 2).max(PAUSE_MIN)),
    })
}

impl RenewedKey {
    /// Gets the first key. The error is the cause, for operators.
    pub(crate) async fn obtain(
        provider: SharedCredentialsProvider,
        clock: Arc<dyn Clock>,
    ) -> Result<ClientKey, String> {
        let held = request(&provider, &*clock).await?;
        let credentials = held.credentials.clone();
        let renewal = Arc::new(Self { provider, clock, held: Mutex::new(held) });
        Ok(ClientKey { credentials, renewal: Some(renewal) })
    }
}

impl fmt::Debug for RenewedKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("RenewedKey")
    }
}

#[async_trait::async_trait]
impl KeyRenewal for RenewedKey {
    async fn current(&self) -> Credentials {
        let mut held = self.held.lock().await;
        if held.renews_at.is_some_and(|at| at <= self.clock.monotonic()) {
            match request(&self.provider, &*self.clock).await {
                Ok(renewed) => *held = renewed,
                Err(cause) => {
                    tracing::warn!(cause, "a temporary key was not renewed; it is tried again");
                    held.renews_at = Some(self.clock.monotonic() + PAUSE_MIN);
                }
            }
        }
        held.credentials.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use aws_credential_types::credential_fn::provide_credentials_fn;
    use aws_credential_types::provider::error::CredentialsError;
    use types::UnixMillis;

    use super::*;

    #[derive(Default)]
    struct SetClock(AtomicU64);

    #[async_trait::async_trait]
    impl Clock for SetClock {
        fn now(&self) -> UnixMillis {
            UnixMillis(self.0.load(Ordering::SeqCst) * 1000)
        }

        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.now().0)
        }

        async fn sleep(&self, _: Duration) {
            std::future::pending().await
        }
    }

    #[tokio::test]
    async fn a_key_is_renewed_at_half_its_life_and_outlasts_a_failure_of_its_source() {
        let clock = Arc::new(SetClock::default());
        let source = clock.clone();
        let provider = provide_credentials_fn(move || {
            let now = source.monotonic();
            let expiry = Some(UNIX_EPOCH + now + Duration::from_secs(3600));
            let id = now.as_secs().to_string();
            let key = aws_credential_types::Credentials::new(id, "s", None, expiry, "test");
            let is_down = now.as_secs() == 3600;
            std::future::ready(if is_down {
                Err(CredentialsError::unhandled("down"))
            } else {
                Ok(key)
            })
        });
        let key = RenewedKey::obtain(SharedCredentialsProvider::new(provider), clock.clone()).await;
        let renewal = key.unwrap().renewal.unwrap();
        for (now, id) in
            [(1799, "0"), (1800, "1800"), (3600, "1800"), (3609, "1800"), (3610, "3610")]
        {
            clock.0.store(now, Ordering::SeqCst);
            assert_eq!(renewal.current().await.access_key_id, id, "at second {now}");
        }
    }
}
