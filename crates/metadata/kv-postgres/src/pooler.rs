//! Detects a pooler that shares the server's sessions among its clients.
//!
//! Our settings, prepared statements and `LISTEN` belong to a session. The check runs before any of them, so that it
//! leaves nothing to the pooler's other clients.

use kv::KvError;
use tokio::task::JoinSet;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::connect::Dialer;
use crate::{errors, gate};

pub(super) const REFUSAL: &str = "the PostgreSQL URL leads to a pooler in transaction or statement mode: name the \
    server itself, or a pool in session mode";

/// A pooler that rotates its sessions changes that of one client. One that reuses the last gives it to two clients.
pub(super) async fn refuse_shared_sessions(dialer: &Dialer) -> Result<(), KvError> {
    // Dropping it closes the sockets, even while the server hangs.
    let mut connections = JoinSet::new();
    let mut clients = Vec::new();
    for _ in 0..2 {
        let (client, connection) = dialer.dial().await.map_err(|no| gate::explain(no.error()))?;
        connections.spawn(connection);
        clients.push(client);
    }
    let first = session_of(&clients[0]).await?;
    let again = session_of(&clients[0]).await?;
    let other = session_of(&clients[1]).await?;
    drop(clients);
    while connections.join_next().await.is_some() {}
    if first == again && first != other {
        Ok(())
    } else {
        Err(KvError::Unavailable(REFUSAL.to_owned()))
    }
}

async fn session_of(client: &Client) -> Result<Option<String>, KvError> {
    let answer = client.simple_query("SELECT pg_backend_pid()").await;
    let messages = answer.map_err(|error| errors::error(&error))?;
    Ok(messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.try_get(0).ok()?.map(str::to_owned),
        _ => None,
    }))
}
