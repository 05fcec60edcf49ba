//! Clients: each asks for one thing after the other, of any gateway, and notes what it was told.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use objects::*;
use tenancy::action::Action;
use tenancy::{Authorized, BucketRef, ObjectRef, Principal, Refusal, RequestContext};
use types::{AccessKeyId, AccountId, BucketName, ObjectKey, PartNumber};

use crate::checks::whole;
use crate::cluster::{Cluster, WRITE_MAX};
use crate::content::Content;
use crate::gateway::Gateway;
use registers::What;

/// Keys to which clients put.
pub(crate) const PUT: [&str; 4] = ["a", "b", "c", "d"];
/// Keys to which they copy.
pub(crate) const COPIED: [&str; 2] = ["x", "y"];
pub(crate) const BUCKET: &str = "bucket";
/// A bucket that comes and goes, and its only key.
const PASSING: &str = "passing";
const GUEST: &str = "z";
/// A body of two stripes that is read while it is deleted, and how often at once: so many take half of a gateway's memory, and then
/// a read begins with one stripe.
const SLOW: &str = "slow";
const SLOW_BYTES: u64 = 250_000;
const SLOW_READS: usize = 8;
/// Pieces of long bodies come within this time.
const PIECE_MAX: Duration = Duration::from_secs(2);

/// A client of a cluster.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) principal: Principal,
}

/// Why a request came to nothing.
#[derive(Debug)]
pub(crate) enum No {
    /// Certainly nothing was done, and why.
    Refused(String),
    /// There is no bucket for it.
    Nowhere,
    /// Nobody knows.
    Unknown,
}

/// One gateway, as a request sees it.
#[derive(Clone)]
pub(crate) struct Way {
    client: Client,
    pub(crate) engine: Engine,
    pub(crate) gate: tenancy::Gate,
}

impl Client {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        let principal = Principal::root(
            AccountId::new(1).expect("an account"),
            AccessKeyId::new("AKTEST").expect("a key id"),
        );
        Self { cluster, principal }
    }

    /// What asks a gateway, if it runs.
    pub(crate) fn way(&self, gateway: &Gateway) -> Option<Way> {
        Some(Way { client: self.clone(), engine: gateway.engine()?, gate: gateway.gate() })
    }

    /// Makes the bucket that stays.
    pub(crate) async fn create_bucket(&self) {
        let way = self.way(&self.cluster.gateways[0]).expect("it runs");
        way.create_bucket(BUCKET).await.expect("a bucket");
    }

    /// Asks for this many things.
    pub(crate) async fn run(self, requests: u64) {
        let env = self.cluster.env.clone();
        for _ in 0..requests {
            // Half of them come at once with others, for the same key: races are what there is to be found.
            let meets = env.dice.happens(500);
            let second = env.time.now().as_secs() + 1;
            match meets {
                true => env.time.sleep_until(Duration::from_secs(second)).await,
                false => env.dawdle(Duration::from_secs(2)).await,
            }
            let keys = [&PUT[..], &[GUEST]].concat();
            let key = meets.then(|| keys[second as usize % keys.len()]);
            let at = env.dice.below(self.cluster.gateways.len() as u64) as usize;
            self.ask(&self.cluster.gateways[at], key).await;
        }
    }

    /// Asks for one thing, of this key if it is given.
    async fn ask(&self, gateway: &Gateway, key: Option<&'static str>) {
        let Some(way) = self.way(gateway) else { return };
        let dice = &self.cluster.env.dice;
        if key == Some(GUEST) {
            return self.pass(gateway, way).await;
        }
        let put = key.or_else(|| dice.pick(&PUT)).unwrap_or("a");
        let copied = dice.pick(&COPIED).unwrap_or("x");
        let any = if dice.happens(700) { put } else { copied };
        match dice.below(100) {
            0..30 => self.put(gateway, way, put, false).await,
            30..36 => self.put(gateway, way, put, true).await,
            36..46 => self.delete(gateway, way, any).await,
            46..56 => self.copy(gateway, way, put, copied).await,
            56..64 => self.upload(gateway, way, put).await,
            64..70 => self.list(gateway, way).await,
            70..72 => self.set_versioning(gateway, way).await,
            _ => _ = self.get(gateway, way, any).await,
        }
    }

    /// Enables or suspends versioning. The current objects behave the same, and older ones stay for the background.
    async fn set_versioning(&self, gateway: &Gateway, way: Way) {
        let is_enabled = self.cluster.env.dice.happens(700);
        let request = async move {
            way.engine.put_versioning(way.bucket(BUCKET).await?, is_enabled).await.map_err(
                |error| match error {
                    VersioningError::Failure(failure) => no(failure),
                    VersioningError::Locked | VersioningError::Replicated => {
                        panic!("a plain bucket answered: {error}")
                    }
                },
            )
        };
        _ = self.send(gateway, format!("versioning {is_enabled}"), request).await;
    }

    /// Uses the bucket that comes and goes, or has it come or go.
    async fn pass(&self, gateway: &Gateway, way: Way) {
        match self.cluster.env.dice.below(10) {
            0..3 => {
                let request = async move { way.create_bucket(PASSING).await };
                _ = self.send(gateway, format!("create {PASSING}"), request).await;
            }
            3..5 => self.delete_bucket(gateway, way).await,
            5..7 => self.put(gateway, way, GUEST, false).await,
            7 => self.upload(gateway, way, GUEST).await,
            8 => self.delete(gateway, way, GUEST).await,
            _ => _ = self.get(gateway, way, GUEST).await,
        }
    }

    async fn delete_bucket(&self, gateway: &Gateway, way: Way) {
        let history = &self.cluster.history;
        let began = history.begin();
        let request = async move { way.delete_bucket(PASSING).await };
        match self.send(gateway, format!("delete {PASSING}"), request).await {
            // It can only go when nothing is in it.
            Ok(true) => history.done(GUEST, began, What::Saw(None)),
            Ok(false) => history.done(GUEST, began, What::SawAny),
            Err(_) => {}
        }
    }

    /// Sends a request; whoever hears nothing for long gives up.
    pub(crate) async fn send<T: Send + 'static>(
        &self,
        gateway: &Gateway,
        what: String,
        request: impl Future<Output = Result<T, No>> + Send + 'static,
    ) -> Result<T, No> {
        let env = &self.cluster.env;
        env.note(format_args!("{}: {what}", gateway.id));
        let answer = gateway.serve(WRITE_MAX, request).await.unwrap_or(Err(No::Unknown));
        let told = match &answer {
            Ok(_) => "done",
            Err(No::Refused(why)) => why,
            Err(No::Nowhere) => "no bucket",
            Err(No::Unknown) => "unknown",
        };
        env.note(format_args!("{}: {what}: {told}", gateway.id));
        answer
    }

    async fn put(&self, gateway: &Gateway, way: Way, key: &'static str, is_new: bool) {
        let (history, content) = (&self.cluster.history, self.cluster.new_content());
        let began = history.begin();
        let what = if is_new { What::PutNew(content) } else { What::Put(content) };
        let request = async move { way.put(key, content, is_new).await };
        match self.send(gateway, format!("put {key} {content:?}"), request).await {
            Ok(true) => history.done(key, began, what),
            Ok(false) => history.done(key, began, What::SawAny),
            Err(No::Refused(_) | No::Nowhere) => {}
            Err(No::Unknown) => history.maybe(key, began, what),
        }
    }

    async fn delete(&self, gateway: &Gateway, way: Way, key: &'static str) {
        let history = &self.cluster.history;
        let began = history.begin();
        let request = async move {
            let proof = way.object(key).await?;
            Ok(match way.engine.delete_object(proof).await.map_err(no)? {
                DeleteOutcome::Marked(_) => None,
                outcome => Some(outcome == DeleteOutcome::Removed),
            })
        };
        match self.send(gateway, format!("delete {key}"), request).await {
            Ok(was_there) => history.done(key, began, What::Delete(was_there)),
            Err(No::Refused(_) | No::Nowhere) => {}
            Err(No::Unknown) => history.maybe(key, began, What::Delete(None)),
        }
    }

    async fn copy(&self, gateway: &Gateway, way: Way, from: &'static str, to: &'static str) {
        let history = &self.cluster.history;
        let began = history.begin();
        let request = async move { way.copy(from, to).await };
        match self.send(gateway, format!("copy {from} to {to}"), request).await {
            Ok(copied) => {
                history.done(from, began, What::Saw(copied));
                if let Some(content) = copied {
                    history.done(to, began, What::Put(content));
                }
            }
            Err(No::Refused(_) | No::Nowhere) => {}
            Err(No::Unknown) => {
                history.maybe(to, began, What::PutOneOf(history.contents(from)));
            }
        }
    }

    /// An upload with one part that counts, and sometimes one that does not.
    async fn upload(&self, gateway: &Gateway, way: Way, key: &'static str) {
        let (history, content) = (&self.cluster.history, self.cluster.new_content());
        let rest = self.cluster.env.dice.happens(300).then(|| self.cluster.new_content());
        let prepares = {
            let way = way.clone();
            async move { way.prepare(key, content, rest).await }
        };
        let what = format!("upload {key} {content:?}");
        let Ok((upload, etag)) = self.send(gateway, what, prepares).await else { return };
        let began = history.begin();
        let request = async move { way.complete(key, upload, etag).await };
        match self.send(gateway, format!("complete {key} {content:?}"), request).await {
            Ok(()) => history.done(key, began, What::Put(content)),
            Err(No::Refused(_) | No::Nowhere) => {}
            Err(No::Unknown) => history.maybe(key, began, What::Put(content)),
        }
    }

    async fn list(&self, gateway: &Gateway, way: Way) {
        let history = &self.cluster.history;
        let began = history.begin();
        let request = async move { way.list().await };
        if let Ok(listed) = self.send(gateway, "list".to_owned(), request).await {
            for key in PUT.into_iter().chain(COPIED) {
                let len = listed.iter().find(|(listed, _)| listed == key).map(|(_, len)| *len);
                history.done(key, began, What::Saw(len.map(Content)));
            }
        }
    }

    /// Whether it was answered.
    async fn get(&self, gateway: &Gateway, way: Way, key: &'static str) -> Result<(), No> {
        let history = &self.cluster.history;
        let (began, dice) = (history.begin(), &self.cluster.env.dice);
        let selection = match dice.below(4) {
            0 => Selection::FirstLast(dice.below(200), 200 + dice.below(150_000)),
            1 => Selection::Suffix(1 + dice.below(10_000)),
            _ => Selection::Whole,
        };
        let request = async move { way.get(key, selection).await };
        let seen = self.send(gateway, format!("get {key} {selection:?}"), request).await?;
        history.done(key, began, What::Saw(seen));
        Ok(())
    }

    /// Reads everything, through a gateway that must be able to. The first key that cannot be read.
    pub(crate) async fn read_all(&self, gateway: &Gateway) -> Result<(), String> {
        for key in PUT.into_iter().chain(COPIED).chain([GUEST]) {
            let way = self.way(gateway).ok_or("no gateway runs")?;
            if let Err(why) = self.get(gateway, way, key).await {
                return Err(format!("{key} cannot be read: {why:?}"));
            }
        }
        Ok(())
    }

    /// Reads a body that is deleted, and all that is done `meanwhile`, before its second half is asked for. To be called when there
    /// are no faults: then nothing may break off.
    pub(crate) async fn read_slowly(
        &self,
        gateway: &Gateway,
        meanwhile: impl Future<Output = Result<(), String>>,
    ) -> Result<(), String> {
        let way = self.way(gateway).ok_or("no gateway runs")?;
        let told = |no| format!("{SLOW} cannot be read to its end: {no:?}");
        way.put(SLOW, Content(SLOW_BYTES), false).await.map_err(told)?;
        let mut reads = Vec::new();
        for _ in 0..SLOW_READS {
            match way.open(SLOW, Selection::Whole).await.map_err(told)? {
                Found::Bytes(found) => reads.push(*found),
                Found::Nothing | Found::Length(_) => return Err(format!("{SLOW} is not there")),
            }
        }
        let version =
            reads.first().and_then(|found| found.info.version).unwrap_or(VersionName::Null);
        let proof = VersionProof::Named(way.object(SLOW).await.map_err(told)?, version);
        let request = DeleteRequest {
            proof,
            conditions: DeleteConditions::default(),
            bypass: None,
            reader: None,
        };
        way.engine.delete_object(request).await.map_err(|failure| told(no(failure)))?;
        meanwhile.await?;
        for found in reads {
            way.read(SLOW, found).await.map_err(told)?;
        }
        Ok(())
    }

    /// Aborts what was begun and never completed.
    pub(crate) async fn abort_uploads(&self, gateway: &Gateway) {
        let way = self.way(gateway).expect("it runs");
        let request = UploadsRequest { max: 1000, ..UploadsRequest::default() };
        let proof = way.bucket(BUCKET).await.expect("allowed");
        let page = way.engine.list_uploads(proof, request).await.expect("the uploads");
        for upload in page.uploads {
            let proof = way.object(&upload.key).await.expect("allowed");
            way.engine.abort_upload(proof, upload.upload).await.expect("aborted");
        }
    }
}

impl Way {
    pub(crate) async fn object<A: Action<Resource = ObjectRef>>(
        &self,
        key: &str,
    ) -> Result<Authorized<A>, No> {
        let bucket = if key == GUEST { PASSING } else { BUCKET };
        let name = BucketName::new(bucket).expect("a name");
        let key = ObjectKey::new(key).expect("a key");
        self.gate
            .authorize(&self.client.principal, (name, key), &RequestContext::default())
            .await
            .map_err(denied)
    }

    pub(crate) async fn bucket<A: Action<Resource = BucketRef>>(
        &self,
        name: &str,
    ) -> Result<Authorized<A>, No> {
        let name = BucketName::new(name).expect("a name");
        self.gate
            .authorize(&self.client.principal, name, &RequestContext::default())
            .await
            .map_err(denied)
    }

    /// Makes a bucket, if it is not there.
    async fn create_bucket(&self, name: &str) -> Result<(), No> {
        let name = BucketName::new(name).expect("a name");
        let proof = self
            .gate
            .authorize(&self.client.principal, name, &RequestContext::default())
            .await
            .map_err(denied)?;
        match self.engine.create_bucket(proof).await {
            Ok(_) | Err(CreateBucketError::OwnedByYou) => Ok(()),
            Err(CreateBucketError::Failure(failure)) => Err(no(failure)),
            Err(error) => panic!("a new bucket was answered with: {error}"),
        }
    }

    /// Whether it went; not when something is in it.
    async fn delete_bucket(&self, name: &str) -> Result<bool, No> {
        match self.engine.delete_bucket(self.bucket(name).await?).await {
            Ok(()) => Ok(true),
            Err(DeleteBucketError::NotEmpty) => Ok(false),
            Err(DeleteBucketError::Failure(failure)) => Err(no(failure)),
        }
    }

    /// Whether it was put; not when it was to be new, and something is there.
    async fn put(&self, key: &str, content: Content, is_new: bool) -> Result<bool, No> {
        let if_none_match = is_new.then_some(EtagCondition::Any);
        let request = PutRequest {
            options: objects::WriteOptions::default(),
            len: content.0,
            headers: ObjectHeaders::default(),
            class: None,
            digests: DeclaredDigests::default(),
            conditions: WriteConditions { if_match: None, if_none_match },
            body: crate::content::stream(content),
        };
        match self.engine.put_object(self.object(key).await?, request).await {
            Ok(_) => Ok(true),
            Err(PutError::PreconditionFailed) => Ok(false),
            Err(PutError::Failure(failure)) => Err(no(failure)),
            Err(error) => panic!("a put was answered with: {error}"),
        }
    }

    /// What was copied; `None` when there was nothing.
    async fn copy(&self, from: &str, to: &str) -> Result<Option<Content>, No> {
        let request = CopyRequest {
            options: objects::WriteOptions::default(),
            source_key: None,
            headers: CopyHeaders::Keep,
            class: None,
            source_conditions: ReadConditions::default(),
            conditions: WriteConditions::default(),
            checksum: None,
            joined_below_bytes: 0,
        };
        let (from, to) = (self.object(from).await?, self.object(to).await?);
        match self.engine.copy_object(from, to, request).await {
            Ok(copied) => Ok(Some(Content(copied.len))),
            Err(CopyError::Source(GetError::NoSuchKey | GetError::DeleteMarker { .. })) => Ok(None),
            Err(CopyError::Source(GetError::Failure(failure))) => Err(no(failure)),
            Err(CopyError::Target(PutError::Failure(failure))) => Err(no(failure)),
            Err(error) => panic!("a copy was answered with: {error}"),
        }
    }

    /// An upload with a part, and its ETag.
    async fn prepare(
        &self,
        key: &str,
        content: Content,
        rest: Option<Content>,
    ) -> Result<(types::UploadId, String), No> {
        let proof = self.object(key).await?;
        let created = self.engine.create_upload(proof, NewUpload::default()).await;
        let upload = created.map_err(|error| upload_no(key, error))?.id;
        let mut etags = Vec::new();
        for (number, content) in (1..).zip([Some(content), rest].into_iter().flatten()) {
            let request = PartRequest {
                customer_key: None,
                upload,
                number: PartNumber::new(number).expect("a number"),
                len: content.0,
                digests: DeclaredDigests::default(),
                body: crate::content::stream(content),
            };
            match self.engine.put_part(self.object(key).await?, request).await {
                Ok(put) => etags.push(put.etag),
                Err(error) => return Err(upload_no(key, error)),
            }
        }
        Ok((upload, etags.swap_remove(0)))
    }

    async fn complete(&self, key: &str, upload: types::UploadId, etag: String) -> Result<(), No> {
        let number = PartNumber::new(1).expect("a number");
        let parts = vec![CompletedPart { number, etag, checksum: None }];
        let request = CompleteRequest { parts, ..CompleteRequest::default() };
        match self.engine.complete_upload(self.object(key).await?, upload, request).await {
            Ok(_) => Ok(()),
            Err(CompleteError::Failure(failure)) => Err(no(failure)),
            // It went with its bucket.
            Err(CompleteError::NoSuchUpload) if key == GUEST => Err(No::Nowhere),
            Err(error) => panic!("a completion was answered with: {error}"),
        }
    }

    /// Keys and lengths.
    async fn list(&self) -> Result<Vec<(String, u64)>, No> {
        let request = ListRequest { max: 1000, ..ListRequest::default() };
        let page =
            self.engine.list_objects(self.bucket(BUCKET).await?, request).await.map_err(no)?;
        Ok(page.objects.into_iter().map(|object| (object.key, object.len)).collect())
    }

    /// What is there. Its bytes are compared with what they must be.
    async fn get(&self, key: &str, selection: Selection) -> Result<Option<Content>, No> {
        Ok(match self.open(key, selection).await {
            Ok(Found::Bytes(found)) => {
                let content = Content(found.info.len);
                self.read(key, *found).await?;
                Some(content)
            }
            Ok(Found::Length(len)) => Some(Content(len)),
            Ok(Found::Nothing) | Err(No::Nowhere) => None,
            Err(no) => return Err(no),
        })
    }

    async fn open(&self, key: &str, selection: Selection) -> Result<Found, No> {
        let request = GetRequest { selection, ..GetRequest::default() };
        match self.engine.get_object(self.object(key).await?, request).await {
            Ok(found) => Ok(Found::Bytes(Box::new(found))),
            Err(GetError::NoSuchKey | GetError::DeleteMarker { .. }) => Ok(Found::Nothing),
            Err(GetError::RangeNotSatisfiable { len }) => Ok(Found::Length(len)),
            Err(GetError::Failure(failure)) => Err(no(failure)),
            Err(error) => panic!("a read was answered with: {error}"),
        }
    }

    /// Reads a body to its end.
    pub(crate) async fn read(&self, key: &str, mut found: GetResult) -> Result<(), No> {
        let (content, mut at) = (Content(found.info.len), found.info.range.start);
        let env = &self.client.cluster.env;
        while let Some(piece) = found.body.next().await {
            let piece = piece.map_err(|error| no(error.into()))?;
            if let Err(wrong) = whole::check(key, content, at, &piece) {
                env.fail("whole", wrong);
            }
            at += piece.len() as u64;
            if env.dice.happens(300) {
                env.dawdle(PIECE_MAX).await;
            }
        }
        if at != found.info.range.end {
            env.fail(
                "whole",
                format!("{key} {content:?} ends at {at}, not {:?}", found.info.range),
            );
        }
        Ok(())
    }
}

/// What a read finds.
enum Found {
    Nothing,
    /// Something of this length, and nothing where it was to be read.
    Length(u64),
    Bytes(Box<GetResult>),
}

pub(crate) fn no(failure: Failure) -> No {
    match failure {
        Failure::Unknown => No::Unknown,
        Failure::NoSuchBucket => No::Nowhere,
        Failure::Damaged(_) => panic!("a request was answered with: {failure}"),
        refusal => No::Refused(refusal.to_string()),
    }
}

fn upload_no(key: &str, error: UploadError) -> No {
    match error {
        // It went with its bucket.
        UploadError::NoSuchUpload if key == GUEST => No::Nowhere,
        UploadError::Failure(failure) => no(failure),
        error => panic!("an upload was answered with: {error}"),
    }
}

pub(crate) fn denied(refusal: Refusal) -> No {
    match refusal {
        Refusal::Kv(error) => No::Refused(error.to_string()),
        Refusal::NoSuchBucket => No::Nowhere,
        refusal => panic!("the gate says: {refusal}"),
    }
}
