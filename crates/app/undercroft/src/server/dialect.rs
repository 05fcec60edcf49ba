//! Wires MinIO's admin API, and what a start does in its dialect: webhooks from the environment, and buckets from folders.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use api_minio::{MinioAdminConfig, MinioAdminFace};
use container::{DRIVE_FOLDER, MinioSettings};
use control::Control;
use events::{NatsOptions, NewTarget};
use host::places::Mode;
use runtime::disk::{Disk as _, RealDisk};
use runtime::{Progress, Runtime, Worker};
use tenancy::{AccessKey, Credentials, Gate};
use types::BucketName;

use crate::buckets;
use crate::config::ServerConfig;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn admin_face(
    config: &ServerConfig,
    control: &Arc<Control>,
    keys: &Credentials,
) -> Box<dyn front::Face> {
    Box::new(MinioAdminFace::new(MinioAdminConfig {
        control: control.clone(),
        credentials: keys.clone(),
        domains: config.domains.clone(),
        root_is_operator: is_root_operator(config),
    }))
}

/// Runs before the listeners answer, so that the first request finds its bucket.
pub(super) async fn start(
    config: &ServerConfig,
    control: &Control,
    key: &AccessKey,
) -> anyhow::Result<()> {
    let Some(minio) = config.minio.clone() else { return Ok(()) };
    // A standby gets its targets from its primary.
    let takes_writes = control.gate.site_refusal().await?.is_none();
    for it in minio.webhooks.iter().filter(|_| takes_writes).cloned() {
        let failed = format!("the webhook {} of MINIO_NOTIFY_WEBHOOK_* cannot be set", it.name);
        let (tenant, name, url, token) = (key.account, it.name, it.endpoint, it.token);
        let new = NewTarget {
            tenant,
            name,
            url,
            signing_secret: None,
            token,
            nats: NatsOptions::default(),
            is_operators: true,
            replaces: true,
        };
        Box::pin(control.events.add_target(new)).await.context(failed)?;
    }
    let Mode::Serve { data, .. } = &config.mode else { return Ok(()) };
    let volumes = data
        .iter()
        .filter(|drive| drive.ends_with(DRIVE_FOLDER))
        .filter_map(|drive| drive.parent());
    let mut folders = BucketFolders {
        volumes: volumes.map(PathBuf::from).collect(),
        seen: BTreeSet::new(),
        minio,
        key: key.clone(),
        credentials: control.keyring.access_keys.credentials().clone(),
        handles: (control.gate.clone(), control.engine.clone(), control.runtime.clone()),
    };
    folders.step().await.map_err(anyhow::Error::msg)?;
    control.workers.start(folders);
    Ok(())
}

/// Makes a bucket for each folder on the volumes, once in each run. The folders stay as they are.
struct BucketFolders {
    volumes: Vec<PathBuf>,
    seen: BTreeSet<String>,
    minio: MinioSettings,
    key: AccessKey,
    credentials: Credentials,
    handles: (Gate, objects::Engine, Runtime),
}

#[async_trait::async_trait]
impl Worker for BucketFolders {
    fn name(&self) -> &'static str {
        "bucket-folders"
    }

    fn about(&self) -> &'static str {
        "Creates a bucket for each new folder on the volumes, in MinIO's dialect."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let (gate, engine, runtime) = &self.handles;
        let list =
            |dir: &PathBuf| runtime::off_the_runtime(|| RealDisk.list(dir)).unwrap_or_default();
        for (volume, entry) in Vec::from_iter(
            self.volumes.iter().flat_map(|it| list(it).into_iter().map(move |entry| (it, entry))),
        ) {
            let is_new = entry.is_dir && !self.seen.contains(&entry.name);
            let Some(bucket) = BucketName::new(&entry.name).ok().filter(|_| is_new) else {
                continue;
            };
            let refusal = gate.site_refusal().await.map_err(|error| error.to_string())?;
            if refusal.is_some() {
                break;
            }
            self.key.account = self.credentials.present_account(self.key.account);
            let made = buckets::make(
                std::slice::from_ref(&bucket),
                &self.key,
                (gate.clone(), engine),
                Some(&self.minio),
                runtime.clock.now(),
            )
            .await;
            made.map_err(|error| format!("{error:#}"))?;
            let folder = volume.join(&entry.name);
            if list(&folder).iter().any(|it| !it.name.starts_with('.')) {
                tracing::warn!(
                    "the files in {0} are no objects: copy them with `undercroft mirror {0} http://HOST:9000/{bucket}`",
                    folder.display()
                );
            }
            self.seen.insert(entry.name);
        }
        Ok(Progress::Idle(LOOK_INTERVAL))
    }
}

/// Whether the first tenant's root operates the cluster without a record.
pub(super) fn is_root_operator(config: &ServerConfig) -> bool {
    config.minio.is_some() || matches!(config.mode, Mode::Dev { .. })
}
