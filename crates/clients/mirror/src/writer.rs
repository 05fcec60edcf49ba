//! The calls by which a pass changes the target. The tests of the planner put a model in their place.

use http::Method;
use quick_xml::escape::escape;

use crate::copy::VersionCopy;
use crate::details::time_text;
use crate::fault::MirrorResult;
use crate::plan::Permit;
use crate::plan::objects::Amendment;
use crate::settings::BucketSettings;
use crate::stores::{KeyAddress, MirrorTarget, StoreKind};

#[async_trait::async_trait]
pub(crate) trait TargetWriter: Send + Sync {
    /// Creates the bucket if it is missing. Returns whether it has versioning.
    async fn prepare_bucket(&self, settings: &mut BucketSettings<'_>) -> MirrorResult<bool>;

    /// A snapshot keeps a removed version, and so blocks its id.
    async fn has_snapshots(&self, bucket: &str) -> MirrorResult<bool>;

    async fn write_version(&self, copy: VersionCopy<'_>, permit: &Permit) -> MirrorResult<()>;

    /// Removes the version `id`, or else the current object. It bypasses no lock.
    async fn remove_version(
        &self,
        at: &KeyAddress,
        id: Option<&str>,
        permit: &Permit,
    ) -> MirrorResult<()>;

    async fn amend_version(
        &self,
        at: &KeyAddress,
        id: &str,
        amendment: &Amendment,
        permit: &Permit,
    ) -> MirrorResult<()>;
}

#[async_trait::async_trait]
impl TargetWriter for MirrorTarget {
    async fn prepare_bucket(&self, settings: &mut BucketSettings<'_>) -> MirrorResult<bool> {
        Box::pin(settings.prepare()).await
    }

    async fn has_snapshots(&self, bucket: &str) -> MirrorResult<bool> {
        let server = match self {
            Self::Server(server) if server.kind == StoreKind::Undercroft => server,
            _ => return Ok(false),
        };
        let request =
            || server.client("").server(Method::GET, "/").header("x-tigris-snapshot", bucket);
        let reply = server.send(request).await?;
        Ok(String::from_utf8_lossy(&reply.body).contains("<Bucket>"))
    }

    async fn write_version(&self, copy: VersionCopy<'_>, permit: &Permit) -> MirrorResult<()> {
        Box::pin(copy.run(permit)).await
    }

    async fn remove_version(
        &self,
        at: &KeyAddress,
        id: Option<&str>,
        permit: &Permit,
    ) -> MirrorResult<()> {
        self.remove(at, id, permit).await
    }

    async fn amend_version(
        &self,
        at: &KeyAddress,
        id: &str,
        amendment: &Amendment,
        _: &Permit,
    ) -> MirrorResult<()> {
        // A file has no tags and no lock, and the pass names that.
        let Self::Server(server) = self else { return Ok(()) };
        let name = match amendment {
            Amendment::Tags(_) => "tagging",
            Amendment::PlaceHold | Amendment::ReleaseHold => "legal-hold",
            Amendment::Retention(_) => "retention",
        };
        let request = || {
            server
                .version(Method::PUT, at, id)
                .query(name, "")
                .checked_document(document(amendment))
        };
        server.send(request).await.map(drop)
    }
}

fn document(amendment: &Amendment) -> String {
    match amendment {
        Amendment::Tags(tags) => {
            let tags = tags.iter().map(|(key, value)| {
                format!("<Tag><Key>{}</Key><Value>{}</Value></Tag>", escape(key), escape(value))
            });
            format!("<Tagging><TagSet>{}</TagSet></Tagging>", String::from_iter(tags))
        }
        Amendment::PlaceHold => "<LegalHold><Status>ON</Status></LegalHold>".to_owned(),
        Amendment::ReleaseHold => "<LegalHold><Status>OFF</Status></LegalHold>".to_owned(),
        Amendment::Retention(retention) => format!(
            "<Retention><Mode>{}</Mode><RetainUntilDate>{}</RetainUntilDate></Retention>",
            escape(&retention.mode),
            time_text(retention.until_ns)
        ),
    }
}
