//! Compares both sides of a link, a page at a time: first each version of the source with the target's answer to HEAD,
//! then the target's listing with the source. It reads no bodies; each upload was verified against its MD5.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use object_records::object::Object;
use object_records::version::VersionName;
use objects::Tags;
use outbound::HttpReply;
use s3_client::{RemoteVersion, S3Error, parse_xml};
use serde::{Deserialize, Serialize};
use time::format_description::well_known::Rfc3339;

use crate::error::ReplicationError;
use crate::handle::{LinkStatus, Replication, no_rule};
use crate::link::{OpenLink, is_same};
use crate::rescan::ListingMark;
use crate::sink::CONCURRENCY;
use crate::wire;

/// One page of a comparison.
#[derive(Debug, Default)]
pub struct VerifyPage {
    /// The versions of the source that were compared.
    pub compared: u64,
    /// The versions that differ.
    pub differences: Vec<VersionDifference>,
    /// The position of the next page; `None` at the end.
    pub next: Option<String>,
}

/// A version that is not the same on both sides.
#[derive(Debug)]
pub struct VersionDifference {
    /// Its key.
    pub key: String,
    /// Its id.
    pub version: String,
    /// The difference, such as `missing at the target`.
    pub what: &'static str,
}

#[derive(Serialize, Deserialize)]
enum VerifyPosition {
    Source(ListingMark),
    Target(ListingMark),
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct TagDocument {
    tag_set: TagList,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct TagList {
    tag: Vec<TagPair>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct TagPair {
    key: String,
    value: String,
}

/// The finding about one version; `None` if no rule selects it.
type VersionFinding = Option<Option<&'static str>>;

fn unreadable(error: S3Error) -> ReplicationError {
    ReplicationError::Target("read the target", error)
}

fn nanos_of(text: &str) -> Option<i128> {
    Some(time::OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos())
}

impl Replication {
    /// Compares the page at `position`, which an earlier page has returned.
    ///
    /// # Errors
    /// [`ReplicationError`].
    #[runtime::boxed]
    pub async fn verify(
        &self,
        status: &LinkStatus,
        position: Option<&str>,
    ) -> Result<VerifyPage, ReplicationError> {
        let (target, progress) = (&status.target, status.progress.as_ref().ok_or_else(no_rule)?);
        let link = self
            .open_link(
                (&target.bucket, target.bucket_id),
                &target.name,
                &progress.subscription.spec,
            )
            .await?;
        let position = position.map_or(Ok(VerifyPosition::Source(None)), serde_json::from_str);
        let (findings, next, is_source) = match position
            .map_err(|_| ReplicationError::invalid("the position is malformed"))?
        {
            VerifyPosition::Source(after) => {
                let (page, next) = link.list(after).await?;
                let names =
                    Vec::from_iter(page.versions.iter().map(|it| (it.key().to_owned(), it.name)));
                let checks =
                    stream::iter(names).map(|(key, name)| Box::pin(link.compare_own(key, name)));
                let last = link.keeps_ids().then_some(VerifyPosition::Target(None));
                let next = if next.is_some() { Some(VerifyPosition::Source(next)) } else { last };
                (checks.buffered(CONCURRENCY).try_collect::<Vec<_>>().await?, next, true)
            }
            VerifyPosition::Target(after) => {
                let query = s3_client::VersionQuery { after: after.clone(), ..Default::default() };
                let page = link.client.list_versions(&query).await.map_err(unreadable)?;
                let checks =
                    stream::iter(page.versions).map(|listed| Box::pin(link.compare_listed(listed)));
                let next = page.next.map(|next| VerifyPosition::Target(Some(next)));
                (checks.buffered(CONCURRENCY).try_collect::<Vec<_>>().await?, next, false)
            }
        };
        let compared =
            findings.iter().filter(|(.., finding)| is_source && finding.is_some()).count() as u64;
        let difference = |(key, version, finding): (_, _, VersionFinding)| {
            Some(VersionDifference { key, version, what: finding?? })
        };
        let next = next.and_then(|next| serde_json::to_string(&next).ok());
        Ok(VerifyPage {
            compared,
            differences: findings.into_iter().filter_map(difference).collect(),
            next,
        })
    }
}

impl OpenLink {
    async fn compare_own(
        &self,
        key: String,
        name: VersionName,
    ) -> Result<(String, String, VersionFinding), ReplicationError> {
        let found = self.read(&key, Some(name)).await?;
        let found = found.filter(|it| {
            (it.is_head || self.keeps_ids()) && self.rule_for(&key, &it.version).is_some()
        });
        let finding = match found.as_ref().map(|found| found.version.object()) {
            None => None,
            Some(_) if found.as_ref().is_some_and(|found| found.needs_customer_key()) => {
                Some(Some("never sent: only its writer has its key (SSE-C)"))
            }
            Some(None) => Some(
                (!self.has_marker(&key, name).await.map_err(unreadable)?)
                    .then_some("marker missing at the target"),
            ),
            Some(Some(object)) => {
                Some(self.compare_object(&key, name, object).await.map_err(unreadable)?)
            }
        };
        Ok((key, name.to_string(), finding))
    }

    async fn compare_object(
        &self,
        key: &str,
        name: VersionName,
        object: &Object,
    ) -> Result<Option<&'static str>, S3Error> {
        let Some(reply) = self.head(key, name).await? else {
            return Ok(Some("missing at the target"));
        };
        if !is_same(&reply, object) {
            return Ok(Some("other size or ETag"));
        }
        if !self.has_lock_of(&reply, object) {
            return Ok(Some("other lock"));
        }
        if object.tags.is_empty() && !reply.headers.contains_key("x-amz-tagging-count") {
            return Ok(None);
        }
        let document = self.request(Method::GET, key, name).query("tagging", "").send().await?.body;
        let tags = parse_xml::<TagDocument>(&document)?
            .tag_set
            .tag
            .into_iter()
            .map(|tag| (tag.key, tag.value));
        // The reader of XML trims text.
        let own =
            object.tags.iter().map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()));
        let trimmed = tags.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()));
        Ok((Tags::from_iter(trimmed) != Tags::from_iter(own)).then_some("other tags"))
    }

    /// The target may have a longer retention, by its own default.
    fn has_lock_of(&self, reply: &HttpReply, object: &Object) -> bool {
        let text = |name| {
            reply.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
        };
        let until_s = nanos_of(text("x-amz-object-lock-retain-until-date")).unwrap_or_default()
            / 1_000_000_000;
        let is_retained =
            object.lock.retention.filter(|it| it.until > self.clock.now()).is_none_or(|own| {
                until_s >= own.until.seconds().into()
                    && [wire::mode_name(own.mode), "COMPLIANCE"]
                        .contains(&text("x-amz-object-lock-mode"))
            });
        is_retained
            && (text("x-amz-object-lock-legal-hold") == "ON")
                == (object.lock.legal_hold == Some(true))
    }

    async fn compare_listed(
        &self,
        listed: RemoteVersion,
    ) -> Result<(String, String, VersionFinding), ReplicationError> {
        let RemoteVersion { key, version_id, is_latest, last_modified, .. } = listed;
        let Some(rule) = self.rule_of_key(&key) else { return Ok((key, version_id, None)) };
        let is_mirror = rule.deletes == Some(true) && rule.sends_markers();
        let name = VersionName::parse(&version_id)
            .filter(|_| key.len() <= types::limits::OBJECT_KEY_MAX_BYTES);
        let found = match name {
            Some(name) => self.read(&key, Some(name)).await?,
            None => None,
        };
        let date_s = nanos_of(&last_modified).map(|nanos| nanos / 1_000_000_000);
        let finding = match found {
            None => is_mirror.then_some("only at the target"),
            Some(own)
                if date_s
                    != Some((self.target.kind.date_ns(&own.version) / 1_000_000_000).into()) =>
            {
                Some("other date")
            }
            Some(own) => {
                (is_mirror && is_latest && !own.is_head).then_some("current only at the target")
            }
        };
        Ok((key, version_id, Some(finding)))
    }
}
