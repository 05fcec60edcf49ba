//! How long a request to a bucket of backups is repeated.

use std::pin::pin;

use aws_keys::FoundKey;
use futures::FutureExt as _;
use http::StatusCode;
use s3_client::{Credentials, S3Error};

use super::*;

const MINUTE: Duration = Duration::from_secs(60);

struct Target {
    bucket: BackupBucket,
    clock: Arc<SimClock>,
}

/// What a caller has seen of one request.
struct Attempts {
    is_success: bool,
    count: u64,
    time: Duration,
}

fn refusal(status: StatusCode, code: &str, retry_after: Option<Duration>) -> S3Error {
    let code = code.to_owned();
    S3Error::Refused { status, code, message: String::new(), region: None, retry_after }
}

fn outage() -> S3Error {
    refusal(StatusCode::BAD_GATEWAY, "", None)
}

impl Target {
    fn new() -> Self {
        let clock = Arc::<SimClock>::default();
        let outbound =
            OutboundClient::new(&OutboundOptions::default(), &SimDisk::new(0, 0), clock.clone());
        let key = Credentials {
            access_key_id: "id".to_owned(),
            secret_access_key: "secret".to_owned(),
            session_token: None,
        };
        let key = FoundKey { key: key.into(), region: None };
        let url = "http://127.0.0.1/safe".parse().expect("a URL");
        Self {
            bucket: BackupBucket::new(url, key, outbound.expect("a client"), clock.clone()),
            clock,
        }
    }

    /// Makes a request that fails with `error` for `time`.
    fn fail_for(&self, time: Duration, error: fn() -> S3Error) -> Attempts {
        let began = self.clock.monotonic();
        let count = AtomicU64::new(0);
        let attempt = || async {
            count.fetch_add(1, Ordering::Relaxed);
            if self.clock.monotonic() < began + time { Err(error()) } else { Ok(()) }
        };
        let mut request = pin!(self.bucket.retried(attempt));
        loop {
            if let Some(result) = request.as_mut().now_or_never() {
                let count = count.load(Ordering::Relaxed);
                let time = self.clock.monotonic() - began;
                return Attempts { is_success: result.is_ok(), count, time };
            }
            self.clock.advance(Duration::from_millis(250));
        }
    }
}

#[test]
fn only_a_server_that_has_worked_is_awaited_for_minutes() {
    let target = Target::new();
    let wrong_address = target.fail_for(HOUR, outage);
    assert!(!wrong_address.is_success && wrong_address.time < MINUTE);
    assert!(target.fail_for(Duration::ZERO, outage).is_success);
    assert!(target.fail_for(9 * MINUTE, outage).is_success);
    let gone = target.fail_for(HOUR, outage);
    assert!(!gone.is_success && gone.time < 11 * MINUTE);
    assert_eq!(target.fail_for(HOUR, || refusal(StatusCode::FORBIDDEN, "", None)).count, 1);
}

#[test]
fn a_server_that_throttles_gets_the_pause_that_it_asks_for() {
    let slow_down = || refusal(StatusCode::SERVICE_UNAVAILABLE, "SlowDown", Some(MINUTE));
    let attempts = Target::new().fail_for(5 * MINUTE, slow_down);
    assert!(attempts.is_success);
    assert_eq!(attempts.count, 6);
}
