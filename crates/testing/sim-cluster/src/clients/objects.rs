//! The clients of S3.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use registers::{Content, What};

use super::{Answer, Clients, Served};
use crate::http::{Request, Response, Slowness, elements};
use crate::ledger::RegisterKind;
use crate::site::Server;
use crate::{Checked, Finding};

const BUCKET: &str = "/bucket";
/// The least sizes of a body that lies in its record, as whole copies, and in one stripe.
const SIZES: [u64; 6] = [10, 1_100, 9_000, 9_000, 30_000, 200_000];
/// The least size of a body of several stripes, which no buffer on its way holds.
pub(crate) const LARGE_BYTES: u64 = 9 << 20;
const PART_MIN_BYTES: u64 = 5 << 20;
/// No object of a run gets old enough for this rule, also by a clock whose error the product tolerates.
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>\
    <Expiration><Days>3</Days></Expiration></Rule></LifecycleConfiguration>";
const LIFECYCLE_MD5: &str = "bvflRPGxNke+DN/+D05wRg==";
const SLOW_TIME_MAX: Duration = Duration::from_secs(40);
const RIGHT_BYTES: &str = "a read returns the written bytes";

#[derive(Default)]
pub(super) struct ObjectState {
    tags: RefCell<BTreeMap<Content, String>>,
    /// The acknowledged objects that no client changes, oldest first.
    kept: RefCell<Vec<(String, Content)>>,
}

fn path(key: &str) -> String {
    format!("{BUCKET}/{key}")
}

impl Clients {
    async fn s3(&self, server: &Server, request: Request, expected: &[&str]) -> Checked<Answer> {
        self.send(server, "s3", request, expected).await
    }

    pub(super) async fn create_bucket(&self, server: &Server) -> Checked<Served> {
        let lifecycle = Request::new("PUT", format!("{BUCKET}?lifecycle"));
        let lifecycle = lifecycle.header("content-md5", LIFECYCLE_MD5).body(LIFECYCLE);
        let mut requests = vec![Request::new("PUT", BUCKET), lifecycle];
        if self.site.plan.is_versioned {
            let setting =
                "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
            requests.push(Request::new("PUT", format!("{BUCKET}?versioning")).body(setting));
        }
        for request in requests {
            if let Err(why) = self.s3(server, request, &[]).await?.success() {
                return Ok(Err(why));
            }
        }
        Ok(Ok(()))
    }

    fn new_content(&self, least_bytes: u64) -> Content {
        Content(least_bytes + self.ledger.serial())
    }

    fn any_content(&self) -> Content {
        self.new_content(self.site.dice.one_of(&SIZES))
    }

    /// Sends a request that has the effect `write` on `key`.
    async fn write_object(
        &self,
        server: &Server,
        key: &str,
        request: Request,
        write: What,
    ) -> Checked<Answer> {
        let began = self.ledger.now();
        let expected: &[&str] = match write {
            What::PutNew(_) => &["PreconditionFailed"],
            What::Replace(..) => &["PreconditionFailed", "NoSuchKey"],
            _ => &[],
        };
        let answer = self.s3(server, request, expected).await?;
        if let (Answer::Success(response), What::Put(it) | What::PutNew(it) | What::Replace(_, it)) =
            (&answer, &write)
            && let Some(tag) = response.header("etag")
        {
            self.objects.tags.borrow_mut().insert(*it, tag.to_owned());
        }
        self.record(RegisterKind::Object, key, began, write, &answer);
        Ok(answer)
    }

    /// As [`Self::write_object`], for a new key that no client changes afterwards.
    async fn keep(
        &self,
        server: &Server,
        key: String,
        request: Request,
        content: Content,
    ) -> Checked<Served> {
        let served = self.write_object(server, &key, request, What::Put(content)).await?.success();
        if served.is_ok() {
            self.objects.kept.borrow_mut().push((key, content));
        }
        Ok(served.map(drop))
    }

    fn new_key(&self) -> String {
        format!("kept-{}", self.ledger.serial())
    }

    async fn put_new(
        &self,
        server: &Server,
        content: Content,
        slowness: Slowness,
    ) -> Checked<Served> {
        let key = self.new_key();
        let request = put(&key, content).slow(slowness);
        self.keep(server, key, request, content).await
    }

    /// Puts an object that needs drives.
    pub(crate) async fn put_sharded(&self, server: &Server) -> Checked<Served> {
        self.put_new(server, self.new_content(SIZES[2]), Slowness::default()).await
    }

    /// Reads an object, or finds that it does not exist. Even the bytes of a broken download must be right.
    pub(crate) async fn get(
        &self,
        server: &Server,
        key: &str,
        slowness: Slowness,
    ) -> Checked<Served> {
        let began = self.ledger.now();
        let request = Request::new("GET", path(key)).slow(slowness);
        let answer = self.s3(server, request, &["NoSuchKey"]).await?;
        match &answer {
            Answer::Success(response) => {
                let content = verified(key, response)?;
                self.ledger.done(RegisterKind::Object, key, began, What::Saw(Some(content)));
            }
            Answer::Refusal(_) => {
                self.ledger.done(RegisterKind::Object, key, began, What::Saw(None));
                return Ok(Ok(()));
            }
            Answer::Failure(_) | Answer::Unknown(_) => {}
        }
        Ok(answer.success().map(drop).map_err(|why| format!("{key}: {why}")))
    }

    /// The keys of the newest kept objects, and of some others.
    pub(crate) fn sample_of_objects(&self) -> Vec<String> {
        const SAMPLE: usize = 6;
        let kept = self.objects.kept.borrow();
        let small = || kept.iter().filter(|(_, content)| content.0 < LARGE_BYTES);
        let newest = small().rev().take(SAMPLE);
        let others = (0..SAMPLE).filter_map(|_| self.site.dice.pick(small()));
        let keys = newest.chain(others).map(|(key, _)| key.clone());
        keys.filter(|key| {
            self.ledger.history(RegisterKind::Object, key).len() < super::EVENTS_PER_KEY
        })
        .collect()
    }

    /// The number of bodies that the cluster has acknowledged.
    pub(crate) fn object_writes(&self) -> u64 {
        self.objects.tags.borrow().len() as u64
    }

    /// After a restore, no object is known to exist.
    pub(crate) fn forget_kept_objects(&self) {
        self.objects.kept.take();
    }

    pub(super) async fn use_contested_object(&self, server: &Server) -> Checked {
        let key = self.contested_key(RegisterKind::Object);
        let new = self.any_content();
        let old = self.likely_value(RegisterKind::Object, &key);
        let tag = old.and_then(|old| self.objects.tags.borrow().get(&old).cloned());
        let (request, write) = match (self.site.dice.index(8), old.zip(tag)) {
            (0, _) => (put(&key, new).header("if-none-match", "*"), What::PutNew(new)),
            (1 | 2, Some((old, tag))) => {
                (put(&key, new).header("if-match", tag), What::Replace(old, new))
            }
            (1..=3, _) => (put(&key, new), What::Put(new)),
            (4, _) => (Request::new("DELETE", path(&key)), What::Delete(None)),
            _ => return self.get(server, &key, Slowness::default()).await.map(drop),
        };
        let request = if self.site.dice.happens(0.5) { request.patient() } else { request };
        self.write_object(server, &key, request, write).await.map(drop)
    }

    pub(super) async fn use_own_object(&self, server: &Server) -> Checked {
        let dice = &self.site.dice;
        let old = dice.pick(self.objects.kept.borrow().iter().cloned());
        match (dice.index(8), old) {
            (0, _) => self.upload_in_parts(server).await,
            (1, Some((source, content))) => {
                let key = self.new_key();
                let request =
                    Request::new("PUT", path(&key)).header("x-amz-copy-source", path(&source));
                self.keep(server, key, request, content).await.map(drop)
            }
            (2, Some((key, _))) => {
                self.objects.kept.borrow_mut().retain(|(other, _)| *other != key);
                let request = Request::new("DELETE", path(&key));
                self.write_object(server, &key, request, What::Delete(None)).await.map(drop)
            }
            (3, Some((key, content))) => self.get_range(server, &key, content).await,
            _ => self.put_new(server, self.any_content(), Slowness::default()).await.map(drop),
        }
    }

    /// Reads a part of a kept object.
    async fn get_range(&self, server: &Server, key: &str, content: Content) -> Checked {
        let dice = &self.site.dice;
        let from = dice.within(0..=content.0 - 1);
        let end = content.0.min(from + dice.one_of(&SIZES));
        let range = format!("bytes={from}-{}", end - 1);
        let request = Request::new("GET", path(key)).header("range", range.clone());
        let Answer::Success(response) = self.s3(server, request, &[]).await? else { return Ok(()) };
        let written = content.bytes(from, end);
        let has_all = response.body.len() == written.len();
        if written.starts_with(&response.body) && (has_all || !response.is_whole) {
            return Ok(());
        }
        Err(Finding::new(RIGHT_BYTES, format!("{range} of {key} differ")))
    }

    async fn upload_in_parts(&self, server: &Server) -> Checked {
        let key = self.new_key();
        let request = Request::new("POST", format!("{}?uploads", path(&key)));
        let Ok(created) = self.s3(server, request, &[]).await?.success() else { return Ok(()) };
        let id = elements(created.text(), "UploadId").next().unwrap_or_default();
        let target = format!("{}?uploadId={id}", path(&key));
        let has_two_parts = self.site.dice.happens(0.1);
        let content =
            if has_two_parts { self.new_content(PART_MIN_BYTES) } else { self.any_content() };
        let mut parts = String::new();
        for (number, from) in (1..).zip((0..content.0).step_by(PART_MIN_BYTES as usize)) {
            let body = content.bytes(from, content.0.min(from + PART_MIN_BYTES));
            let request = Request::new("PUT", format!("{target}&partNumber={number}")).body(body);
            let answer = self.s3(&self.site.running_server(), request, &[]).await?;
            let Ok(part) = answer.success() else { return Ok(()) };
            let tag = part.header("etag").unwrap_or_default();
            parts += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>");
            self.site.sleep_up_to(Duration::from_secs(2)).await;
        }
        let list = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        self.keep(server, key, Request::new("POST", target).body(list), content).await.map(drop)
    }

    /// An upload or a download that outlasts faults and the operator's steps.
    pub(super) async fn transfer_slowly(&self, server: &Server) -> Checked {
        let slowness =
            Slowness::new(SLOW_TIME_MAX / 4 + self.site.dice.up_to(SLOW_TIME_MAX * 3 / 4));
        self.slowness.replace(slowness.clone());
        match self.large_object().filter(|_| self.site.dice.happens(0.3)) {
            Some(key) => self.get(server, &key, slowness).await.map(drop),
            None => self.put_new(server, self.new_content(LARGE_BYTES), slowness).await.map(drop),
        }
    }

    /// Runs `operation` within an upload, which chooses its drives before and commits afterwards.
    pub(crate) async fn upload_around(&self, operation: impl Future<Output = Checked>) -> Checked {
        let slowness = Slowness::new(SLOW_TIME_MAX);
        let server = self.site.running_server();
        let upload = self.put_new(&server, self.new_content(LARGE_BYTES), slowness.clone());
        let operation = async {
            self.site.sleep(Duration::from_millis(300)).await;
            operation.await.map(|()| slowness.end())
        };
        futures::try_join!(upload, operation).map(drop)
    }

    /// The key of a kept object whose download keeps the server busy.
    pub(crate) fn large_object(&self) -> Option<String> {
        let kept = self.objects.kept.borrow();
        self.site
            .dice
            .pick(kept.iter().filter(|(_, it)| it.0 >= LARGE_BYTES))
            .map(|(key, _)| key.clone())
    }

    /// The body of one page of a listing. The runs are too short for a second.
    async fn list(&self, server: &Server, query: &str) -> Checked<Result<String, String>> {
        let request = Request::new("GET", format!("{BUCKET}?{query}"));
        let page = self.s3(server, request, &[]).await?.success().map(|it| it.text().to_owned());
        assert!(!page.as_ref().is_ok_and(|it| it.contains("<IsTruncated>true")), "over 1,000 keys");
        Ok(page)
    }

    pub(super) async fn audit_objects(&self, server: &Server) -> Checked<Served> {
        let began = self.ledger.now();
        let page = match self.list(server, "list-type=2").await? {
            Ok(page) => page,
            Err(why) => return Ok(Err(why)),
        };
        let sizes = elements(&page, "Size").filter_map(|size| size.parse().ok().map(Content));
        let listing = elements(&page, "Key").map(str::to_owned).zip(sizes).collect();
        self.ledger.listed(RegisterKind::Object, began, &listing);
        for key in listing.keys() {
            if let Err(why) = self.get(server, key, Slowness::default()).await? {
                return Ok(Err(why));
            }
        }
        Ok(Ok(()))
    }

    /// Deletes all versions and uploads.
    pub(crate) async fn empty_bucket(&self, server: &Server) -> Checked<Served> {
        for (query, id_element, parameter) in
            [("versions", "VersionId", "versionId"), ("uploads", "UploadId", "uploadId")]
        {
            let page = match self.list(server, query).await? {
                Ok(page) => page,
                Err(why) => return Ok(Err(why)),
            };
            for (key, id) in elements(&page, "Key").zip(elements(&page, id_element)) {
                let request = Request::new("DELETE", format!("{}?{parameter}={id}", path(key)));
                if let Err(why) = self.s3(server, request, &[]).await?.success() {
                    return Ok(Err(why));
                }
            }
        }
        Ok(Ok(()))
    }
}

fn put(key: &str, content: Content) -> Request {
    Request::new("PUT", path(key)).body(content.bytes(0, content.0))
}

fn verified(key: &str, response: &Response) -> Checked<Content> {
    let len = response.header("content-length").and_then(|len| len.parse().ok());
    let content = Content(len.unwrap_or_default());
    if response.body == content.bytes(0, response.body.len() as u64) {
        return Ok(content);
    }
    Err(Finding::new(RIGHT_BYTES, format!("{key} of {} bytes differs", content.0)))
}
