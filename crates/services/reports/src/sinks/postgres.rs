//! Inserts pages of rows. A statement has only our own names; all values travel in its parameter.
//!
//! The first row with a key stays. A restore of the metadata closes some hours again without their requests, and must
//! not replace their true figures.
//!
//! No setting or prepared statement outlives its transaction, because a pooler may pass the session to another program.

use std::error::Error as _;

use outbound::{Endpoint, OutboundClient, OutboundError, OutboundStream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, NoTls, Row};

use super::PageSink;
use super::database_url::DatabaseUrl;
use crate::dataset::Dataset;
use crate::error::SinkError;
use crate::record::SinkSecret;
use crate::rows::DATASETS;

/// The protocol's SSLRequest: its length, and the code 80877103.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];
/// A statement that waits for a lock ends before our deadline, and a commit is durable before the cursor passes it.
const BEGIN: &str = "BEGIN; SET LOCAL statement_timeout = '20s'; SET LOCAL synchronous_commit = on";

pub(super) struct PostgresSink {
    client: Client,
    /// Dropping it closes the socket, even while the server hangs.
    _connection: JoinSet<Result<(), tokio_postgres::Error>>,
}

impl PostgresSink {
    /// Connects through the guard, and creates the tables that are missing.
    pub(super) async fn open(
        outbound: &OutboundClient,
        secret: &SinkSecret,
        clock: &dyn runtime::Clock,
    ) -> Result<Self, SinkError> {
        let url = DatabaseUrl::parse(secret)?;
        let stream = connect(outbound, &url.endpoint, clock).await?;
        let (client, connection) = url.login.connect_raw(stream, NoTls).await?;
        // Otherwise one tenant's tag could stop the report.
        if connection.parameter("server_encoding").is_some_and(|encoding| encoding != "UTF8") {
            return Err(SinkError::Unusable("the database must have the encoding UTF8"));
        }
        let mut task = JoinSet::new();
        task.spawn(connection);
        for dataset in DATASETS {
            // Even IF NOT EXISTS needs the right to create, which the user of existing tables may lack.
            let query = "SELECT 1 WHERE to_regclass($1) IS NOT NULL";
            if transact(&client, query, &dataset.table()).await?.is_empty() {
                let create = dataset.create_table();
                client.batch_execute(&format!("{BEGIN}; {create}; COMMIT")).await?;
            }
        }
        Ok(Self { client, _connection: task })
    }
}

/// Runs a statement in a transaction of its own.
async fn transact(
    client: &Client,
    statement: &str,
    parameter: &str,
) -> Result<Vec<Row>, SinkError> {
    client.batch_execute(BEGIN).await?;
    let result = client.query_typed(statement, &[(&parameter, Type::TEXT)]).await;
    let ended = client.batch_execute(if result.is_ok() { "COMMIT" } else { "ROLLBACK" }).await;
    let rows = result?;
    ended?;
    Ok(rows)
}

async fn connect(
    outbound: &OutboundClient,
    endpoint: &Endpoint,
    clock: &dyn runtime::Clock,
) -> Result<Box<dyn OutboundStream>, SinkError> {
    let mut stream = outbound.guard().connect(endpoint, clock).await?;
    if !endpoint.is_tls {
        return Ok(Box::new(stream));
    }
    let failed = |error| OutboundError::Failed(endpoint.clone(), error);
    stream.write_all(&TLS_REQUEST).await.map_err(failed)?;
    if stream.read_u8().await.map_err(failed)? != b'S' {
        return Err(SinkError::Unusable(
            "PostgreSQL offers no TLS: turn it on, or add ?sslmode=disable and list the host with --allow-outbound",
        ));
    }
    Ok(outbound.start_tls(endpoint, stream).await?)
}

#[async_trait::async_trait]
impl PageSink for PostgresSink {
    async fn send_page(&self, dataset: &Dataset, rows: &str) -> Result<(), SinkError> {
        let (table, columns) = (dataset.table(), dataset.names().join(", "));
        let insert = format!(
            "INSERT INTO {table} ({columns}) SELECT {columns} \
             FROM json_populate_recordset(NULL::{table}, $1::text::json) ON CONFLICT (key) DO NOTHING"
        );
        transact(&self.client, &insert, rows).await?;
        Ok(())
    }
}

impl From<tokio_postgres::Error> for SinkError {
    fn from(error: tokio_postgres::Error) -> Self {
        Self::Postgres(match (error.as_db_error(), error.source()) {
            (Some(refusal), _) => refusal.message().to_owned(),
            (None, Some(cause)) => format!("{error}: {cause}"),
            (None, None) => error.to_string(),
        })
    }
}
