//! The query of health. It reads what requests read, and finds what stops commits without making one.

use deadpool_postgres::Object;
use tokio_postgres::Error;

/// Its columns are the size, one for each of [`OBSTACLES`], and a read of a record.
const PROBE: &str = "
    WITH stuck AS (
        SELECT wait_event, wait_event_type FROM pg_stat_activity
        WHERE datname = current_database() AND state = 'active' AND query_start < now() - interval '3 s'
            AND pid IN (SELECT pid FROM pg_locks WHERE relation = 'store'::regclass AND mode = 'RowShareLock'))
    SELECT
        (SELECT coalesce(sum(pg_total_relation_size(oid)), 0)::bigint FROM pg_class
            WHERE relnamespace = current_schema()::regnamespace AND relkind = 'r'),
        EXISTS (SELECT FROM unnest(ARRAY['store', 'records', 'long_records', 'sessions', 'outcomes', 'changes']) AS name,
            unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS needed WHERE NOT has_table_privilege(name, needed)),
        EXISTS (SELECT FROM stuck WHERE wait_event = 'SyncRep')
            OR (current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') <> 'local'
                AND current_setting('max_wal_senders') <> '0' AND NOT EXISTS (SELECT FROM pg_stat_replication)),
        EXISTS (SELECT FROM stuck WHERE wait_event_type = 'Lock'),
        -- This session has overridden the setting, but it makes each new connection fail.
        EXISTS (SELECT FROM pg_settings WHERE name = 'default_transaction_read_only' AND reset_val = 'on'),
        EXISTS (SELECT FROM all_records WHERE key = '/cluster')
    FROM store";

const OBSTACLES: [&str; 4] = [
    "its PostgreSQL role may not write: grant SELECT, INSERT, UPDATE and DELETE on all tables of the schema",
    "commits wait for a synchronous standby of PostgreSQL: bring it back, or change synchronous_standby_names",
    "commits wait for a lock in PostgreSQL: find its holder with pg_blocking_pids, and end it",
    "PostgreSQL is read-only: check its free space, and turn default_transaction_read_only off",
];

pub(super) struct ServerState {
    pub(super) disk_bytes: u64,
    /// Why commits fail, with the remedy.
    pub(super) obstacle: Option<&'static str>,
}

pub(super) async fn run(client: &Object) -> Result<ServerState, Error> {
    let statement = client.prepare_cached(PROBE).await?;
    let row = client.query_one(&statement, &[]).await?;
    let disk_bytes = row.try_get::<_, i64>(0)?.max(0) as u64;
    for (index, obstacle) in OBSTACLES.into_iter().enumerate() {
        if row.try_get::<_, bool>(index + 1)? {
            return Ok(ServerState { disk_bytes, obstacle: Some(obstacle) });
        }
    }
    Ok(ServerState { disk_bytes, obstacle: None })
}
