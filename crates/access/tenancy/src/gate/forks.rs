//! Decides whether an author may fill a fork. The request and each later step ask the same question.

use types::{BucketName, UnixMillis};

use super::case::Question;
use super::{Gate, Refusal, Requester, Resource as _};
use crate::action::{Action as _, PutObject, ReadAllVersions};
use crate::policy::{Decision, KeyValues, ObjectState, decide_denies_under};
use crate::{Author, Authorized, BucketRef, NewBucket};

impl Gate {
    /// Proves that `author` may read all versions of `source`, and that no statement denies it `s3:PutObject` on any key
    /// of `fork`, which need not exist yet. The right to create the fork stands for an allow.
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
        let writer = author.acting_at(now);
        self.refuse_denied_puts(writer.requester(), fork).await?;
        let mut listing = KeyValues::new();
        listing.push("s3:prefix", "");
        let reader = writer.with_keys(&listing);
        self.authorize_all_versions(reader.requester(), source).await
    }

    async fn refuse_denied_puts(
        &self,
        requester: Requester<'_>,
        fork: BucketName,
    ) -> Result<(), Refusal> {
        let prefix = format!("arn:aws:s3:::{fork}/");
        let case = match BucketRef::resolve(self, requester.caller, fork.clone()).await {
            Err(Refusal::NoSuchBucket) => NewBucket::resolve(self, requester.caller, fork).await?.1,
            found => found?.1,
        };
        let question =
            Question { action: PutObject::NAME, arn: &prefix, object: ObjectState::Irrelevant };
        let verdict = case.decide_by(requester, question, decide_denies_under);
        let is_allowed = verdict.decision == Decision::Allow;
        let access_key = requester.caller.principal().map(|principal| &principal.access_key);
        case.report(self.audit.as_deref(), access_key, requester.context, question, verdict);
        if is_allowed { Ok(()) } else { Err(Refusal::AccessDenied) }
    }
}
