//! Tables on this machine: their engine, the listener that has both of their faces, and DynamoDB at the S3 address.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use api_documents::{TablesConfig, TablesFace};
use api_dynamodb::{Config, Limits, Service, SharedAddressFace, SharedTables};
use api_s3::S3Config;
use control::Control;
use control::one_address::OneAddress;
use front::tls::{PreferredHttp, Tls};
use front::{Listener, Pipeline, PipelineConfig};
use futures::future::BoxFuture;
use host::cluster::Cluster;
use host::keyring::Secrets;
use membership::operators::OperatorToken;
use runtime::{Runtime, Throttle, Worker};
use table_backups::{BackupConfig, TableBackups};
use tables::engine::{Engine, EngineConfig};

use crate::config::{ServerConfig, Wanted};
use crate::process;

/// What a client gets when there are too many connections.
const TOO_MANY: &[u8] = b"HTTP/1.1 503 Slow Down\r\nContent-Type: application/json\r\nConnection: close\r\n\
Retry-After: 1\r\nContent-Length: 80\r\n\r\n{\"__type\":\"ServiceUnavailable\",\"message\":\"Too many connections: try again soon\"}";

const TOO_SMALL: &str =
    "the transactions of etcd are too small for them (see docs/operate/etcd.md)";

/// The longest wait for the switch of one address.
const SWITCH_WAIT: Duration = Duration::from_secs(5);

/// The engine of tables over the cluster's records, and its workers. `None` where these take no transactions that are large enough: there only
/// keys are looked after, which tenants may have from before.
pub(crate) fn engine(
    config: &ServerConfig,
    cluster: &Cluster,
    runtime: &Runtime,
    secrets: &Secrets,
    throttle: Arc<Throttle>,
) -> (Option<Engine>, Vec<Box<dyn Worker>>) {
    let (kv, runtime) = (cluster.kv.clone(), runtime.clone());
    let (writer, keychain) = (secrets.writer.clone(), secrets.keychain.clone());
    let engine = Engine::with_capacity_rule(
        EngineConfig { kv, runtime, writer, keychain },
        config.provisioned_capacity,
    );
    if cluster.store.batch_max_ops() < types::limits::KV_BATCH_MAX_OPS {
        return (None, vec![engine.sealer(throttle)]);
    }
    let workers = engine.workers(throttle);
    (Some(engine), workers)
}

/// The backups of `tables`, whose files `objects` stores.
pub(crate) fn backups(
    config: &ServerConfig,
    cluster: &Cluster,
    runtime: &Runtime,
    tables: Engine,
    objects: &objects::Engine,
    gate: &tenancy::Gate,
    secrets: &Secrets,
) -> TableBackups {
    TableBackups::new(BackupConfig {
        kv: cluster.kv.clone(),
        runtime: runtime.clone(),
        writer: secrets.writer.clone(),
        tables,
        objects: objects.clone(),
        gate: gate.clone(),
        region: config.region.clone(),
        write_item: api_dynamodb::write_item_line,
        read_item: api_dynamodb::read_item_line,
    })
}

/// Listens for clients of tables.
///
/// # Errors
/// When somebody else uses the address that was asked for.
pub(crate) async fn bind(
    wanted: Wanted,
    has_engine: bool,
    tls: Option<&Tls>,
) -> anyhow::Result<Result<Listener, String>> {
    let address = wanted.address;
    if !has_engine {
        return Ok(Err(TOO_SMALL.to_owned()));
    }
    match Listener::bind(address, tls.map(|tls| tls.server_config(PreferredHttp::Http2))).await {
        Ok(listener) => Ok(Ok(listener)),
        Err(error) if !wanted.is_asked => {
            Ok(Err(format!("{address} cannot be used ({error}); name another with --tables-listen")))
        }
        Err(error) => Err(error).with_context(|| {
            format!(
                "{address} cannot be used for tables; name another with --tables-listen (port 0 picks a free one)"
            )
        }),
    }
}

/// Whether the S3 address serves DynamoDB; `None` without tables, and when the switch cannot be read in time.
pub(crate) async fn is_one_address(switch: Option<&OneAddress>, runtime: &Runtime) -> Option<bool> {
    let read = runtime::timeout(&*runtime.clock, SWITCH_WAIT, switch?.is_on()).await?;
    read.inspect_err(|error| tracing::debug!(%error, "the switch of one address was not read")).ok()
}

/// The face that takes DynamoDB's requests from the S3 listener. `port` is that of the tables' own listener.
pub(crate) fn face_for_s3_address(
    config: &ServerConfig,
    faces: Option<&Faces>,
    port: Option<u16>,
    control: &Arc<Control>,
) -> SharedAddressFace {
    let control = control.clone();
    let is_on = move || -> BoxFuture<'static, Option<bool>> {
        let control = control.clone();
        Box::pin(
            async move { is_one_address(control.one_address.as_deref(), &control.runtime).await },
        )
    };
    let tables = faces.map(|faces| SharedTables {
        service: faces.dynamodb.clone(),
        pipeline: faces.pipeline.clone(),
        port,
        is_on: Box::new(is_on),
    });
    SharedAddressFace { tables, domains: config.domains.clone() }
}

/// The face of DynamoDB, for the keys that `s3` accepts.
pub(crate) fn dynamodb(
    config: &ServerConfig,
    engine: Engine,
    s3: &S3Config,
    control: &Control,
) -> Arc<Service> {
    Arc::new(Service::new(Config {
        engine,
        gate: s3.gate.clone(),
        credentials: s3.credentials.clone(),
        region: config.region.clone(),
        runtime: s3.runtime.clone(),
        limits: Limits { memory_bytes: config.memory.dynamodb_bytes(), ..Limits::default() },
        backups: control.table_backups.clone(),
    }))
}

/// The two faces of tables, behind one pipeline.
pub(crate) struct Faces {
    pub(crate) pipeline: Arc<Pipeline>,
    dynamodb: Arc<Service>,
    max_connections: usize,
    idle_timeout: Duration,
}

impl Faces {
    /// Over this engine, for those who may use S3, too.
    pub(crate) fn new(
        config: &ServerConfig,
        engine: Engine,
        s3: &S3Config,
        control: &Control,
        operator_token: OperatorToken,
    ) -> Self {
        let S3Config { gate, credentials, runtime, .. } = s3;
        let dynamodb = dynamodb(config, engine.clone(), s3, control);
        let plain = TablesFace::new(TablesConfig {
            engine,
            gate: gate.clone(),
            credentials: credentials.clone(),
            tenants: control.tenants(),
            operator_token,
            region: config.region.clone(),
            rid_service: config.rid_service.clone(),
            memory_bytes: config.memory.document_bytes(),
            runtime: runtime.clone(),
            version: env!("CARGO_PKG_VERSION"),
        });
        let max_connections = process::connections_max(&config.memory);
        let pipeline = PipelineConfig {
            // The faces' memory budgets are the tighter limit. This one bounds the streams of HTTP/2.
            max_in_flight: max_connections,
            throttle: Some(s3.engine.throttle().clone()),
            slow_request: config.slow_request,
            trusted_proxies: config.trusted_proxies.clone(),
            audit: gate.audit_sink(),
            traffic: s3.traffic.clone(),
            ..PipelineConfig::new(runtime.clone())
        };
        let pipeline = Arc::new(Pipeline::new(plain, pipeline).with_face(dynamodb.clone()));
        Self { pipeline, dynamodb, max_connections, idle_timeout: config.idle_timeout }
    }

    /// Serves until `stopped`, then lets requests end.
    pub(crate) async fn serve(self, listener: Listener, stopped: BoxFuture<'static, ()>) {
        let limits = front::Limits {
            max_connections: self.max_connections,
            queues_excess: false,
            max_age: None,
            max_head_bytes: 64 * 1024,
            max_headers: front::HYPER_MAX_HEADERS,
            header_timeout: self.idle_timeout,
            write_idle: Duration::from_secs(60),
            drain: Duration::from_secs(8),
        };
        self.pipeline.serve(listener, limits, TOO_MANY, stopped).await;
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_canned_refusal_says_its_length() {
        let text = std::str::from_utf8(super::TOO_MANY).expect("UTF-8");
        let (head, body) = text.split_once("\r\n\r\n").expect("a head");
        assert!(head.ends_with(&format!("Content-Length: {}", body.len())), "{}", body.len());
    }
}
