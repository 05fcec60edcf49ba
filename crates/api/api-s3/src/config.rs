//! What the S3 face is made of, and its limits.

use std::sync::Arc;
use std::time::Duration;

use front::{Listener, TenantTraffic, TrustedProxies};
use objects::Engine;
use runtime::Runtime;
use tenancy::{Credentials, Gate};

use crate::health::HealthCheck;

/// What the S3 face is made of.
pub struct S3Config {
    /// Where the objects are.
    pub engine: Engine,
    /// Who may do what.
    pub gate: Gate,
    /// The access keys that may sign.
    pub credentials: Credentials,
    /// The region that requests must be signed for, and that buckets report.
    pub region: String,
    /// Whether requests may be signed for any region, and new buckets may name any.
    pub any_region: bool,
    /// Set when the server behaves as MinIO does where that differs from AWS.
    pub dialect: Option<minio_forms::MinioDialect>,
    /// Base domains of virtual-host style (`BUCKET.DOMAIN`), without a port. Path style is always understood.
    /// `["localhost"]` is a good value when none is configured.
    pub domains: Vec<String>,
    /// Whether presigned URLs and forms of Signature Version 2 are served.
    pub signature_version_2: bool,
    /// Whether an `Authorization` header of Signature Version 2 is accepted.
    pub signature_version_2_headers: bool,
    /// What the health checks of MinIO's clients are answered from.
    pub health: HealthCheck,
    /// Whether this machine may stop, for `?maintenance=true` of those checks.
    pub may_stop: HealthCheck,
    /// Peers whose `X-Forwarded-For` and `X-Forwarded-Proto` count.
    pub trusted_proxies: TrustedProxies,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// The collector of buckets' access logs; with `None` their setting is only stored.
    pub bucket_logs: Option<bucket_logs::BucketLogs>,
    /// The services behind the rules for events and replication; with `None` these answer "not implemented".
    pub feeds: Option<FeedServices>,
    /// The functions on objects; with `None` they answer "not implemented".
    pub functions: Option<object_functions::ObjectFunctions>,
    /// The inventories of buckets; with `None` no bucket can have one.
    pub inventories: Option<inventory::Inventories>,
    /// The meters and limits of tenants.
    pub traffic: Arc<TenantTraffic>,
    /// Limits.
    pub limits: S3Limits,
    /// The hosts and the port of static websites.
    pub website: WebsiteConfig,
    /// Further faces that share the listener, such as IAM and STS.
    pub other_faces: Vec<Box<dyn front::Face>>,
}

/// The services that read buckets' feeds.
pub struct FeedServices {
    /// Has the targets of events.
    pub events: events::Events,
    /// Has the targets of replication.
    pub replication: replication::Replication,
    /// Turns true when the server stops, which ends the watches.
    pub stopped: tokio::sync::watch::Receiver<bool>,
}

/// The hosts and the port of static websites. The default serves none.
#[derive(Default)]
pub struct WebsiteConfig {
    /// Base domains of websites (`BUCKET.DOMAIN`), on both listeners.
    pub domains: Vec<String>,
    /// A listener that serves only websites.
    pub listener: Option<Listener>,
}

/// Limits of the S3 face.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Limits {
    /// Connections at once; further ones are told to slow down and closed.
    pub max_connections: usize,
    /// Requests at once, each from its admission to the last byte of its reply; at most as many again may wait.
    pub max_in_flight: usize,
    /// How long a request may wait for its turn before it is told to slow down.
    pub admission_wait: Duration,
    /// How long a client may take to send a request's head, and how long a connection may be idle.
    pub header_timeout: Duration,
    /// How long a client may pause within a body.
    pub body_idle: Duration,
    /// How long a client may read nothing of a reply.
    pub write_idle: Duration,
    /// How long requests under way may take to end after the shutdown began.
    pub drain: Duration,
    /// Longest head of a request in bytes.
    pub max_head_bytes: usize,
    /// Bytes of XML documents that may be held in memory at once.
    pub xml_memory_bytes: usize,
    /// A request for which the server itself took longer than this is logged; none is when it is 0.
    pub slow_request: Duration,
    /// Bytes of listings that may be held in memory at once, from before they are made until they are sent.
    pub page_memory_bytes: usize,
    /// Bytes that all queries of S3 Select may hold at once.
    pub query_memory_bytes: usize,
}

impl Default for S3Limits {
    fn default() -> Self {
        Self {
            max_connections: 2048,
            max_in_flight: 512,
            admission_wait: Duration::from_secs(5),
            header_timeout: Duration::from_secs(60),
            body_idle: Duration::from_secs(60),
            write_idle: Duration::from_secs(60),
            drain: Duration::from_secs(8),
            max_head_bytes: 64 * 1024,
            xml_memory_bytes: 64 << 20,
            page_memory_bytes: 64 << 20,
            query_memory_bytes: 256 << 20,
            slow_request: Duration::from_secs(1),
        }
    }
}
