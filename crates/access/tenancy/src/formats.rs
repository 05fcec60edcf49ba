//! The format that the cluster uses. Identities, policies and ACLs need format 2, because a program of format 1 would ignore their limits.

use kv::{Kv, KvError, control};
use serde::Deserialize;

/// The field of `/version` that matters here; `membership` owns the record.
#[derive(Deserialize)]
struct ClusterVersion {
    uses: u32,
}

/// Whether the cluster uses format 2 or a later one.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn is_format_2(kv: &dyn Kv) -> Result<bool, KvError> {
    uses_at_least(kv, 2).await
}

/// Whether the cluster uses format 3 or a later one.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn is_format_3(kv: &dyn Kv) -> Result<bool, KvError> {
    uses_at_least(kv, 3).await
}

/// Whether the cluster uses format 4 or a later one.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn is_format_4(kv: &dyn Kv) -> Result<bool, KvError> {
    uses_at_least(kv, 4).await
}

/// Whether the cluster uses format 5 or a later one.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn is_format_5(kv: &dyn Kv) -> Result<bool, KvError> {
    uses_at_least(kv, 5).await
}

async fn uses_at_least(kv: &dyn Kv, format: u32) -> Result<bool, KvError> {
    let found = control::read::<ClusterVersion>(kv, &control::VERSION.key(&[])?).await?;
    Ok(found.is_some_and(|(version, _)| version.uses >= format))
}
