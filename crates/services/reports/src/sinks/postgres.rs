//! Inserts pages of rows. A statement has only our own names; all values travel in its parameter.
//!
//! The first row with a key stays. A restore of the metadata closes some hours again without their requests, and must
//! not replace their true figures.

use std::error::Error as _;

use outbound::{Endpoint, OutboundClient, OutboundError, OutboundStream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;
use tokio_postgres::{Client, NoTls};

use super::PageSink;
use super::database_url::DatabaseUrl;
use crate::dataset::Dataset;
use crate::error::SinkError;
use crate::record::SinkSecret;
use crate::rows::DATASETS;

/// The protocol's SSLRequest: its length, and the code 80877103.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];
/// A statement that waits for a lock ends before our deadline, and a commit is durable before the cursor passes it.
const SESSION: &str = "SET statement_timeout = '20s'; SET synchronous_commit = on";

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
        client.batch_execute(SESSION).await?;
        for dataset in DATASETS {
            // Even IF NOT EXISTS needs the right to create, which the user of existing tables may lack.
            let (query, table) = ("SELECT to_regclass($1::text) IS NULL", dataset.table());
            let is_missing: bool = client.query_one(query, &[&table]).await?.try_get(0)?;
            if is_missing {
                client.batch_execute(&dataset.create_table()).await?;
            }
        }
        Ok(Self { client, _connection: task })
    }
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
        self.client.execute(insert.as_str(), &[&rows]).await?;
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
