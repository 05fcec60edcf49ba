//! Gives each request to a bucket with logging a record in that bucket's access log. The crate `bucket-logs` delivers the records.
//!
//! A record is written when the exchange ends, so a refused request and one whose client has left have one too.

mod escape;
mod operation;
mod record;

use std::sync::{Arc, OnceLock};

use bucket_logs::LogSource;
use front::Exchange;
use http::Method;
use http::request::Parts;
use tenancy::policy::SubjectKind;

use self::record::{AccessRecord, ReplyFacts};
use crate::address::Target;
use crate::call::AclUses;
use crate::config::S3Config;
use crate::copy_source;
use crate::reply::Reply;

/// The way in which a request has arrived.
#[derive(Clone, Copy)]
pub(crate) enum RequestDoor<'a> {
    /// The API, with the value of `x-amz-id-2`.
    Rest(&'a str),
    Website,
}

/// A request whose records wait for the facts of its reply.
pub(crate) struct LoggedRequest {
    facts: Arc<OnceLock<ReplyFacts>>,
    acl_uses: AclUses,
}

impl LoggedRequest {
    /// Arranges the records of a request: for its bucket, and for the source of a copy. `None` when neither logs.
    pub(crate) async fn begin(
        config: &S3Config,
        (head, door): (&Parts, RequestDoor<'_>),
        target: &Target,
        exchange: &mut Exchange,
    ) -> Option<Self> {
        let logs = config.bucket_logs.as_ref()?;
        let mut records: Vec<(LogSource, AccessRecord)> = Vec::new();
        let record = || AccessRecord::new(head, door, exchange.info(), config.runtime.clock.now());
        if let Some(source) = logs.source(target.bucket()?).await {
            records.push((source, record().on(operation::name(head, door, target), target.key())));
        }
        if head.method == Method::PUT
            && operation::is_copy(head)
            && let Ok(((bucket, key), _)) = copy_source::read(&head.headers)
            && let Some(source) = logs.source(&bucket).await
        {
            let read = operation::name(head, door, target) + "_GET";
            records.push((source, record().on(read, Some(&key)).of_copy_source()));
        }
        if records.is_empty() {
            return None;
        }
        let (logs, facts) = (logs.clone(), Arc::new(OnceLock::new()));
        let acl_uses = AclUses::default();
        let logged = Self { facts: facts.clone(), acl_uses: acl_uses.clone() };
        exchange.observe_end(move |end| {
            for (source, record) in records {
                let record = record.with_acl_uses(&acl_uses);
                let lines = record.to_lines(&source.bucket, facts.get(), end);
                logs.append(source, record.time, &lines);
            }
        });
        Some(logged)
    }

    /// The flags that the request's operation sets for `aclRequired`.
    pub(crate) fn acl_uses(&self) -> AclUses {
        self.acl_uses.clone()
    }

    /// Adds the requester's name and the facts of `reply`.
    pub(crate) async fn complete(self, config: &S3Config, exchange: &Exchange, reply: &mut Reply) {
        let subject = match exchange.signer() {
            Some(signer) => config.gate.subject_to_show(signer).await,
            None => None,
        };
        // The record names a root by its account, as it does when the key was revoked meanwhile.
        let requester = subject.filter(|subject| subject.kind != SubjectKind::Root);
        self.facts.get_or_init(|| ReplyFacts::new(requester.map(|it| it.to_string()), reply));
    }
}
