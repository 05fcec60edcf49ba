//! The health checks that load balancers and `mc ready` send to a server of MinIO, on the listener for S3. They are not
//! signed, and nothing else without a signature is answered: a signed request for the same path is for the bucket `minio`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use http::request::Parts;
use http::{Method, StatusCode, header};
use objects::Engine;
use runtime::Clock;
use tokio::sync::Mutex;

use crate::query::Query;
use crate::reply::Reply;

/// Answers one question about the health of the cluster.
pub type HealthCheck = Arc<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>;

/// How long a judgement is cached: the request is unsigned, and judging may ask every drive.
const VALID: Duration = Duration::from_secs(1);
/// A judgement that takes longer is a bad one.
const DEADLINE: Duration = Duration::from_secs(5);

/// Checks that the metadata store answers a small read. Full drives do not fail this check.
pub(crate) fn metadata_check(engine: Engine) -> HealthCheck {
    Arc::new(move || {
        let engine = engine.clone();
        Box::pin(async move { engine.storage_classes().await.is_ok() })
    })
}

/// Answers health checks.
pub(crate) struct Health {
    reads: CachedCheck,
    writes: CachedCheck,
    may_stop: CachedCheck,
}

impl Health {
    pub(crate) fn new([reads, writes, may_stop]: [HealthCheck; 3], clock: Arc<dyn Clock>) -> Self {
        let cached = |check| CachedCheck { check, clock: clock.clone(), last: Mutex::default() };
        Self { reads: cached(reads), writes: cached(writes), may_stop: cached(may_stop) }
    }

    /// The answer to a health check; `None` for any other request.
    pub(crate) async fn answer(&self, parts: &Parts) -> Option<Reply> {
        let is_healthy = match asked(parts)? {
            Asked::Process => true,
            Asked::Reads => self.reads.is_healthy().await,
            Asked::Cluster => self.writes.is_healthy().await,
            Asked::Maintenance if self.may_stop.is_healthy().await => true,
            Asked::Maintenance => return Some(Reply::empty(StatusCode::PRECONDITION_FAILED)),
        };
        let status = if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        Some(Reply::empty(status))
    }

    /// Whether [`Self::answer`] takes the request.
    pub(crate) fn claims(parts: &Parts) -> bool {
        asked(parts).is_some()
    }
}

struct CachedCheck {
    check: HealthCheck,
    clock: Arc<dyn Clock>,
    /// The time and the result of the last check. The lock serialises checks.
    last: Mutex<Option<(Duration, bool)>>,
}

impl CachedCheck {
    async fn is_healthy(&self) -> bool {
        let mut last = self.last.lock().await;
        let now = self.clock.monotonic();
        if let Some((_, known)) = last.filter(|(at, _)| now.saturating_sub(*at) < VALID) {
            return known;
        }
        let is_healthy = tokio::select! {
            is_healthy = (self.check)() => is_healthy,
            () = self.clock.sleep(DEADLINE) => false,
        };
        *last = Some((self.clock.monotonic(), is_healthy));
        is_healthy
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Asked {
    /// Whether this process answers.
    Process,
    /// Whether the cluster serves reads.
    Reads,
    /// Whether the cluster serves reads and writes.
    Cluster,
    /// Whether an operator may stop this machine.
    Maintenance,
}

fn asked(parts: &Parts) -> Option<Asked> {
    let asked = match parts.uri.path() {
        "/minio/health/live" => Asked::Process,
        "/minio/health/ready" | "/minio/health/cluster" => Asked::Cluster,
        "/minio/health/cluster/read" => Asked::Reads,
        _ => return None,
    };
    let is_read = [Method::GET, Method::HEAD].contains(&parts.method);
    let query = Query::parse(parts.uri.query()).ok()?;
    let is_presigned = query.has("X-Amz-Signature") || query.has("Signature");
    if !is_read || is_presigned || parts.headers.contains_key(header::AUTHORIZATION) {
        return None;
    }
    let is_maintenance =
        query.iter().any(|(name, value)| name == "maintenance" && value != "false");
    Some(if is_maintenance { Asked::Maintenance } else { asked })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use http::Request;
    use runtime::SimClock;

    use super::*;

    fn parts(method: &str, uri: &str) -> Parts {
        Request::builder().method(method).uri(uri).body(()).expect("a request").into_parts().0
    }

    #[test]
    fn only_unsigned_reads_of_these_paths_are_health_checks() {
        assert_eq!(asked(&parts("GET", "/minio/health/live")), Some(Asked::Process));
        for path in ["/minio/health/ready", "/minio/health/cluster"] {
            assert_eq!(asked(&parts("HEAD", path)), Some(Asked::Cluster));
        }
        for (method, uri) in [
            ("PUT", "/minio/health/live"),
            ("DELETE", "/minio/health/live"),
            ("GET", "/minio/health"),
            ("GET", "/minio/health/live/"),
            ("GET", "/minio/health/cluster?Signature=x"),
            ("GET", "/minio/health/live?X-Amz-Signature=x"),
        ] {
            assert_eq!(asked(&parts(method, uri)), None, "{method} {uri}");
        }
        let mut signed = parts("GET", "/minio/health/live");
        signed.headers.insert(header::AUTHORIZATION, header::HeaderValue::from_static("x"));
        assert_eq!(asked(&signed), None);
    }

    #[tokio::test]
    async fn strangers_do_not_make_the_cluster_work() {
        let (clock, calls) = (Arc::new(SimClock::default()), Arc::new(AtomicUsize::new(0)));
        let counted = calls.clone();
        let check: HealthCheck = Arc::new(move || {
            let call = counted.fetch_add(1, Ordering::Relaxed);
            Box::pin(async move { call == 0 })
        });
        let yes: HealthCheck = Arc::new(|| Box::pin(async { true }));
        let health = Health::new([yes.clone(), check, yes], clock.clone());
        let ask = async || {
            let reply = health.answer(&parts("GET", "/minio/health/ready")).await;
            reply.expect("an answer").status.as_u16()
        };
        for _ in 0..5 {
            assert_eq!(ask().await, 200);
        }
        assert_eq!(calls.load(Ordering::Relaxed), 1);
        clock.advance(VALID);
        assert_eq!(ask().await, 503);
        let reads = health.answer(&parts("GET", "/minio/health/cluster/read")).await;
        assert_eq!(reads.expect("an answer").status, StatusCode::OK);
    }
}
