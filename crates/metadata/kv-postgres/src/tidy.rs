//! Housekeeping that any process of the cluster may do, and one at a time does: the change log is kept within its
//! bounds, and outcomes that were given up are removed.

use std::sync::Arc;
use std::time::Duration;

use deadpool_postgres::Object;
use kv::KvError;
use tokio_postgres::Error;

use super::{PostgresOptions, Shared};

/// How often it is looked.
const EVERY: Duration = Duration::from_secs(10);
/// Rows removed in one transaction.
const ROWS: i64 = 20_000;

/// Whoever holds this does the work; a second one does nothing.
const TRY_LOCK: &str =
    "SELECT pg_try_advisory_xact_lock(hashtextextended('undercroft tidy ' || current_schema(), 0))";

/// The floor rises first: to the newest change that is older than it may be, or behind as many events or bytes as may
/// be kept.
const RAISE: &str = "UPDATE history SET floor = raised.floor FROM ( \
        SELECT max(revision) AS floor FROM ( \
            SELECT revision, at, row_number() OVER newer AS events, \
                sum(octet_length(key) + coalesce(octet_length(value), 0)) OVER newer AS bytes \
            FROM (SELECT * FROM changes ORDER BY revision DESC, number DESC LIMIT $2::bigint + 1) AS newest \
            WINDOW newer AS (ORDER BY revision DESC, number DESC ROWS UNBOUNDED PRECEDING) \
        ) AS kept WHERE events > $2::bigint OR bytes > $3::bigint OR at < now() - make_interval(secs => $1::double precision) \
    ) AS raised WHERE raised.floor > history.floor";

const TRIM: &str = "DELETE FROM changes WHERE (revision, number) IN ( \
        SELECT revision, number FROM changes WHERE revision <= (SELECT floor FROM history) \
        ORDER BY revision, number LIMIT $1::bigint)";

const DROP_OUTCOMES: &str = "DELETE FROM outcomes WHERE (session, slot) IN ( \
        SELECT o.session, o.slot FROM sessions s JOIN outcomes o ON o.session = s.id \
        WHERE s.ended IS NOT NULL AND s.floor > s.last_sequence LIMIT $1::bigint)";

/// Looks after the tables until the engine is closed.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut closed = shared.closed.subscribe();
    loop {
        tokio::select! {
            () = shared.clock.sleep(EVERY) => {}
            _ = runtime::until(&mut closed, |closed| *closed) => return,
        }
        if let Err(error) = once(&shared).await {
            tracing::debug!(%error, "the tables in PostgreSQL were not tidied; trying again later");
        }
    }
}

/// Does what there is to do.
pub(super) async fn once(shared: &Shared) -> Result<(), KvError> {
    loop {
        let options = shared.options.clone();
        let removed = shared
            .work(move |client| {
                let options = options.clone();
                async move { round(&client, &options).await }
            })
            .await?;
        if removed < ROWS as u64 {
            return Ok(());
        }
    }
}

/// One transaction; how many rows it removed.
async fn round(client: &Object, options: &PostgresOptions) -> Result<u64, Error> {
    let age = options.history_age.as_secs_f64();
    let (events, bytes) = (options.history_events as i64, options.history_bytes as i64);
    client.batch_execute("BEGIN").await?;
    let done = async {
        if !client.query_one(TRY_LOCK, &[]).await?.try_get::<_, bool>(0)? {
            return Ok(0);
        }
        client.execute(RAISE, &[&age, &events, &bytes]).await?;
        let changes = client.execute(TRIM, &[&ROWS]).await?;
        let outcomes = client.execute(DROP_OUTCOMES, &[&ROWS]).await?;
        Ok(changes.max(outcomes))
    }
    .await;
    // After an error the connection is closed, and the transaction with it.
    if done.is_ok() {
        client.batch_execute("COMMIT").await?;
    }
    done
}
