//! Copies, moves or restores one object.
//!
//! The form has `from`, `to_bucket` and `to`, and in `replace` the ETag of the object that may be replaced. A large object takes several
//! requests: the first begins an upload, each further one with `part` copies that part, and the last, with `etags`, completes it.

use front::ExactRequest;
use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use types::limits::{PART_NUMBER_MAX, PUT_MAX_BYTES};
use types::{ErrorKind, percent};

use super::BucketPair;
use super::original::Original;
use crate::faces::{FaceCall, s3_path};
use crate::pages::objects::{NamedObject, header_text, names, snapshots, upload};
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

const PART_BYTES: u64 = 64 << 20;
/// The largest object that passes through memory, as it must to get a checksum.
const BUFFERED_MAX_BYTES: u64 = 4 << 20;

#[derive(Serialize)]
#[serde(tag = "state")]
enum TransferStep {
    Done {
        size: u64,
    },
    /// The current object is the version that the snapshot has.
    Unchanged,
    /// Another object has the target's name. Nothing was changed.
    Exists {
        etag: String,
    },
    /// The further requests repeat `upload` and `seen`.
    Begun {
        upload: String,
        seen: String,
        size: u64,
        parts: u64,
    },
    Part {
        etag: String,
    },
}

/// The reply to a copy or a completion. S3 reports their late failures in a reply of status 200.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct WriteReply {
    e_tag: String,
    code: String,
    message: String,
}

struct ObjectTransfer<'a> {
    visit: &'a Visit,
    source: NamedObject<'a>,
    target: NamedObject<'a>,
    original: Original,
    fate: SourceFate,
}

pub(in crate::pages::objects) async fn copy(visit: &Visit) -> Outcome {
    Box::pin(run(visit, SourceFate::Kept)).await
}

pub(in crate::pages::objects) async fn relocate(visit: &Visit) -> Outcome {
    snapshots::refuse(visit)?;
    Box::pin(run(visit, SourceFate::Deleted)).await
}

/// Copies the form's `version` over the current object. Without a script, the form works only if one request is enough.
pub(in crate::pages::objects) async fn restore_version(visit: &Visit) -> Outcome {
    snapshots::refuse(visit)?;
    let target = NamedObject { version: "", ..NamedObject::of(visit)? };
    let source =
        NamedObject { version: visit.form.required("version")?, ..NamedObject::of(visit)? };
    let original = Original::read(&source).await?;
    if original.size > PUT_MAX_BYTES && !visit.wants_json() {
        let message = "Restoring a version over 5 GiB needs JavaScript. Nothing was changed.";
        return Err(Problem::invalid(message));
    }
    let transfer = ObjectTransfer { visit, source, target, original, fate: SourceFate::Kept };
    let step = Box::pin(transfer.step()).await?;
    if visit.wants_json() || !matches!(step, TransferStep::Done { .. }) {
        return Reply::json(&step);
    }
    Ok(Reply::Go(transfer.target.link()))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SourceFate {
    Kept,
    Deleted,
}

async fn run(visit: &Visit, fate: SourceFate) -> Outcome {
    let buckets = BucketPair::of(visit)?;
    let from = names::decoded(visit.form.text("from"))?;
    let to = names::decoded(visit.form.text("to"))?;
    let snapshot = visit.query.text("snapshot");
    // S3 accepts some copies onto their source, and a move would then delete the only one.
    if buckets.is_one() && from == to && snapshot.is_empty() {
        return Err(Problem::invalid("The target is the object itself."));
    }
    let source = NamedObject { snapshot, ..NamedObject::current(visit, buckets.from, &from)? };
    let target = NamedObject::current(visit, buckets.to, &to)?;
    let original = Original::read(&source).await?;
    let transfer = ObjectTransfer { visit, source, target, original, fate };
    let step = Box::pin(transfer.step()).await?;
    if fate == SourceFate::Deleted && matches!(step, TransferStep::Done { .. }) {
        Box::pin(transfer.delete_source()).await?;
    }
    Reply::json(&step)
}

impl ObjectTransfer<'_> {
    async fn step(&self) -> Result<TransferStep, Problem> {
        let step = match self.visit.form.optional("upload") {
            None => Box::pin(self.begin()).await,
            Some(upload) => Box::pin(self.proceed(upload)).await,
        };
        step.map_err(explain)
    }

    fn restores_version(&self) -> bool {
        !self.source.version.is_empty()
    }

    async fn begin(&self) -> Result<TransferStep, Problem> {
        if !self.restores_version()
            && let Some(step) = Box::pin(self.check_target()).await?
        {
            return Ok(step);
        }
        let size = self.original.size;
        let copy_source = Box::pin(self.copy_source()).await?;
        let whole_max = if copy_source.is_some() { PUT_MAX_BYTES } else { BUFFERED_MAX_BYTES };
        if size > whole_max || (size > 0 && self.visit.form.is_checked("in_parts")) {
            return Box::pin(self.begin_upload()).await;
        }
        let encryption = self.original.encryption_for(self.visit, self.target.bucket).await?;
        let put = self.guarded(self.target.call(Method::PUT)?).headers(encryption);
        if let Some(copy_source) = copy_source {
            let copy = self.copying(put, &copy_source).headers(self.original.storage_headers());
            Box::pin(confirmed_etag(copy)).await?;
        } else {
            self.require_all_tags().await?;
            let length = usize::try_from(size).map_err(Problem::internal)?;
            let _memory = self.visit.archive_memory.reserve(length).await?;
            let bytes = Box::pin(self.reading()?.bytes()).await?;
            Box::pin(put.headers(self.original.all_headers()).body(bytes).checksummed().send())
                .await?;
        }
        Ok(TransferStep::Done { size })
    }

    /// The answer, if the target makes a copy needless or needs the user's consent. The write's own condition decides.
    async fn check_target(&self) -> Result<Option<TransferStep>, Problem> {
        let found = match Original::read(&self.target).await {
            Ok(found) => found,
            Err(problem) if problem.status.is_client_error() => return Ok(None),
            Err(problem) => return Err(problem),
        };
        let is_restore =
            self.source.bucket == self.target.bucket && self.source.key == self.target.key;
        if is_restore && found.fingerprint() == self.original.fingerprint() {
            return Ok(Some(TransferStep::Unchanged));
        }
        // Two empty objects that stand for folders merge without a question, unless that would lose a property.
        let are_markers =
            self.target.key.ends_with('/') && found.size == 0 && self.original.size == 0;
        if are_markers
            && found.all_headers() == self.original.all_headers()
            && self.original.shows_all_tags(&self.source).await?
        {
            if self.fate == SourceFate::Kept {
                return Ok(Some(TransferStep::Done { size: 0 }));
            }
            if found.shows_all_tags(&self.target).await? {
                return Box::pin(self.rewrite_marker(&found)).await.map(Some);
            }
        }
        let is_agreed = self.visit.form.text("replace") == found.etag;
        Ok((!is_agreed).then_some(TransferStep::Exists { etag: found.etag }))
    }

    /// A move must write its target even if that is equal: the write stops an opposite move from deleting the target.
    async fn rewrite_marker(&self, found: &Original) -> Result<TransferStep, Problem> {
        let encryption = found.encryption_for(self.visit, self.target.bucket).await?;
        let put = self.target.call(Method::PUT)?.header("if-match", &found.etag);
        Box::pin(put.headers(encryption).headers(found.all_headers()).checksummed().send()).await?;
        Ok(TransferStep::Done { size: 0 })
    }

    /// The value of `x-amz-copy-source`. `None` for a version that only a snapshot still has, which S3 can read but not copy.
    async fn copy_source(&self) -> Result<Option<String>, Problem> {
        let NamedObject { bucket, key, snapshot, .. } = self.source;
        if snapshot.is_empty() {
            return Ok(Some(source_path(&self.source)));
        }
        let version = self.original.version();
        let named = NamedObject { version, ..NamedObject::current(self.visit, bucket, key)? };
        match Original::read(&named).await {
            Ok(found) if found.fingerprint() == self.original.fingerprint() => {
                Ok(Some(source_path(&named)))
            }
            Err(problem) if problem.status.is_server_error() => Err(problem),
            _ => Ok(None),
        }
    }

    /// CopyObject refuses to drop tags. Any other write would drop hidden ones in silence.
    async fn require_all_tags(&self) -> Result<(), Problem> {
        if self.original.shows_all_tags(&self.source).await? {
            return Ok(());
        }
        Err(Problem::denied("You may not read its tags, so a copy could lose them."))
    }

    async fn begin_upload(&self) -> Result<TransferStep, Problem> {
        self.require_all_tags().await?;
        let encryption = self.original.encryption_for(self.visit, self.target.bucket).await?;
        let call = self.target.call(Method::POST)?.headers(encryption);
        let call = call.headers(self.original.all_headers());
        let size = self.original.size;
        Ok(TransferStep::Begun {
            upload: upload::create(call).await?,
            seen: self.original.fingerprint(),
            size,
            parts: part_count(size),
        })
    }

    async fn proceed(&self, upload: &str) -> Result<TransferStep, Problem> {
        let form = &self.visit.form;
        if form.text("seen") != self.original.fingerprint() {
            let message = "It changed while it was being copied, and was kept. Try again.";
            return Err(Problem::of_kind(ErrorKind::Conflict, message));
        }
        if let Some(number) = form.parsed("part")? {
            return Box::pin(self.copy_part(upload, number)).await;
        }
        let etags = form.required("etags")?;
        let size = self.original.size;
        // S3 would complete an upload that lacks its last parts.
        if etags.split(' ').count() as u64 != part_count(size) {
            return Err(Problem::invalid("The copy lacks a part. Nothing was changed."));
        }
        let call = self.guarded(self.target.call(Method::POST)?.query("uploadId", upload));
        confirmed_etag(upload::completing(call, etags)?).await?;
        Ok(TransferStep::Done { size })
    }

    async fn copy_part(&self, upload: &str, number: u64) -> Result<TransferStep, Problem> {
        let size = self.original.size;
        if !(1..=part_count(size)).contains(&number) {
            return Err(Problem::invalid("The object has no such part."));
        }
        let start = (number - 1) * part_bytes(size);
        let length = part_bytes(size).min(size - start);
        let range = format!("bytes={start}-{}", start + length - 1);
        let put = self.target.call(Method::PUT)?.query("uploadId", upload);
        let put = put.query("partNumber", &number.to_string());
        let etag = if let Some(copy_source) = Box::pin(self.copy_source()).await? {
            let copy = self.copying(put, &copy_source).header("x-amz-copy-source-range", &range);
            Box::pin(confirmed_etag(copy)).await?
        } else {
            let body = Box::pin(self.reading()?.header("range", &range).send()).await?.into_body();
            let reply = Box::pin(put.send_stream(body, length)).await?;
            header_text(reply.headers(), "etag").unwrap_or_default().to_owned()
        };
        Ok(TransferStep::Part { etag })
    }

    /// The revision was read before this request wrote the target. So of two opposite moves, at least one finds its source
    /// rewritten by the other, and keeps it.
    async fn delete_source(&self) -> Result<(), Problem> {
        let call = self.source.call(Method::DELETE)?.header("if-match", &self.original.etag);
        let deletion = call.exact(ExactRequest::DeleteAt(self.original.revision)).send();
        let Err(problem) = deletion.await else { return Ok(()) };
        let outcome = match problem.status {
            StatusCode::NOT_FOUND => return Ok(()),
            StatusCode::PRECONDITION_FAILED => "was kept, because it has changed since.".to_owned(),
            StatusCode::FORBIDDEN => "was kept, because you may not delete it.".to_owned(),
            _ => format!("may still be there: {}", problem.message),
        };
        // The status keeps the script from repeating the request, which would find its own copy.
        let message = format!("It was copied, but the original {outcome}");
        Err(Problem::new(StatusCode::CONFLICT, "SourceKept", message))
    }

    fn guarded<'a>(&self, write: FaceCall<'a>) -> FaceCall<'a> {
        match self.visit.form.optional("replace") {
            _ if self.restores_version() => write,
            Some(etag) => write.header("if-match", etag),
            None => write.header("if-none-match", "*"),
        }
    }

    fn copying<'a>(&self, put: FaceCall<'a>, copy_source: &str) -> FaceCall<'a> {
        let copy = put.header("x-amz-copy-source", copy_source);
        copy.header("x-amz-copy-source-if-match", &self.original.etag)
    }

    fn reading(&self) -> Result<FaceCall<'_>, Problem> {
        Ok(self.source.call(Method::GET)?.header("if-match", &self.original.etag))
    }
}

fn source_path(object: &NamedObject<'_>) -> String {
    let path = s3_path(object.bucket, object.key);
    match object.version {
        "" => path,
        version => format!("{path}?versionId={}", percent::encode(version, percent::COMPONENT)),
    }
}

fn part_bytes(size: u64) -> u64 {
    size.div_ceil(PART_NUMBER_MAX.into()).max(PART_BYTES)
}

fn part_count(size: u64) -> u64 {
    size.div_ceil(part_bytes(size))
}

/// Only an ETag proves that the write was committed.
async fn confirmed_etag(write: FaceCall<'_>) -> Result<String, Problem> {
    let WriteReply { e_tag, code, message } = write.xml().await?;
    if !e_tag.is_empty() {
        return Ok(e_tag);
    }
    let status = match &*code {
        "PreconditionFailed" => StatusCode::PRECONDITION_FAILED,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    Err(Problem::new(status, code, format!("The copy was not confirmed. {message}")))
}

fn explain(problem: Problem) -> Problem {
    if problem.status != StatusCode::PRECONDITION_FAILED {
        return problem;
    }
    let message = "It or its target has just changed, or the target is an object that you cannot read. Both were kept.";
    Problem { message: message.to_owned(), ..problem }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_any_object_fit_the_limits_of_s3() {
        let largest = PUT_MAX_BYTES * u64::from(PART_NUMBER_MAX);
        for size in [1, PART_BYTES, PUT_MAX_BYTES + 1, PART_BYTES * 10_000 + 1, largest] {
            let count = part_count(size);
            assert!(count <= 10_000 && part_bytes(size) <= 5 << 30, "{size}");
            assert!((count - 1) * part_bytes(size) < size && size <= count * part_bytes(size));
        }
    }
}
