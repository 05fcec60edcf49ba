//! Meters, rate limits and fair shares, on a simulated clock.

use http_body_util::Full;
use runtime::Clock as _;
use tenancy::metering::{MeteredRequest, RateLimit, RequestMeter};
use tokio::task::yield_now;

use super::*;

const MS: Duration = Duration::from_millis(1);

#[derive(Default)]
struct RecordingMeter(Mutex<Vec<String>>);

impl RequestMeter for RecordingMeter {
    fn count(&self, request: &MeteredRequest<'_>) {
        let MeteredRequest { payer, status, bytes_out, .. } = request;
        self.0.lock().push(format!("{} {status:?} {bytes_out}", payer.is_some()));
    }
}

#[tokio::test]
async fn a_request_counts_once_also_when_its_client_leaves() {
    let meter = Arc::new(RecordingMeter::default());
    let traffic = TenantTraffic::new(vec![meter.clone()], RateLimits::default());
    let (pipeline, _) = pipeline(Api::S3, |config| config.traffic = Arc::new(traffic));
    fetch(&pipeline, "/livez", None).await;
    fetch(&pipeline, "/deny", None).await;
    assert!(fetch(&pipeline, "/hang", Some(1)).now_or_never().is_none());
    let mut reply = pipeline.handle(get("/stream", Some(1)), peer()).await;
    assert!(reply.body_mut().frame().await.is_some());
    drop(reply);
    assert_eq!(*meter.0.lock(), ["false Some(403) 6", "true None 0", "true Some(200) 1"]);
}

#[tokio::test]
async fn the_owner_does_not_pay_for_a_strangers_denied_batch() {
    let meter = Arc::new(RecordingMeter::default());
    let traffic = TenantTraffic::new(vec![meter.clone()], RateLimits::default());
    let (pipeline, _) = pipeline(Api::DynamoDb, |config| config.traffic = Arc::new(traffic));
    fetch(&pipeline, "/charged/denied", None).await;
    fetch(&pipeline, "/charged/invalid", None).await;
    assert_eq!(*meter.0.lock(), ["false Some(400) 0", "true Some(400) 0"]);
}

/// A pipeline, its clock, and a function that sets the limit of tenant 1.
fn limited(api: Api) -> (Pipeline, Arc<SimClock>, impl Fn(RateLimit)) {
    let (limits, tenant) = (RateLimits::default(), AccountId::new(1).expect("an account"));
    let traffic = TenantTraffic::new(Vec::new(), limits.clone());
    let (pipeline, clock) = pipeline(api, |config| config.traffic = Arc::new(traffic));
    (pipeline, clock, move |limit| limits.set([(tenant, limit)].into()))
}

#[tokio::test]
async fn requests_beyond_the_rate_are_refused_and_counted() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let (pipeline, clock, set_limit) = limited(Api::S3);
    for (pause_ms, limit, tenant, wanted) in [
        (0, Some(10), 1, 10),
        (0, Some(10), 1, 0),
        (0, Some(10), 2, 20),
        (500, Some(10), 1, 5),
        (60_000, Some(10), 1, 10),
        (1000, Some(2), 1, 2),
        (0, None, 1, 20),
    ] {
        set_limit(RateLimit { requests: limit, bytes: None });
        clock.advance(pause_ms * MS);
        let mut served = 0;
        for _ in 0..20 {
            served += u32::from(fetch(&pipeline, "/", Some(tenant)).await == 200);
        }
        assert_eq!(served, wanted, "after {pause_ms} ms at {limit:?}");
    }
    let text = recorder.handle().render();
    assert!(text.contains("undercroft_api_throttled_requests_total{face=\"s3\"} 73\n"), "{text}");
}

fn echo(body: &Bytes) -> Request<Full<Bytes>> {
    get("/echo", Some(1)).map(|_| Full::new(body.clone()))
}

#[tokio::test]
async fn large_bodies_are_paced_in_both_directions() {
    for api in [Api::S3, Api::Documents] {
        let (pipeline, clock, set_limit) = limited(api);
        set_limit(RateLimit { requests: None, bytes: Some(1000) });
        let sent: Bytes = (0..=250).cycle().take(5000).collect();
        let reply = pipeline.handle(echo(&sent), peer());
        let mut received = Box::pin(reply.then(|reply| reply.into_body().collect()));
        let received = loop {
            match received.as_mut().now_or_never() {
                Some(body) => break body.expect("a body").to_bytes(),
                None => clock.advance(10 * MS),
            }
        };
        assert_eq!(received, sent);
        // The first second's bytes pass at once.
        assert_eq!(clock.monotonic().as_millis() / 100, 90, "{api:?}");
    }
}

#[tokio::test]
async fn a_backlog_of_bytes_refuses_further_requests_until_it_is_paid() {
    let (pipeline, clock, set_limit) = limited(Api::Documents);
    set_limit(RateLimit { requests: None, bytes: Some(1000) });
    assert_eq!(pipeline.handle(echo(&vec![0; 5000].into()), peer()).await.status(), 200);
    assert_eq!(fetch(&pipeline, "/", Some(1)).await, 503);
    clock.advance(5000 * MS);
    assert_eq!(fetch(&pipeline, "/", Some(1)).await, 200);
}

/// The milliseconds of work that each tenant gets of 3,000. A tenant has a path, connections, and a pause between requests.
/// Only work moves the clock, so a server that idled would hang.
async fn work_ms(tenants: [(&'static str, usize, Duration); 2]) -> [u32; 2] {
    let (pipeline, clock) = pipeline(Api::S3, |_| {});
    let (pipeline, done) = (Arc::new(pipeline), Arc::new(Mutex::new([0; 2])));
    let mut clients = tokio::task::JoinSet::new();
    for (tenant, (path, connections, pause)) in tenants.into_iter().enumerate() {
        for _ in 0..connections {
            let (pipeline, clock, done) = (pipeline.clone(), clock.clone(), done.clone());
            clients.spawn(async move {
                while clock.monotonic() < 3000 * MS {
                    let mut reply = pipeline.handle(get(path, Some(tenant)), peer()).await;
                    while clock.monotonic() < 3000 * MS && reply.frame().await.is_some() {
                        clock.advance(MS);
                        done.lock()[tenant] += 1;
                        // The network: a connection is ready again in the next round at the earliest.
                        yield_now().await;
                    }
                    clock.sleep(pause).await;
                }
            });
        }
    }
    clients.join_next().await.expect("a client").expect("it ends");
    *done.lock()
}

#[tokio::test]
async fn a_few_connections_keep_their_share_next_to_64_greedy_ones() {
    for path in ["/", "/large"] {
        for (connections, pause_ms, share) in [(4, 0, 1500), (1, 0, 1500), (2, 19, 300)] {
            let tenants = [(path, 64, Duration::ZERO), ("/", connections, pause_ms * MS)];
            let [greedy, modest] = work_ms(tenants).await;
            let case = format!("{tenants:?}: {greedy} and {modest}");
            assert!(modest >= share * 8 / 10 && greedy >= (3000 - share) * 8 / 10, "{case}");
        }
    }
}

#[tokio::test]
async fn a_lone_tenant_takes_no_turns_and_stalled_bodies_hold_none() {
    let (pipeline, clock) = pipeline(Api::S3, |_| {});
    let waits = || fetch(&pipeline, "/large", Some(1)).now_or_never().is_none();
    assert!(!waits() && !waits());
    fetch(&pipeline, "/", Some(2)).await;
    assert!(waits());
    let mut stalled = Vec::new();
    for _ in 0..8 {
        let mut reply = pipeline.handle(get("/large", Some(1)), peer()).await;
        assert!(reply.frame().now_or_never().is_none());
        stalled.push(reply);
    }
    assert_eq!(fetch(&pipeline, "/large", Some(1)).await, 200);
    clock.advance(HALF_SECOND);
    assert!(!waits(), "the neighbour has left");
}

/// A store whose latency grows by `per_write` for each write in flight.
pub(super) struct ModelStore {
    per_write: Duration,
    in_flight: Mutex<u32>,
}

impl ModelStore {
    pub(super) async fn commit(&self, clock: &SimClock) {
        *self.in_flight.lock() += 1;
        let latency = 12 * MS + self.per_write * *self.in_flight.lock();
        clock.sleep(latency).await;
        *self.in_flight.lock() -= 1;
    }
}

fn put(path: &str, tenant: usize) -> Request<Empty<Bytes>> {
    let mut request = get(path, Some(tenant));
    *request.method_mut() = Method::PUT;
    request.headers_mut().insert(header::CONTENT_LENGTH, 4096.into());
    request
}

/// The writes that two tenants with so many connections complete in the second half of a second.
async fn writes(connections: [usize; 2], per_write: Duration) -> [u32; 2] {
    let (pipeline, clock) = pipeline(Api::S3, |_| {});
    let pipeline = Arc::new(pipeline);
    let store = Arc::new(ModelStore { per_write, in_flight: Mutex::new(0) });
    let done = Arc::new(Mutex::new([0; 2]));
    let mut clients = tokio::task::JoinSet::new();
    for (tenant, connections) in connections.into_iter().enumerate() {
        for _ in 0..connections {
            let pipeline = pipeline.clone();
            let store = store.clone();
            let done = done.clone();
            clients.spawn(async move {
                loop {
                    let mut request = put("/commit", tenant + 1);
                    request.extensions_mut().insert(store.clone());
                    assert_eq!(pipeline.handle(request, peer()).await.status(), 200);
                    done.lock()[tenant] += 1;
                }
            });
        }
    }
    for _ in 0..2 {
        *done.lock() = [0; 2];
        for _ in 0..500 {
            // Enough rounds for all connections to take their turns.
            for _ in 0..70 {
                yield_now().await;
            }
            clock.advance(MS);
        }
    }
    *done.lock()
}

#[tokio::test]
async fn a_modest_writer_keeps_half_of_its_rate_next_to_64_greedy_connections() {
    let [_, alone] = writes([0, 4], MS).await;
    let [greedy, modest] = writes([64, 4], MS).await;
    assert!(2 * modest >= alone && greedy >= 3 * modest, "{alone}; {greedy} and {modest}");
}

#[tokio::test]
async fn writes_that_cost_no_latency_are_not_limited() {
    let [alone, _] = writes([64, 0], Duration::ZERO).await;
    let [greedy, _] = writes([64, 4], Duration::ZERO).await;
    assert!(greedy >= alone * 95 / 100, "{alone} and {greedy}");
}

#[tokio::test]
async fn only_another_writer_limits_a_tenant_and_stalled_writes_do_not_stop_it() {
    let (pipeline, clock) = pipeline(Api::S3, |_| {});
    let write = |path, tenant| Box::pin(pipeline.handle(put(path, tenant), peer()));
    let mut stalled = Vec::new();
    let mut stall = async || {
        for _ in 0..8 {
            let mut request = write("/hang", 1);
            for _ in 0..3 {
                assert!(futures::poll!(&mut request).is_pending());
            }
            stalled.push(request);
        }
    };
    stall().await;
    assert!(write("/", 1).now_or_never().is_some(), "a lone tenant");
    fetch(&pipeline, "/", Some(2)).await;
    stall().await;
    // The clock stands still: a wait for the limit would hang.
    write("/", 1).await;
    write("/", 2).await;
    stall().await;
    let mut limited = write("/", 1);
    for _ in 0..3 {
        assert!(futures::poll!(&mut limited).is_pending());
    }
    clock.advance(HALF_SECOND);
    assert_eq!(limited.await.status(), 200);
}
