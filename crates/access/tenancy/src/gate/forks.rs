//! Decides whether an author may fill a fork. The request and each later step ask the same questions.

use types::{BucketName, UnixMillis};

use super::case::Question;
use super::{Gate, Refusal, Requester, Resource as _};
use crate::action::{
    Action as _, GetObject, GetObjectTagging, GetObjectVersion, GetObjectVersionTagging,
    ListBucketVersions, PutBucketVersioning, PutObject, PutObjectTagging, ReadAllVersions,
};
use crate::policy::{KeyValues, ObjectState, OpenKeys, decide_denies, decide_denies_under};
use crate::{ActingAuthor, Author, Authorized, BucketRef, NewBucket};

impl Gate {
    /// Proves that `author` may list and read all versions of `source`, and that no statement denies it another effect of
    /// `fork`, which need not exist yet. The right to create the fork stands for an allow of those effects.
    ///
    /// # Errors
    /// [`Refusal`].
    #[runtime::boxed]
    pub async fn authorize_fork(
        &self,
        author: &Author,
        source: BucketName,
        fork: BucketName,
        now: UnixMillis,
    ) -> Result<Authorized<ReadAllVersions>, Refusal> {
        let author = author.acting_at(now);
        self.refuse_denied_writes(&author, fork).await?;
        self.authorize_all_versions(&author, source).await
    }

    /// Each question has the condition keys of its ordinary request, and no others.
    async fn authorize_all_versions(
        &self,
        author: &ActingAuthor,
        source: BucketName,
    ) -> Result<Authorized<ReadAllVersions>, Refusal> {
        let plain = author.requester();
        let (bucket, case) = BucketRef::resolve(self, plain.caller, source).await?;
        let arn = bucket.arn(&case);
        let list_keys = with_key(author, "s3:prefix", "");
        let lister = Requester { keys: &list_keys, ..plain };
        case.require(
            self,
            lister,
            Question::of::<ListBucketVersions>(&arn),
            ListBucketVersions::EFFECT,
        )?;

        let objects = format!("{arn}/");
        let any_version = OpenKeys::version(author.keys());
        let versioned = Requester { keys: &any_version, ..plain };
        for (reader, read, read_tags) in [
            (plain, GetObject::NAME, GetObjectTagging::NAME),
            (versioned, GetObjectVersion::NAME, GetObjectVersionTagging::NAME),
        ] {
            case.require_under(self, reader, on_all(read, &objects), true)?;
            case.refuse_denied(self, reader, on_all(read_tags, &objects), decide_denies_under)?;
        }
        Ok(Authorized::new(author.principal().cloned(), bucket, None))
    }

    async fn refuse_denied_writes(
        &self,
        author: &ActingAuthor,
        fork: BucketName,
    ) -> Result<(), Refusal> {
        let plain = author.requester();
        let arn = format!("arn:aws:s3:::{fork}");
        let case = match BucketRef::resolve(self, plain.caller, fork.clone()).await {
            Err(Refusal::NoSuchBucket) => NewBucket::resolve(self, plain.caller, fork).await?.1,
            found => found?.1,
        };
        case.refuse_denied(self, plain, Question::of::<PutBucketVersioning>(&arn), decide_denies)?;

        let objects = format!("{arn}/");
        let put_keys = with_key(author, "s3:ObjectCreationOperation", "true");
        let any_tags = OpenKeys::request_tags(&put_keys);
        let writer = Requester { keys: &any_tags, ..plain };
        let put = on_all(PutObject::NAME, &objects);
        case.enforce(self, writer, put, case.decide_by(writer, put, decide_denies_under))?;
        let tag = on_all(PutObjectTagging::NAME, &objects);
        case.refuse_denied(self, writer, tag, decide_denies_under)
    }
}

fn on_all<'a>(action: &'a str, prefix: &'a str) -> Question<'a> {
    Question { action, arn: prefix, object: ObjectState::Irrelevant }
}

fn with_key(author: &ActingAuthor, name: &str, value: &str) -> KeyValues {
    let mut keys = author.keys().clone();
    keys.push(name, value);
    keys
}
