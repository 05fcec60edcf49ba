//! The metrics of requests. Handles are cached, so a request costs one lookup and no allocation.
//!
//! Every label is bounded: operations and statuses come from the code, and tenants are capped. `undercroft_api_*` covers all faces;
//! `undercroft_http_*` has no `face` label and covers S3, and in part DynamoDB.

use std::collections::{HashMap, HashSet};

use http::StatusCode;
use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};
use parking_lot::RwLock;
use types::AccountId;

use super::face::Api;
use super::logs::Summary;

/// Tenants that get their own label, for each face: the first ones that authenticate after the start.
pub(super) const TENANTS_MAX: usize = 100;

const REQUESTS: &str = "undercroft_api_requests_total";
const DURATION: &str = "undercroft_api_request_duration_seconds";
const BYTES_IN: &str = "undercroft_api_bytes_in_total";
const BYTES_OUT: &str = "undercroft_api_bytes_out_total";
const IN_FLIGHT: &str = "undercroft_api_requests_in_flight";
const SLOW: &str = "undercroft_api_slow_requests_total";
const THROTTLED: &str = "undercroft_api_throttled_requests_total";
const HTTP_REQUESTS: &str = "undercroft_http_requests_total";
const HTTP_DURATION: &str = "undercroft_http_request_duration_seconds";
const HTTP_BYTES_IN: &str = "undercroft_http_bytes_in_total";
const HTTP_BYTES_OUT: &str = "undercroft_http_bytes_out_total";
const HTTP_IN_FLIGHT: &str = "undercroft_http_requests_in_flight";
const HTTP_SLOW: &str = "undercroft_http_slow_requests_total";

/// Counts a request that a rate limit has refused.
pub(super) fn count_throttled(api: Api) {
    counter!(THROTTLED, "face" => api.label()).increment(1);
}

/// The metrics of one face.
pub(super) struct FaceMetrics {
    api: Api,
    in_flight: [Gauge; 2],
    cache: RwLock<Cache>,
}

#[derive(Default)]
struct Cache {
    tenants: HashSet<AccountId>,
    series: HashMap<Labels, Series>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Labels {
    operation: &'static str,
    status: Option<StatusCode>,
    tenant: TenantLabel,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum TenantLabel {
    /// An operator, or a client that did not authenticate.
    None,
    Account(AccountId),
    /// A tenant beyond [`TENANTS_MAX`].
    Other,
}

/// Pairs of handles: of `undercroft_api_*`, and of `undercroft_http_*` or a no-op.
struct Series {
    requests: [Counter; 2],
    duration: [Histogram; 2],
    bytes_in: [Counter; 2],
    bytes_out: [Counter; 2],
}

impl FaceMetrics {
    pub(super) fn new(api: Api) -> Self {
        let of_s3 = if api == Api::S3 { gauge!(HTTP_IN_FLIGHT) } else { Gauge::noop() };
        let in_flight = [gauge!(IN_FLIGHT, "face" => api.label()), of_s3];
        Self { api, in_flight, cache: RwLock::default() }
    }

    pub(super) fn begin(&self) {
        self.in_flight.iter().for_each(|gauge| gauge.increment(1.0));
    }

    pub(super) fn end(&self, request: &Summary) {
        self.in_flight.iter().for_each(|gauge| gauge.decrement(1.0));
        let cache = self.cache.read();
        if let Some(series) = cache.series.get(&cache.labels(request)) {
            return series.record(request);
        }
        drop(cache);
        let mut cache = self.cache.write();
        let labels = cache.labels(request);
        if let TenantLabel::Account(account) = labels.tenant {
            cache.tenants.insert(account);
        }
        cache.series.entry(labels).or_insert_with(|| Series::new(self.api, labels)).record(request);
    }

    pub(super) fn count_slow(&self, operation: &'static str) {
        counter!(SLOW, "face" => self.api.label(), "operation" => operation).increment(1);
        if self.api == Api::S3 {
            counter!(HTTP_SLOW, "operation" => operation).increment(1);
        }
    }
}

impl Cache {
    fn labels(&self, request: &Summary) -> Labels {
        let has_label =
            |account| self.tenants.len() < TENANTS_MAX || self.tenants.contains(&account);
        let tenant = match request.tenant {
            None => TenantLabel::None,
            Some(account) if has_label(account) => TenantLabel::Account(account),
            Some(_) => TenantLabel::Other,
        };
        Labels { operation: request.operation, status: request.status, tenant }
    }
}

impl Series {
    fn new(api: Api, Labels { operation, status, tenant }: Labels) -> Self {
        let face = ("face", api.label().to_owned());
        let operation = ("operation", operation.to_owned());
        let status = ("status", status.as_ref().map_or("aborted", StatusCode::as_str).to_owned());
        let tenant = match tenant {
            TenantLabel::None => ("tenant", "none".to_owned()),
            TenantLabel::Account(account) => ("tenant", account.to_string()),
            TenantLabel::Other => ("tenant", "other".to_owned()),
        };
        let all = [face.clone(), operation.clone(), status.clone(), tenant.clone()];
        let (by_operation, by_tenant) = ([face.clone(), operation.clone()], [face, tenant]);
        let (http_requests, http_duration) = match api {
            Api::S3 | Api::DynamoDb => (
                counter!(HTTP_REQUESTS, &[operation.clone(), status]),
                histogram!(HTTP_DURATION, &[operation]),
            ),
            Api::Website | Api::Iam | Api::Documents | Api::Admin | Api::Console => {
                (Counter::noop(), Histogram::noop())
            }
        };
        let of_s3 =
            |name: &'static str| if api == Api::S3 { counter!(name) } else { Counter::noop() };
        Self {
            requests: [counter!(REQUESTS, &all), http_requests],
            duration: [histogram!(DURATION, &by_operation), http_duration],
            bytes_in: [counter!(BYTES_IN, &by_tenant), of_s3(HTTP_BYTES_IN)],
            bytes_out: [counter!(BYTES_OUT, &by_tenant), of_s3(HTTP_BYTES_OUT)],
        }
    }

    fn record(&self, request: &Summary) {
        let seconds = request.elapsed.as_secs_f64();
        self.requests.iter().for_each(|counter| counter.increment(1));
        self.duration.iter().for_each(|histogram| histogram.record(seconds));
        self.bytes_in.iter().for_each(|counter| counter.increment(request.bytes_in));
        self.bytes_out.iter().for_each(|counter| counter.increment(request.bytes_out));
    }
}
