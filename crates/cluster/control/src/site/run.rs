//! Runs the operations on the site's handle.

use std::time::Duration;

use standby::{PairingRequest, SiteError};
use tenancy::Secret;
use types::ErrorKind;

use super::{
    AddSite, ChangeSite, DiscardKept, GetSiteStatus, KeptInfo, KeptList, ListKept, PromoteSite,
    RecoverKept, RejoinSite, RemoveSite, ReplaceSiteSecret, SiteStatus, SwitchOver,
};
use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};

impl OperationError for SiteError {
    fn kind(&self) -> ErrorKind {
        Self::kind(self)
    }
}

async fn status(control: &Control) -> Result<SiteStatus, SiteError> {
    Ok(SiteStatus { pair: control.site.fresh_view().await?.map(Into::into) })
}

impl Operation for GetSiteStatus {
    const NAME: &'static str = "site_status";
    const IS_POLLED: bool = true;
    type Reply = SiteStatus;
    type Error = SiteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<SiteStatus, SiteError> {
        status(control).await
    }
}

impl Operation for AddSite {
    const NAME: &'static str = "add_site";
    type Reply = SiteStatus;
    type Error = SiteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<SiteStatus, SiteError> {
        let request = PairingRequest {
            to: self.to.0,
            own_url: self.own_url.map(|url| url.0),
            access_key: self.access_key,
            secret_key: Secret::new(self.secret_key),
            keep_deleted: self.keep_deleted_secs.map(Duration::from_secs),
        };
        control.site.add(request).await?;
        status(control).await
    }
}

impl Operation for ChangeSite {
    const NAME: &'static str = "change_site";
    type Reply = SiteStatus;
    type Error = SiteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<SiteStatus, SiteError> {
        let keep_deleted = self.keep_deleted_secs.map(Duration::from_secs);
        control.site.change(self.to.map(|url| url.0), keep_deleted).await?;
        status(control).await
    }
}

impl Operation for ReplaceSiteSecret {
    const NAME: &'static str = "replace_site_secret";
    type Reply = SiteStatus;
    type Error = SiteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<SiteStatus, SiteError> {
        control.site.replace_secret(&Secret::new(self.secret.0)).await?;
        status(control).await
    }
}

impl Operation for SwitchOver {
    const NAME: &'static str = "switch_over";
    type Reply = SiteStatus;
    type Error = SiteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<SiteStatus, SiteError> {
        control.site.switch_over(self.timeout_secs.map(Duration::from_secs)).await?;
        status(control).await
    }
}

impl Operation for PromoteSite {
    const NAME: &'static str = "promote_site";
    type Reply = SiteStatus;
    type Error = SiteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<SiteStatus, SiteError> {
        control.site.promote(self.accept_incomplete).await?;
        status(control).await
    }
}

impl Operation for RejoinSite {
    const NAME: &'static str = "rejoin_site";
    type Reply = SiteStatus;
    type Error = SiteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<SiteStatus, SiteError> {
        control.site.rejoin().await?;
        status(control).await
    }
}

impl Operation for RemoveSite {
    const NAME: &'static str = "remove_site";
    type Reply = SiteStatus;
    type Error = SiteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<SiteStatus, SiteError> {
        control.site.remove().await?;
        status(control).await
    }
}

impl Operation for ListKept {
    const NAME: &'static str = "list_kept";
    type Reply = KeptList;
    type Error = SiteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<KeptList, SiteError> {
        Ok(KeptList { kept: control.site.kept().await?.into_iter().map(Into::into).collect() })
    }
}

impl Operation for RecoverKept {
    const NAME: &'static str = "recover_kept";
    type Reply = KeptInfo;
    type Error = SiteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<KeptInfo, SiteError> {
        Ok(control.site.recover(self.id, self.name).await?.into())
    }
}

impl Operation for DiscardKept {
    const NAME: &'static str = "discard_kept";
    type Reply = KeptInfo;
    type Error = SiteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<KeptInfo, SiteError> {
        Ok(control.site.discard(self.id).await?.into())
    }
}
