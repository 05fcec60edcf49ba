//! What is looked at before a database is used: each thing that is wrong is refused in one line that says what to
//! do. Here the schema is made, and brought to this program's version.

use deadpool_postgres::Pool;
use kv::KvError;
use tokio_postgres::{Client, Error};

use super::PostgresOptions;
use super::connect;
use super::errors;
use super::schema::{SERVER_MIN, STEPS, TABLES, VERSION};
use super::url::Place;

fn refused(why: String) -> KvError {
    KvError::Unavailable(why)
}

fn failed(error: Error) -> KvError {
    errors::error(&error)
}

/// Checks the server and brings the schema up to date.
pub(super) async fn pass(
    pool: &Pool,
    place: &Place,
    options: &PostgresOptions,
) -> Result<(), KvError> {
    let client = connect::get(pool, options.deadline).await.map_err(|no| explain(no.error()))?;
    check_server(&client).await?;
    make_schema(&client, &place.schema).await?;
    // Two that start at once take turns; what one has made the other finds.
    client
        .batch_execute(
            "BEGIN; SELECT pg_advisory_xact_lock(hashtextextended('undercroft ' || current_schema(), 0))",
        )
        .await
        .map_err(failed)?;
    let passed = match bring_up_to_date(&client, &place.schema).await {
        Ok(()) => check_store(&client, &place.schema, options).await,
        Err(error) => Err(error),
    };
    // A connection whose transaction is open is closed, and with it goes all that was begun.
    if let Err(error) = passed {
        drop(deadpool_postgres::Object::take(client));
        return Err(error);
    }
    client.batch_execute("COMMIT").await.map_err(failed)
}

/// A standby is told from a server that is away.
pub(super) fn explain(error: KvError) -> KvError {
    match error {
        KvError::Unavailable(why) if why.contains("does not allow writes") => refused(
            "the PostgreSQL server is a standby or read-only: name the primary in the URL, or all hosts of the \
             cluster separated by commas"
                .to_owned(),
        ),
        other => other,
    }
}

async fn check_server(client: &Client) -> Result<(), KvError> {
    let row = client
        .query_one(
            "SELECT current_setting('server_version_num')::integer, current_setting('server_version'), \
             current_setting('server_encoding'), pg_is_in_recovery(), current_setting('fsync'), \
             current_setting('full_page_writes')",
            &[],
        )
        .await
        .map_err(failed)?;
    let number: i32 = row.try_get(0).map_err(failed)?;
    let version: String = row.try_get(1).map_err(failed)?;
    let encoding: String = row.try_get(2).map_err(failed)?;
    let in_recovery: bool = row.try_get(3).map_err(failed)?;
    if number < SERVER_MIN {
        return Err(refused(format!(
            "the PostgreSQL server is version {version}, and {} or newer is needed: upgrade it",
            SERVER_MIN / 10_000
        )));
    }
    if encoding != "UTF8" {
        return Err(refused(format!(
            "the PostgreSQL database has the encoding {encoding}, and UTF8 is needed: make another one with \
             CREATE DATABASE … ENCODING 'UTF8' TEMPLATE template0"
        )));
    }
    if in_recovery {
        return Err(explain(refused("does not allow writes".to_owned())));
    }
    for (index, name) in [(4, "fsync"), (5, "full_page_writes")] {
        let value: String = row.try_get(index).map_err(failed)?;
        if value != "on" {
            return Err(refused(format!(
                "the PostgreSQL server runs with {name}={value}, so that a power cut may lose or damage what was \
                 acknowledged: set {name}=on in postgresql.conf and reload"
            )));
        }
    }
    Ok(())
}

async fn make_schema(client: &Client, schema: &str) -> Result<(), KvError> {
    let exists = "SELECT EXISTS (SELECT FROM pg_namespace WHERE nspname = $1), \
        has_database_privilege(current_database(), 'CREATE'), current_user::text, current_database()::text";
    let row = client.query_one(exists, &[&schema]).await.map_err(failed)?;
    let (exists, may): (bool, bool) =
        (row.try_get(0).map_err(failed)?, row.try_get(1).map_err(failed)?);
    let (role, database): (String, String) =
        (row.try_get(2).map_err(failed)?, row.try_get(3).map_err(failed)?);
    if exists {
        return check_schema_rights(client, schema, &role).await;
    }
    if !may {
        return Err(refused(format!(
            "the PostgreSQL role {role} may not make the schema {schema} in the database {database}: run \
             CREATE SCHEMA {schema} AUTHORIZATION {role} there as its owner"
        )));
    }
    // Somebody else who starts at the same moment may be faster.
    match client.batch_execute(&format!("CREATE SCHEMA IF NOT EXISTS {schema}")).await {
        Ok(()) => Ok(()),
        Err(error) if error.code() == Some(&tokio_postgres::error::SqlState::UNIQUE_VIOLATION) => {
            Ok(())
        }
        Err(error) => Err(failed(error)),
    }
}

async fn check_schema_rights(client: &Client, schema: &str, role: &str) -> Result<(), KvError> {
    let row = client
        .query_one(
            "SELECT has_schema_privilege($1, 'USAGE'), has_schema_privilege($1, 'CREATE'), \
             to_regclass($1 || '.store') IS NOT NULL",
            &[&schema],
        )
        .await;
    // Without USAGE the last of these is an error of rights by itself.
    let (usage, create, is_made) = match row {
        Ok(row) => (
            row.try_get(0).map_err(failed)?,
            row.try_get(1).map_err(failed)?,
            row.try_get(2).map_err(failed)?,
        ),
        Err(error)
            if error.code() == Some(&tokio_postgres::error::SqlState::INSUFFICIENT_PRIVILEGE) =>
        {
            (false, false, false)
        }
        Err(error) => return Err(failed(error)),
    };
    if !usage || (!is_made && !create) {
        return Err(refused(format!(
            "the PostgreSQL role {role} may not use the schema {schema}: run \
             GRANT USAGE, CREATE ON SCHEMA {schema} TO {role} as its owner"
        )));
    }
    Ok(())
}

/// Runs the steps that are missing, in the transaction that holds the lock.
async fn bring_up_to_date(client: &Client, schema: &str) -> Result<(), KvError> {
    let made = client
        .query_one("SELECT to_regclass('store') IS NOT NULL, current_user::text", &[])
        .await
        .map_err(failed)?;
    let (is_made, role): (bool, String) =
        (made.try_get(0).map_err(failed)?, made.try_get(1).map_err(failed)?);
    let found = if is_made { stored_version(client, schema, &role).await? } else { 0 };
    if found > VERSION {
        return Err(refused(format!(
            "the PostgreSQL schema {schema} has version {found} and this program knows only up to {VERSION}: use \
             the newer program"
        )));
    }
    if found == VERSION {
        return check_table_rights(client, schema, &role).await;
    }
    for step in STEPS.iter().skip(found.max(0) as usize) {
        client.batch_execute(step).await.map_err(|error| {
            refused(format!(
                "the PostgreSQL schema {schema} cannot be brought to version {VERSION}, and is as it was: {}; if it \
                 holds tables of something else, name another with ?schema=NAME",
                errors::describe(&error)
            ))
        })?;
    }
    client.execute("UPDATE store SET version = $1", &[&VERSION]).await.map(drop).map_err(failed)
}

async fn stored_version(client: &Client, schema: &str, role: &str) -> Result<i32, KvError> {
    let unreadable = |error: Error| {
        if error.code() == Some(&tokio_postgres::error::SqlState::INSUFFICIENT_PRIVILEGE) {
            return missing_rights(schema, role, "store");
        }
        refused(format!(
            "the PostgreSQL schema {schema} holds a table store that is not this program's ({}): name another schema \
             with ?schema=NAME",
            errors::describe(&error)
        ))
    };
    let row = client.query_opt("SELECT version FROM store", &[]).await.map_err(unreadable)?;
    match row {
        Some(row) => row.try_get(0).map_err(unreadable),
        None => Err(KvError::Corrupt(format!(
            "the table {schema}.store has no row: restore a backup of the database"
        ))),
    }
}

fn missing_rights(schema: &str, role: &str, table: &str) -> KvError {
    refused(format!(
        "the PostgreSQL role {role} may not read and write the table {schema}.{table}: run GRANT SELECT, INSERT, \
         UPDATE, DELETE ON ALL TABLES IN SCHEMA {schema} TO {role} as their owner"
    ))
}

async fn check_table_rights(client: &Client, schema: &str, role: &str) -> Result<(), KvError> {
    let tables: Vec<String> = TABLES.iter().map(|table| format!("{schema}.{table}")).collect();
    let lacking = client
        .query_opt(
            "SELECT name FROM unnest($1::text[]) AS name WHERE to_regclass(name) IS NULL OR NOT ( \
             has_table_privilege(name, 'SELECT') AND has_table_privilege(name, 'INSERT') AND \
             has_table_privilege(name, 'UPDATE') AND has_table_privilege(name, 'DELETE')) LIMIT 1",
            &[&tables],
        )
        .await
        .map_err(failed)?;
    let Some(row) = lacking else { return Ok(()) };
    let name: String = row.try_get(0).map_err(failed)?;
    Err(missing_rights(schema, role, name.rsplit('.').next().unwrap_or(&name)))
}

/// What the store's row says of itself.
async fn check_store(
    client: &Client,
    schema: &str,
    options: &PostgresOptions,
) -> Result<(), KvError> {
    let row = client.query_one("SELECT state FROM store", &[]).await.map_err(failed)?;
    let state: String = row.try_get(0).map_err(failed)?;
    if state != "ready" {
        return Err(refused(format!(
            "the PostgreSQL schema {schema} was being filled from another store and is not complete: run DROP SCHEMA \
             {schema} CASCADE, and copy again"
        )));
    }
    match &options.cluster {
        Some(cluster) => belong(client, schema, cluster).await,
        None => Ok(()),
    }
}

/// Notes which cluster the store belongs to, and refuses that of another one.
pub(super) async fn belong(client: &Client, schema: &str, cluster: &str) -> Result<(), KvError> {
    let note = "UPDATE store SET cluster = $1 WHERE cluster IS NULL";
    client.execute(note, &[&cluster]).await.map_err(failed)?;
    let row = client.query_one("SELECT cluster FROM store", &[]).await.map_err(failed)?;
    let found: String = row.try_get(0).map_err(failed)?;
    if found == cluster {
        return Ok(());
    }
    Err(refused(format!(
        "the PostgreSQL schema {schema} belongs to the cluster {found} and this is {cluster}: name another with \
         ?schema=NAME"
    )))
}
