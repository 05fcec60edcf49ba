//! The operators' orders for buckets, tables, backups and queues that this site has set aside.

use std::sync::Arc;

use crate::error::SiteError;
use crate::part::{Kept, KeptCause, SitePart};
use crate::site::LocalSite;

impl LocalSite {
    /// The things that this site has set aside, the oldest first.
    ///
    /// # Errors
    /// Those of the parts.
    #[runtime::boxed]
    pub async fn kept(&self) -> Result<Vec<Kept>, SiteError> {
        let mut all = Vec::new();
        for part in &self.config.parts {
            all.extend(part.kept().await?);
        }
        all.sort_by_key(|kept| kept.kept_at);
        Ok(all)
    }

    /// Gives the thing with this id or former name back to its tenant, as `name` or under its former name.
    ///
    /// # Errors
    /// [`SiteError`], as when the name is taken.
    #[runtime::boxed]
    pub async fn recover(&self, id: String, name: Option<String>) -> Result<Kept, SiteError> {
        let (part, kept) = self.find_kept(id).await?;
        let name = name.unwrap_or_else(|| kept.name.clone());
        part.recover(&kept, &name).await?;
        Ok(Kept { name, ..kept })
    }

    /// Deletes the thing with this id or former name.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn discard(&self, id: String) -> Result<Kept, SiteError> {
        let (part, kept) = self.find_kept(id).await?;
        part.discard(&kept).await?;
        Ok(kept)
    }

    async fn find_kept(&self, id: String) -> Result<(Arc<dyn SitePart>, Kept), SiteError> {
        let mut named = Vec::new();
        for part in &self.config.parts {
            for kept in part.kept().await? {
                if kept.id == id {
                    return Ok((part.clone(), kept));
                }
                if kept.name == id {
                    named.push((part.clone(), kept));
                }
            }
        }
        // Removed versions bear the name of their bucket, but an operator who gives it means the bucket.
        if named.iter().any(|(_, kept)| kept.cause != KeptCause::Removed) {
            named.retain(|(_, kept)| kept.cause != KeptCause::Removed);
        }
        if named.len() > 1 {
            return Err(SiteError::Ambiguous(id));
        }
        named.pop().ok_or(SiteError::NotKept(id))
    }
}
