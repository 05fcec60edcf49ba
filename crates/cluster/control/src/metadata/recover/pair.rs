//! The other site of a cluster that was paired at its backup.

use serde::{Deserialize, Serialize};
use tenancy::site::{SiteRecord, SiteRole};

/// What a recovery must tell about the pair.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OtherSiteOfPair {
    /// Its S3 address.
    pub url: String,
    /// Whether it leads, so that the recovered site refuses the writes of clients.
    pub is_primary: bool,
}

impl From<SiteRecord> for OtherSiteOfPair {
    fn from(site: SiteRecord) -> Self {
        let is_primary = !matches!(site.role, SiteRole::Primary | SiteRole::HandingOver);
        Self { url: site.other_url, is_primary }
    }
}
