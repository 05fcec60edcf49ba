//! The operator of replicated buckets, as docs/operate/replication.md and restore.md describe.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use serde_json::Value;

use super::clients::ObjectName;
use super::disasters::SavedFiles;
use super::{BACKUP_BUCKET, KEY_FILE, Pair, Relation, Side};
use crate::{Checked, Finding};

const BUCKETS: [&str; 3] = ["docs", "later", "latest"];
/// At the target: the objects that `mirror` brings.
const OLD_BUCKET: &str = "old";
/// At the source: their copies.
const IMPORT_BUCKET: &str = "imported";
/// They are so old by then that their dates lie clearly before any backup.
const IMPORT_AGE: Duration = Duration::from_secs(70);
const RECOVERED: &str = "a recovery returns what the target has confirmed";

/// What is lost.
#[derive(Clone, Copy, Debug)]
enum Disaster {
    SourceSite,
    SourceBytes,
    TargetBytes,
}

struct ReplicationOperator<'a> {
    pair: &'a Pair,
    source: &'a Side,
    target: &'a Side,
    /// The target has all changes up to this time, as `replicate list` has said.
    confirmed: Cell<Duration>,
    /// Those that `mirror` has not brought yet.
    old_objects: RefCell<Vec<ObjectName>>,
    old_since: Cell<Duration>,
}

impl Pair {
    pub(super) async fn operate_replication(&self) -> Checked {
        let [source, target] = &self.sides;
        let operator = ReplicationOperator {
            pair: self,
            source,
            target,
            confirmed: Cell::default(),
            old_objects: RefCell::default(),
            old_since: Cell::default(),
        };
        operator.set_up().await?;
        let disasters = [
            Disaster::SourceSite,
            Disaster::SourceSite,
            Disaster::SourceBytes,
            Disaster::TargetBytes,
        ];
        for _ in 0..self.dice.within(1..=2) {
            self.sleep(self.dice.up_to(Duration::from_secs(15))).await;
            // The former release has the faults that these disasters reveal.
            self.upgrade(source).await?;
            self.tend_keys().await?;
            operator.survive(self.dice.one_of(&disasters)).await?;
        }
        self.line.end();
        operator.end().await
    }
}

impl ReplicationOperator<'_> {
    async fn set_up(&self) -> Checked {
        let Pair { clients, .. } = self.pair;
        let site = &self.target.site;
        let old = [(); 2].map(|()| clients.new_small_object(OLD_BUCKET));
        self.pair
            .until("for the buckets of the target", async || {
                clients.create_bucket(site, BACKUP_BUCKET).await?;
                clients.create_bucket(site, OLD_BUCKET).await?;
                clients.enable_versions(site, OLD_BUCKET).await?;
                for name in old {
                    clients.put(site, name).await?;
                }
                Ok(())
            })
            .await?;
        self.old_objects.replace(old.to_vec());
        self.old_since.set(self.pair.now());
        self.link(IMPORT_BUCKET).await?;
        self.add_bucket().await
    }

    fn linked_buckets(&self) -> Vec<&'static str> {
        [self.pair.clients.buckets(), vec![IMPORT_BUCKET]].concat()
    }

    async fn add_bucket(&self) -> Checked {
        let bucket = BUCKETS[self.pair.clients.buckets().len()];
        self.link(bucket).await?;
        self.pair.clients.use_bucket(bucket);
        Ok(())
    }

    /// Creates a bucket and its link, unless the source has them.
    async fn link(&self, bucket: &str) -> Checked {
        let to = format!("{}/{bucket}", self.target.url());
        let line = format!("replicate add {bucket} --to {to} --key-file {KEY_FILE} --keep-deleted");
        self.pair
            .until(&format!("for the link of {bucket}"), async || {
                let links = self.links().await?;
                let link = links.iter().find(|link| link["bucket"] == bucket);
                if link.is_some_and(|link| link["state"] != "unused") {
                    return Ok(());
                }
                self.pair.clients.create_bucket(&self.source.site, bucket).await?;
                let replace = if link.is_some() { " --replace" } else { "" };
                self.source.run(&format!("{line}{replace}")).await.map(drop)
            })
            .await
    }

    async fn links(&self) -> Result<Vec<Value>, String> {
        let links = self.source.ask("/v1/replication").await;
        links.as_array().cloned().ok_or(links.to_string())
    }

    /// Waits until all links say that the target has everything. The clients must be paused.
    async fn await_copy(&self) -> Checked {
        let began = self.pair.now();
        let is_current = |link: &Value| {
            link["state"] == "current" && link["pending"] == 0 && link["failed"] == 0
        };
        self.pair
            .until("for the target to catch up", async || {
                match self.links().await?.into_iter().find(|link| !is_current(link)) {
                    Some(link) => Err(link.to_string()),
                    None => Ok(()),
                }
            })
            .await?;
        self.confirmed.set(began);
        Ok(())
    }

    async fn survive(&self, disaster: Disaster) -> Checked {
        let pair = self.pair;
        pair.step(format_args!("the next disaster: {disaster:?}"));
        match disaster {
            Disaster::SourceBytes if self.source.can_lose_only_bytes() => {
                let _paused = pair.clients.pause().await;
                self.await_copy().await?;
                pair.lose_bytes(self.source).await?;
                let healed = async || pair.clients.audit(&self.source.site).await;
                pair.until("for the refill", healed).await??;
                self.await_health(self.source).await
            }
            // The backups at the target have no second copy.
            Disaster::TargetBytes
                if self.target.can_lose_only_bytes() && pair.relation == Relation::Target =>
            {
                self.lose_bytes_of_target().await
            }
            _ => self.lose_source().await,
        }
    }

    async fn await_health(&self, side: &Side) -> Checked {
        self.pair.until("for health", async || side.is_healthy().await).await
    }

    async fn lose_bytes_of_target(&self) -> Checked {
        let pair = self.pair;
        let _paused = pair.clients.pause().await;
        self.await_copy().await?;
        self.await_health(self.source).await?;
        pair.lose_bytes(self.target).await?;
        for bucket in self.linked_buckets() {
            pair.until("for a verified target", async || {
                let Err(said) = self.source.run(&format!("replicate verify {bucket}")).await else {
                    return Ok(());
                };
                self.source.run(&format!("replicate resync {bucket}")).await?;
                Err(said)
            })
            .await?;
        }
        pair.audit(self.target, "a verified target can be read").await
    }

    async fn lose_source(&self) -> Checked {
        let pair = self.pair;
        let imports = pair.dice.happens(0.4) && !self.old_objects.borrow().is_empty();
        if imports {
            pair.sleep((self.old_since.get() + IMPORT_AGE).saturating_sub(pair.now())).await;
        }
        let saved = pair.save(self.source).await?;
        if imports {
            self.import().await?;
        }
        if pair.dice.happens(0.4) {
            self.add_bucket().await?;
        }
        pair.sleep(pair.dice.up_to(Duration::from_secs(10))).await;

        let paused = pair.clients.pause().await;
        let is_complete = self.prepare_for_loss(&saved).await?;
        pair.clients.forget_after(self.confirmed.get());
        pair.rebuild(self.source, &saved).await?;
        for bucket in self.linked_buckets() {
            self.link(bucket).await?;
        }
        let recovered = pair.recover_objects(self.source).await?;
        if let Some([path, _]) = recovered.missing.first().filter(|_| is_complete) {
            return Err(Finding::new(
                "a drill tells what a recovery returns",
                format!("{path} is missing"),
            ));
        }
        pair.audit(self.source, RECOVERED).await?;
        for [path, version] in &recovered.missing {
            let delete =
                async || pair.clients.delete_version(&self.source.site, path, version).await;
            pair.until("for the deletion of a lost version", delete).await?;
        }
        pair.reconcile(self.source).await?;
        drop(paused);
        Ok(())
    }

    /// Learns what the target has. Returns whether a drill has promised every version of the backup.
    async fn prepare_for_loss(&self, saved: &SavedFiles) -> Checked<bool> {
        let pair = self.pair;
        if pair.dice.happens(0.6) {
            self.await_copy().await?;
        } else {
            pair.clients.note_completed(&self.source.site, self.confirmed.get()).await;
        }
        // A schedule may write a newer backup after the drill.
        let is_promised = pair.relation == Relation::Target && pair.drill(self.source, saved).await;
        if is_promised {
            pair.count("a drill promises everything");
        }
        Ok(is_promised)
    }

    async fn import(&self) -> Checked {
        let from = format!("{}/{OLD_BUCKET}", self.target.url());
        let to = format!("{}/{IMPORT_BUCKET}", self.source.url());
        let line =
            format!("mirror {from} {to} --from-key-file {KEY_FILE} --to-key-file {KEY_FILE}");
        self.pair.insist(self.source, &line).await?;
        self.pair.count("old versions are imported after a backup");
        for name in self.old_objects.take() {
            self.pair
                .clients
                .note_present(&self.source.site, ObjectName { bucket: IMPORT_BUCKET, ..name });
        }
        Ok(())
    }

    async fn end(&self) -> Checked {
        let pair = self.pair;
        let _paused = pair.clients.pause().await;
        self.await_copy().await?;
        for side in &pair.sides {
            self.await_health(side).await?;
            pair.audit(side, "both healthy sites have all data").await?;
        }
        Ok(())
    }
}
