//! Carries the settings of buckets over.
//!
//! Versioning, the lock and encryption come before the objects. All else comes after them: a lifecycle rule would
//! delete from a half-filled bucket, a quota would stop the copy, and notifications would announce it.

use bytes::Bytes;
use http::Method;
use minio_forms::policy::{PolicyPlace, translate, without_anonymous_tests};
use quick_xml::Reader;
use quick_xml::events::Event;
use serde_json::{Value, json};

use crate::fault::{FaultKind, MirrorResult, retry};
use crate::report::{Findings, Severity};
use crate::run::{BucketPair, MirrorJob};
use crate::stores::server::ServerStore;
use crate::stores::{MirrorTarget, ObjectStore as _, StoreKind};

/// The settings that follow the objects, in order.
const LATE: [&str; 11] = [
    "tagging",
    "publicAccessBlock",
    "policy",
    "cors",
    "website",
    "logging",
    "object-lock",
    "quota",
    "notification",
    "versioning",
    "lifecycle",
];
/// A bucket that lacks one of these has none. For the others, a server answers with its default.
const REMOVABLE: [&str; 5] = ["tagging", "policy", "cors", "website", "lifecycle"];

/// The values of a document by their paths, in order. Servers spell one setting in different ways, but agree on these.
fn leaves(document: &[u8]) -> Vec<(String, String)> {
    fn of_json(path: &str, value: &Value, all: &mut Vec<(String, String)>) {
        match value {
            Value::Object(fields) => {
                fields.iter().for_each(|(name, it)| of_json(&format!("{path}/{name}"), it, all))
            }
            // MinIO lists actions in any order.
            Value::Array(items) if items.iter().all(Value::is_string) => {
                items.iter().for_each(|it| of_json(path, it, all))
            }
            Value::Array(items) => items
                .iter()
                .enumerate()
                .for_each(|(at, it)| of_json(&format!("{path}/{at}"), it, all)),
            other => all.push((
                path.to_owned(),
                other.as_str().map_or_else(|| other.to_string(), str::to_owned),
            )),
        }
    }
    let (mut all, mut path, mut reader) = (Vec::new(), Vec::new(), Reader::from_reader(document));
    match serde_json::from_slice(document) {
        Ok(value) => of_json("", &value, &mut all),
        Err(_) => loop {
            match reader.read_event() {
                Ok(Event::Start(tag)) => {
                    path.push(String::from_utf8_lossy(tag.local_name().as_ref()).into_owned())
                }
                Ok(Event::End(_)) => drop(path.pop()),
                Ok(Event::Text(text)) => all.push((
                    path.get(1..).unwrap_or_default().join("/"),
                    String::from_utf8_lossy(&text).trim().to_owned(),
                )),
                Ok(Event::Eof) | Err(_) => break,
                Ok(_) => {}
            }
        },
    }
    let is_made_up =
        |path: &str| ["/Id", "/ID", "ExpiryUpdatedAt"].iter().any(|it| path.ends_with(it));
    all.retain(|(path, value)| !["", "false"].contains(&value.as_str()) && !is_made_up(path));
    all.sort();
    all
}

fn leaf(document: Option<&Bytes>, path: &str) -> Option<String> {
    leaves(document?).into_iter().find(|(it, _)| it == path).map(|(_, value)| value)
}

fn versioning(status: &str) -> Bytes {
    format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>").into()
}

fn quota_of(document: &[u8]) -> Option<Bytes> {
    let quota: Value = serde_json::from_slice(document).ok()?;
    let bytes = ["quota", "size"]
        .into_iter()
        .filter_map(|it| quota[it].as_u64())
        .max()
        .filter(|it| *it > 0)?;
    Some(json!({ "quota": bytes, "size": bytes, "quotatype": "hard" }).to_string().into())
}

/// A lifecycle document of MinIO as AWS would have it: each rule has a filter.
fn with_filters(document: &[u8]) -> Bytes {
    let text = String::from_utf8_lossy(document);
    let stamp = text
        .split_once("<ExpiryUpdatedAt>")
        .and_then(|(head, rest)| Some([head, rest.split_once("</ExpiryUpdatedAt>")?.1].concat()));
    let rule = |rule: &str| match rule.contains("<Filter") || rule.contains("<Prefix") {
        true => rule.to_owned(),
        false => rule.replace("</Rule>", "<Filter></Filter></Rule>"),
    };
    String::from_iter(stamp.as_deref().unwrap_or(&text).split_inclusive("</Rule>").map(rule)).into()
}

/// The settings of one bucket.
pub(crate) struct BucketSettings<'a> {
    pub(crate) job: &'a MirrorJob,
    pub(crate) pair: &'a BucketPair,
    pub(crate) findings: &'a mut Findings,
}

impl BucketSettings<'_> {
    fn note(&mut self, severity: Severity, cause: &str) {
        self.findings.add(severity, cause, &self.pair.name());
    }

    /// A setting that the source cannot show is named, and counts as absent.
    async fn of_source(&mut self, name: &'static str) -> MirrorResult<Option<Bytes>> {
        let job = self.job;
        match retry(&*job.clock, || job.source.setting(&self.pair.from.bucket, name)).await {
            Err(fault)
                if name == "quota"
                    && job.source.kind() == StoreKind::Undercroft
                    && fault.code == "AccessDenied" =>
            {
                Ok(None)
            }
            Err(fault) if fault.kind != FaultKind::Passing => {
                self.note(Severity::Left, &format!("its setting `{name}` cannot be read: {fault}"));
                Ok(None)
            }
            found => found,
        }
    }

    async fn of_target(
        &self,
        server: &ServerStore,
        name: &'static str,
    ) -> MirrorResult<Option<Bytes>> {
        retry(&*self.job.clock, || server.setting(&self.pair.to.bucket, name)).await
    }

    async fn put(
        &self,
        server: &ServerStore,
        name: &'static str,
        document: &Bytes,
    ) -> MirrorResult<()> {
        let bucket = &*self.pair.to.bucket;
        let request = || match name {
            "quota" => server
                .admin(Method::PUT, "set-bucket-quota")
                .query("bucket", bucket)
                .document(document.clone()),
            _ => server
                .client(bucket)
                .bucket(Method::PUT)
                .query(name, "")
                .checked_document(document.clone()),
        };
        server.send(request).await.map(drop)
    }

    async fn delete(&self, server: &ServerStore, name: &'static str) -> MirrorResult<()> {
        server
            .send(|| server.client(&self.pair.to.bucket).bucket(Method::DELETE).query(name, ""))
            .await
            .map(drop)
    }

    /// Creates the target's bucket, ready for the source's versions. Returns whether it has versioning.
    pub(crate) async fn prepare(&mut self) -> MirrorResult<bool> {
        let (job, to) = (self.job, &self.pair.to);
        let server = match &job.target {
            MirrorTarget::Folder(_) if job.options.is_dry => return Ok(false),
            MirrorTarget::Folder(folder) => {
                job.source.require(&self.pair.from).await?;
                return folder.ensure_folder(to).map(|()| false);
            }
            MirrorTarget::Server(server) => server,
        };
        let has_lock =
            leaf(self.of_source("object-lock").await?.as_ref(), "ObjectLockEnabled").is_some();
        let is_versioned = job.keeps_versions()
            && leaf(self.of_source("versioning").await?.as_ref(), "Status").is_some();
        let client = server.client(&to.bucket);
        match server.send(|| client.bucket(Method::HEAD)).await {
            Err(fault) if fault.is_gone() && job.options.is_dry => {
                self.note(Severity::Differs, "the target lacks the bucket")
            }
            Err(fault) if fault.is_gone() => {
                job.source.require(&self.pair.from).await?;
                let location = server.region.iter().map(|it| format!("<CreateBucketConfiguration><LocationConstraint>{it}</LocationConstraint></CreateBucketConfiguration>"));
                let location = String::from_iter(location);
                let create = || {
                    client
                        .bucket(Method::PUT)
                        .header("x-amz-bucket-object-lock-enabled", has_lock.to_string())
                };
                match server.send(|| create().document(location.clone())).await {
                    Err(fault) if fault.code != "BucketAlreadyOwnedByYou" => return Err(fault),
                    _ => {}
                }
            }
            found => drop(found?),
        }
        let status = leaf(self.of_target(server, "versioning").await?.as_ref(), "Status");
        if job.options.is_dry {
            return Ok(status.is_some());
        }
        // MinIO takes versions only while versioning is enabled.
        if (is_versioned || has_lock)
            && status
                .as_ref()
                .is_none_or(|it| it != "Enabled" && (has_lock || server.kind == StoreKind::Minio))
        {
            self.put(server, "versioning", &versioning("Enabled")).await?;
        }
        if has_lock && self.of_target(server, "object-lock").await?.is_none() {
            let enabled = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
            self.put(server, "object-lock", &enabled.into()).await?;
        }
        if self.pair.is_whole() && server.kind != StoreKind::Minio {
            self.carry(server, "encryption").await?;
        }
        Ok(is_versioned || has_lock || status.is_some())
    }

    /// Carries the remaining settings over. Lifecycle rules wait for a run in which the objects are complete.
    pub(crate) async fn finish(&mut self, is_complete: bool) -> MirrorResult<()> {
        let job = self.job;
        if !self.pair.is_whole() || job.source.kind() == StoreKind::Folder {
            return Ok(());
        }
        for name in LATE {
            match &job.target {
                _ if name == "lifecycle" && !is_complete && !job.options.is_dry => {
                    if self.wanted(name).await?.is_some() {
                        self.note(
                            Severity::Differs,
                            "its lifecycle rules wait until all its objects are copied",
                        );
                    }
                }
                MirrorTarget::Server(server) => self.carry(server, name).await?,
                MirrorTarget::Folder(_)
                    if REMOVABLE.contains(&name) && self.wanted(name).await?.is_some() =>
                {
                    self.note(Severity::Left, &format!("a directory keeps no setting `{name}`"));
                }
                MirrorTarget::Folder(_) => {}
            }
        }
        if self.of_source("replication").await?.is_some() {
            self.note(
                Severity::Left,
                "its replication rules stay behind: see `undercroft replicate add`",
            );
        }
        if self.of_source("acl").await?.is_some_and(|it| {
            leaves(&it).iter().filter(|(path, _)| path.ends_with("Permission")).count() > 1
        }) {
            self.note(Severity::Left, "its ACL stays behind, as do those of its objects");
        }
        Ok(())
    }

    /// The source's setting in the target's language.
    async fn wanted(&mut self, name: &'static str) -> MirrorResult<Option<Bytes>> {
        let Some(document) = self.of_source(name).await? else { return Ok(None) };
        let (origin, kind) = (self.job.source.kind(), self.job.target_kind);
        let translates = origin.is_minios() && kind != StoreKind::Minio;
        let document = match name {
            "quota" => quota_of(&document),
            // MinIO answers these with a default of its own, or cannot store them.
            "logging" | "publicAccessBlock" if origin.is_minios() || kind == StoreKind::Minio => {
                None
            }
            "versioning" => {
                if leaves(&document).iter().any(|(path, _)| path.starts_with("Exclude")) {
                    self.note(
                        Severity::Left,
                        "its versioning excludes prefixes or folders; the target versions all keys",
                    );
                }
                leaf(Some(&document), "Status")
                    .filter(|_| kind != StoreKind::Folder)
                    .map(|it| versioning(&it))
            }
            "lifecycle" if translates => Some(with_filters(&document)),
            "policy" if kind == StoreKind::Minio => serde_json::from_slice(&document)
                .map(|it| without_anonymous_tests(it).to_string().into())
                .ok()
                .or(Some(document)),
            "policy" if translates => match serde_json::from_slice(&document)
                .ok()
                .and_then(|it| translate(&it, PolicyPlace::Bucket).ok())
            {
                Some(translated) => {
                    translated
                        .narrowings
                        .iter()
                        .for_each(|it| self.note(Severity::Left, &format!("in its policy, {it}")));
                    translated.text.map(Bytes::from)
                }
                None => {
                    self.note(Severity::Left, "its policy cannot be translated");
                    None
                }
            },
            _ => Some(document),
        };
        Ok(document.filter(|it| !leaves(it).is_empty()))
    }

    async fn carry(&mut self, server: &ServerStore, name: &'static str) -> MirrorResult<()> {
        let (wanted, options) = (self.wanted(name).await?, &self.job.options);
        if wanted.is_none() && !REMOVABLE.contains(&name) {
            return Ok(());
        }
        let outcome = async {
            let stored = self
                .of_target(server, name)
                .await?
                .and_then(|it| if name == "quota" { quota_of(&it) } else { Some(it) });
            let [ours, theirs] =
                [&wanted, &stored].map(|it| it.as_deref().map(leaves).unwrap_or_default());
            // A server may add its defaults to a setting that it always has.
            let is_same = if name == "encryption" {
                ours.iter().all(|it| theirs.contains(it))
            } else {
                ours == theirs
            };
            match &wanted {
                _ if is_same => Ok(None),
                None if !options.deletes => Ok(Some(format!(
                    "only the target has a setting `{name}`; --delete makes the target equal"
                ))),
                _ if options.is_dry => Ok(Some(format!("its setting `{name}` differs"))),
                None => self.delete(server, name).await.map(|()| None),
                Some(document) => self.put_unblocked(server, name, document).await.map(|()| None),
            }
        };
        match Box::pin(outcome).await {
            Ok(difference) => {
                difference.into_iter().for_each(|it| self.note(Severity::Differs, &it))
            }
            Err(fault) if fault.kind == FaultKind::Passing => return Err(fault),
            Err(fault) => {
                self.note(Severity::Left, &format!("its setting `{name}` was refused: {fault}"))
            }
        }
        Ok(())
    }

    /// A new bucket refuses public policies. If the source does not, the target's block goes.
    async fn put_unblocked(
        &self,
        server: &ServerStore,
        name: &'static str,
        document: &Bytes,
    ) -> MirrorResult<()> {
        match self.put(server, name, document).await {
            Err(fault) if name == "policy" && fault.message.contains("BlockPublicPolicy") => {
                let block =
                    self.job.source.setting(&self.pair.from.bucket, "publicAccessBlock").await?;
                if leaf(block.as_ref(), "BlockPublicPolicy").is_some() {
                    return Err(fault);
                }
                self.delete(server, "publicAccessBlock").await?;
                self.job.remark(
                    Severity::Note,
                    "it is public, as in the source, so its public access block was removed",
                    &self.pair.name(),
                );
                self.put(server, name, document).await
            }
            outcome => outcome,
        }
    }
}
