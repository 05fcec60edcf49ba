//! The records that a start writes before it serves.

use std::sync::Arc;

use anyhow::Context;
use control::deleted_tenants::TenantSweeper;
use host::keyring::{Secrets, record_root_keys};
use host::secrets::{KEYS, Keys};
use kv::lease::BatchIds;
use objects::Engine;
use runtime::Workers;
use tenancy::Credentials;

use super::Start;
use crate::buckets;
use crate::config::ServerConfig;
use crate::identities::Identities;

/// Brings the records up to date with this start: accounts, holds and the buckets of the settings. A standby gets its
/// accounts, buckets and KMS keys from its primary instead.
pub(super) async fn prepare_records(
    config: &ServerConfig,
    start: &Start<'_>,
    keys: &mut Keys,
    engine: &Engine,
    workers: &Workers,
) -> anyhow::Result<(Secrets, Identities)> {
    let secrets = secrets(config, start, &keys.credentials, engine.clone()).await?;
    let Start { cluster, runtime, .. } = *start;
    keys.first.account = keys.credentials.present_account(keys.first.account);
    let refusal = tenancy::site::refusal(&*cluster.kv).await;
    let takes_writes = refusal.context("the role of this site cannot be read")?.is_none();
    // New access keys must be durable before their account is: a cluster with accounts never makes keys.
    workers.start(cluster.keep_copies(engine.clone(), secrets.files.clone()).await?);
    let sweeper = TenantSweeper {
        kv: cluster.kv.clone(),
        runtime: runtime.clone(),
        writer: secrets.writer.clone(),
    };
    for account in keys.credentials.accounts().filter(|_| takes_writes) {
        sweeper
            .clear(account)
            .await
            .context("the records of a deleted tenant cannot be removed")?;
        let (id, now) = (engine.next_batch_id(), runtime.clock.now());
        let made = tenancy::account::ensure(&*cluster.kv, id, account, now).await;
        made.context("the accounts cannot be recorded")?;
    }
    if let Err(error) = keep_root_keys(config, start, &secrets).await {
        tracing::warn!("backups lack root's access keys until the next start: {error:#}");
    }
    if let Err(error) = engine.drop_ended_holds().await {
        tracing::warn!(%error, "holds on collection that have ended stay listed");
    }
    let identities =
        Identities::new(config, start.cluster, start.runtime, &secrets, start.auditing)?;
    let (gate, now) = (identities.gate.clone(), start.runtime.clock.now());
    if takes_writes {
        let minio = config.minio.as_ref();
        buckets::make(&config.buckets, &keys.first, (gate, engine), minio, now).await?;
        config.kms.create_keys(engine, keys.first.account).await?;
    }
    if let Some(is_on) = config.kms.encrypts_by_default() {
        control::encryption::switch::apply_setting(engine, &identities.gate, is_on, now).await?;
    }
    Ok((secrets, identities))
}

/// Puts root's access keys into the records, and so into backups. A file that the operator names is copied nowhere.
async fn keep_root_keys(
    config: &ServerConfig,
    start: &Start<'_>,
    secrets: &Secrets,
) -> anyhow::Result<()> {
    let kv = &*start.cluster.kv;
    if !tenancy::formats::is_format_3(kv).await? {
        return Ok(());
    }
    let file = start.cluster.maker.files().get(KEYS).filter(|_| !config.has_own_credentials);
    let text = file.as_ref().map(|text| text.as_str());
    record_root_keys(kv, &secrets.writer, &secrets.keychain, text).await
}

/// Opens the keyring, and the access keys that are sealed under it.
async fn secrets(
    config: &ServerConfig,
    start: &Start<'_>,
    credentials: &Credentials,
    engine: Engine,
) -> anyhow::Result<Secrets> {
    let Start { cluster, runtime, .. } = *start;
    let files = cluster.keyring_files(config.keyring.clone(), start.shares.clone(), engine.clone());
    let writer: BatchIds = Arc::new(move || engine.next_batch_id());
    Secrets::open(cluster.kv.clone(), runtime, writer, credentials.clone(), files).await
}
