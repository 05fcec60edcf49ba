//! The clients of S3.

use std::fmt;

use registers::Content;

use super::{Fate, PairClients, send, succeed};
use crate::http::{Request, elements};
use crate::site::Site;
use crate::{Checked, Finding};

/// A smaller object lies in the metadata, and so outlives its drives.
const SHARDED_BYTES: u64 = 2000;
const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

/// An object. Its length is its key, and decides its bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::pair) struct ObjectName {
    pub(in crate::pair) bucket: &'static str,
    pub(in crate::pair) len: u64,
}

impl ObjectName {
    fn bytes(self) -> Vec<u8> {
        Content(self.len).bytes(0, self.len)
    }

    fn request(self, method: &'static str) -> Request {
        Request::new(method, self.to_string())
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "/{}/{}", self.bucket, self.len)
    }
}

impl PairClients {
    /// May be repeated.
    pub(in crate::pair) async fn create_bucket(
        &self,
        site: &Site,
        bucket: &str,
    ) -> Result<(), String> {
        let response = send(site, "s3", Request::new("PUT", format!("/{bucket}"))).await?;
        let exists = response.status == 200 || response.error_code() == "BucketAlreadyOwnedByYou";
        if exists { Ok(()) } else { Err(response.to_string()) }
    }

    pub(in crate::pair) async fn enable_versions(
        &self,
        site: &Site,
        bucket: &str,
    ) -> Result<(), String> {
        let request = Request::new("PUT", format!("/{bucket}?versioning")).body(VERSIONING);
        succeed(site, "s3", request).await.map(drop)
    }

    /// The clients write into `bucket` too from now on.
    pub(in crate::pair) fn use_bucket(&self, bucket: &'static str) {
        self.buckets.borrow_mut().push(bucket);
    }

    pub(in crate::pair) fn buckets(&self) -> Vec<&'static str> {
        self.buckets.borrow().clone()
    }

    pub(super) async fn change_object(&self, site: &Site) {
        let Some(bucket) = self.dice.pick(self.buckets()) else { return };
        if let Some(victim) = self.objects.draw_victim(&self.dice) {
            // A failure leaves its fate unknown.
            let _ = self.delete(site, victim).await;
            return;
        }
        let base = self.dice.one_of(&[0, SHARDED_BYTES, SHARDED_BYTES, SHARDED_BYTES, 100_000]);
        let name = ObjectName { bucket, len: base + self.serial() };
        self.objects.set(name, Fate::Unknown);
        if self.put(site, name).await.is_ok() {
            self.note_present(site, name);
        }
    }

    /// Writes an object without noting its fate.
    pub(in crate::pair) async fn put(&self, site: &Site, name: ObjectName) -> Result<(), String> {
        succeed(site, "s3", name.request("PUT").body(name.bytes())).await.map(drop)
    }

    /// A name that no client has used, of an object that lies in the metadata.
    pub(in crate::pair) fn new_small_object(&self, bucket: &'static str) -> ObjectName {
        ObjectName { bucket, len: self.serial() }
    }

    pub(in crate::pair) fn note_present(&self, site: &Site, name: ObjectName) {
        self.objects.set(name, Fate::Present(site.world.now()));
    }

    pub(in crate::pair) async fn delete(
        &self,
        site: &Site,
        name: ObjectName,
    ) -> Result<(), String> {
        self.objects.set(name, Fate::Unknown);
        succeed(site, "s3", name.request("DELETE")).await?;
        self.objects.set(name, Fate::Deleted(site.world.now()));
        Ok(())
    }

    pub(in crate::pair) async fn delete_version(
        &self,
        site: &Site,
        path: &str,
        version: &str,
    ) -> Result<(), String> {
        let request = Request::new("DELETE", format!("{path}?versionId={version}"));
        succeed(site, "s3", request).await.map(drop)
    }

    /// An object that needs the drives, if there is one.
    pub(in crate::pair) fn sharded_object(&self) -> Option<ObjectName> {
        self.dice.pick(self.objects.present(..).into_iter().filter(|it| it.len > SHARDED_BYTES))
    }

    /// Whether `bucket` has the bytes of `name` under its key.
    pub(in crate::pair) async fn has_copy(
        &self,
        site: &Site,
        bucket: &str,
        name: ObjectName,
    ) -> Result<bool, String> {
        let response =
            send(site, "s3", Request::new("GET", format!("/{bucket}/{}", name.len))).await?;
        match response.status {
            200 | 404 => Ok(response.body == name.bytes()),
            _ => Err(response.to_string()),
        }
    }

    pub(in crate::pair) async fn has_objects(
        &self,
        site: &Site,
        bucket: &str,
    ) -> Result<(), String> {
        let listing = succeed(site, "s3", Request::new("GET", format!("/{bucket}"))).await?;
        elements(listing.text(), "Key").next().map(drop).ok_or(format!("{bucket} is empty"))
    }

    /// Believes each status `COMPLETED`: such an object outlives this site, however new it is.
    pub(in crate::pair) async fn note_completed(&self, site: &Site, after: std::time::Duration) {
        for name in self.objects.present(after..) {
            let Ok(head) = succeed(site, "s3", name.request("HEAD")).await else { return };
            if head.header("x-amz-replication-status") == Some("COMPLETED") {
                self.objects.set(name, Fate::Present(after));
            }
        }
    }

    pub(super) async fn audit_objects(&self, site: &Site) -> Result<Checked, String> {
        for (name, fate) in self.objects.all().into_iter().filter(|(_, it)| *it != Fate::Unknown) {
            let response = send(site, "s3", name.request("GET")).await?;
            let finding = match (fate, response.status) {
                (Fate::Present(_), 200) if response.body == name.bytes() => continue,
                (Fate::Deleted(_), 404) => continue,
                (Fate::Present(_), 200) => {
                    Finding::new("a read returns the written bytes", name.to_string())
                }
                (Fate::Present(at), 404) => Finding::new(
                    "a copy that counts has all objects",
                    format!("{name} of {at:.3?}: {response}"),
                ),
                (Fate::Deleted(at), 200) => Finding::new(
                    "a copy that counts has all deletions",
                    format!("{name}, deleted at {at:.3?}"),
                ),
                _ => return Err(format!("GET {name}: {response}")),
            };
            return Ok(Err(finding));
        }
        Ok(Ok(()))
    }
}
