//! Everything that a client can read of a site, by the engine's ordinary reads.

use bytes::Bytes;
use futures::TryStreamExt as _;
use objects::*;
use tenancy::action::{GetBucketAcl, GetBucketTagging, GetObject};

use super::site::{Site, name};

impl Site {
    pub(super) async fn bucket_names(&self) -> Vec<String> {
        let listed = self.engine.list_buckets(self.on_account().await, "", None, 1000).await;
        listed.expect("the buckets").0.iter().map(|bucket| bucket.name.to_string()).collect()
    }

    pub(super) async fn versions(&self, bucket: &str) -> Vec<ListedVersion> {
        let list = ListRequest { max: 1000, ..ListRequest::default() };
        let request = VersionsRequest { list, after_version: None };
        let page = self
            .engine
            .list_versions(self.on_bucket(bucket).await, request)
            .await
            .expect("the versions");
        assert_eq!(page.next, None);
        page.versions
    }

    /// The current object's bytes.
    pub(super) async fn get(&self, bucket: &str, key: &str) -> Option<Bytes> {
        match self
            .engine
            .get_object(self.on::<GetObject>(bucket, key).await, GetRequest::default())
            .await
        {
            Ok(found) => Some(read(found).await),
            Err(GetError::NoSuchKey | GetError::DeleteMarker { .. }) => None,
            Err(error) => panic!("{bucket}/{key}: {error}"),
        }
    }

    /// The key and the bytes of each version that is no delete marker.
    pub(super) async fn contents(&self, bucket: &str) -> Vec<(String, Bytes)> {
        let mut all = Vec::new();
        for version in self.versions(bucket).await {
            if let VersionEntry::Object(object) = version.entry {
                let proof = self.on_version::<GetObject>(bucket, &object.key, version.name).await;
                let found =
                    self.engine.get_object(proof, GetRequest::default()).await.expect("a version");
                all.push((object.key, read(found).await));
            }
        }
        all
    }

    /// One line for each bucket and version, but for those under clients' keys.
    pub(super) async fn view(&self) -> Vec<String> {
        let (buckets, _) = self
            .engine
            .list_buckets(self.on_account().await, "", None, 1000)
            .await
            .expect("a list");
        let mut lines = Vec::new();
        for bucket in buckets {
            let settings = self.settings(bucket.name.as_str()).await;
            lines.push(format!(
                "{} {} {:?} {settings}",
                bucket.name, bucket.owner, bucket.created_at
            ));
            lines.extend(self.view_versions(bucket.name.as_str()).await);
        }
        lines
    }

    pub(super) async fn view_versions(&self, bucket: &str) -> Vec<String> {
        let mut lines = Vec::new();
        for version in self.versions(bucket).await {
            let facts = match &version.entry {
                VersionEntry::Object(_) => self.facts(bucket, &version).await,
                VersionEntry::Marker { last_modified, .. } => {
                    Some(format!("marker {last_modified:?}"))
                }
            };
            let line =
                |facts| format!("{} {} {} {facts}", version.key(), version.name, version.is_latest);
            lines.extend(facts.map(line));
        }
        lines
    }

    async fn settings(&self, bucket: &str) -> String {
        let engine = &self.engine;
        let usage = engine.bucket_usage_of(&name(bucket)).await.expect("the usage");
        let settings = [
            format!("{:?}", engine.get_versioning(self.on_bucket(bucket).await).await),
            format!("{:?}", engine.lock_configuration(self.on_bucket(bucket).await).await),
            format!(
                "{:?}",
                engine.bucket_access(self.on_bucket::<GetBucketAcl>(bucket).await).await
            ),
            format!(
                "{:?}",
                engine.bucket_tags(self.on_bucket::<GetBucketTagging>(bucket).await).await
            ),
            format!("{:?}", engine.get_lifecycle(self.on_bucket(bucket).await).await),
            format!("{:?}", engine.bucket_encryption(self.on_bucket(bucket).await).await),
            format!("{:?}", engine.notification_rules(self.on_bucket(bucket).await).await),
            format!("{:?}", usage.quota),
        ];
        settings.join(" ")
    }

    async fn facts(&self, bucket: &str, version: &ListedVersion) -> Option<String> {
        let proof = || self.on_version::<GetObject>(bucket, version.key(), version.name);
        let found = match self.engine.get_object(proof().await, GetRequest::default()).await {
            Err(GetError::Failure(Failure::Seal(SealError::KeyRequired))) => return None,
            found => found.expect("a version"),
        };
        let mut info = found.info.clone();
        // Each site counts its own revisions.
        info.revision = types::Revision(0);
        // Each site counts its own running time.
        info.lock.retention.iter_mut().for_each(|retention| retention.deadline_ms = 0);
        let digest = ChecksumValue::of(ChecksumAlgorithm::Crc32, &read(found).await);
        let page = Some(PartsAfter { after: 0, max: 1000 });
        let attributes =
            self.engine.object_attributes(proof().await, Default::default(), page, None).await;
        Some(format!("{info:?} {digest:?} {:?}", attributes.expect("the parts").parts))
    }
}

async fn read(found: GetResult) -> Bytes {
    let pieces: Vec<Bytes> = found.body.try_collect().await.expect("the body");
    pieces.concat().into()
}
