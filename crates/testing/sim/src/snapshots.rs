//! A client that takes, reads, forks and deletes snapshots, and removes old versions as a lifecycle rule would. What a
//! snapshot shows counts as a read at the time at which it was taken.

use std::sync::Arc;
use std::time::Duration;

use objects::*;
use parking_lot::Mutex;
use types::BucketName;

use crate::clients::{BUCKET, COPIED, Client, No, PUT, Way, denied, no};
use crate::content::Content;
use crate::gateway::Gateway;
use registers::What;

const WORK_MAX: Duration = Duration::from_secs(600);

#[derive(Clone)]
pub(crate) struct SnapshotClient {
    client: Client,
    taken: Arc<Mutex<Vec<TakenSnapshot>>>,
}

#[derive(Clone, Copy)]
struct TakenSnapshot {
    id: u64,
    /// The moments of its request and of the answer.
    between: (u64, u64),
}

impl SnapshotClient {
    pub(crate) fn new(client: Client) -> Self {
        Self { client, taken: Arc::default() }
    }

    /// Asks for this many things.
    pub(crate) async fn run(self, requests: u64) {
        let (cluster, env) = (&self.client.cluster, &self.client.cluster.env);
        for number in 0..requests {
            env.dawdle(Duration::from_secs(1)).await;
            let gateway = &cluster.gateways[env.dice.below(cluster.gateways.len() as u64) as usize];
            let Some(way) = self.client.way(gateway) else { continue };
            let (this, choice) = (self.clone(), env.dice.below(10));
            let old = env.dice.pick(&self.taken.lock());
            let request = async move {
                match (choice, old) {
                    (0..3, _) | (_, None) => this.take(&way).await,
                    (3..6, _) => expire(&way).await,
                    (6..8, Some(old)) => this.read(&way, old).await,
                    (8, Some(old)) => this.fork(&way, old, number).await,
                    (_, Some(old)) => this.delete(&way, old.id).await,
                }
            };
            _ = self.client.send(gateway, format!("snapshots {choice}"), request).await;
        }
    }

    async fn take(&self, way: &Way) -> Result<(), No> {
        _ = way.engine.put_versioning(way.bucket(BUCKET).await?, true).await;
        let history = &self.client.cluster.history;
        let began = history.begin();
        let id = way.engine.create_snapshot(way.bucket(BUCKET).await?, "").await.map_err(no)?.id;
        self.taken.lock().push(TakenSnapshot { id, between: (began, history.begin()) });
        Ok(())
    }

    async fn read(&self, way: &Way, taken: TakenSnapshot) -> Result<(), No> {
        for key in PUT.into_iter().chain(COPIED) {
            let proof = ReadProof::in_snapshot(way.object(key).await?, &taken.id.to_string());
            let seen = match way.engine.get_object(proof, GetRequest::default()).await {
                Ok(found) => {
                    let content = Content(found.info.len);
                    way.read(key, found).await.map(|()| Some(content))?
                }
                Err(GetError::Failure(failure)) => return Err(no(failure)),
                Err(_) => None,
            };
            self.client.cluster.history.done_between(key, taken.between, What::Saw(seen));
        }
        Ok(())
    }

    async fn fork(&self, way: &Way, taken: TakenSnapshot, number: u64) -> Result<(), No> {
        let (name, context) = (format!("fork-{number}"), Default::default());
        let bucket = |name| BucketName::new(name).expect("a name");
        let new = way
            .gate
            .authorize(&self.client.principal, bucket(&name), &context)
            .await
            .map_err(denied)?;
        let source = way.gate.for_operator(bucket(BUCKET)).await.map_err(denied)?;
        let fork = way
            .engine
            .fork_bucket(new, BucketSetup::default(), source, Some(&taken.id.to_string()), None)
            .await;
        let fork = fork.map_err(|error| No::Refused(error.to_string()))?;
        way.engine.finish_snapshot_work(fork.id, &way.gate, WORK_MAX).await.map_err(no)?;
        let request = ListRequest { max: 1000, ..ListRequest::default() };
        let page = way.engine.list_objects(way.bucket(&name).await?, request).await.map_err(no)?;
        for key in PUT.into_iter().chain(COPIED) {
            let seen = page.objects.iter().find(|it| it.key == key).map(|it| Content(it.len));
            self.client.cluster.history.done_between(key, taken.between, What::Saw(seen));
        }
        Ok(())
    }

    async fn delete(&self, way: &Way, id: u64) -> Result<(), No> {
        self.taken.lock().retain(|it| it.id != id);
        way.engine.delete_snapshot(way.bucket(BUCKET).await?, &id.to_string()).await.map_err(no)?;
        finish_work(way).await
    }

    /// Reads all snapshots, deletes them, and expects that they keep nothing. To be called when there are no faults.
    pub(crate) async fn end(&self, gateway: &Gateway) -> Result<(), String> {
        let way = self.client.way(gateway).ok_or("no gateway runs")?;
        let kept = async {
            let taken = self.taken.lock().clone();
            for taken in taken {
                self.read(&way, taken).await?;
            }
            finish_work(&way).await?;
            for listed in way.engine.list_snapshots(way.bucket(BUCKET).await?).await.map_err(no)? {
                self.delete(&way, listed.id).await?;
            }
            way.engine.bucket_usage_of(&BucketName::new(BUCKET).expect("a name")).await.map_err(no)
        };
        match kept
            .await
            .map_err(|why| format!("the snapshots cannot be read and deleted: {why:?}"))?
            .kept
            .count
        {
            0 => Ok(()),
            count => Err(format!("{count} versions are kept without a snapshot")),
        }
    }
}

async fn finish_work(way: &Way) -> Result<(), No> {
    for work in way.engine.snapshot_work().await.map_err(no)? {
        way.engine.finish_snapshot_work(work.bucket, &way.gate, WORK_MAX).await.map_err(no)?;
    }
    Ok(())
}

/// Removes the noncurrent versions. The null version stays, because its name can pass to a current one.
async fn expire(way: &Way) -> Result<(), No> {
    let list = ListRequest { max: 1000, ..ListRequest::default() };
    let request = VersionsRequest { list, after_version: None };
    let page = way.engine.list_versions(way.bucket(BUCKET).await?, request).await.map_err(no)?;
    for old in page.versions.iter().filter(|it| !it.is_latest && it.name != VersionName::Null) {
        let proof = VersionProof::Named(way.object(old.key()).await?, old.name);
        let request = DeleteRequest {
            proof,
            conditions: DeleteConditions::default(),
            bypass: None,
            reader: None,
        };
        way.engine.delete_object(request).await.map_err(no)?;
    }
    Ok(())
}
