//! Tells what a recovery would get from a target, by the recovery's own steps. It sends only GET and HEAD, and commits
//! nothing.

use copy_verdict::ReadableCopy;
use objects::LostVersion;

use super::check::LaterWork;
use super::state::{CheckPass, CheckStage};
use crate::error::ReplicationError;
use crate::fault::SendError;
use crate::handle::{LinkStatus, Replication};
use crate::link::RehearsalDepth;
use crate::sink::LinkSink;

/// One link, for reading only.
pub struct LinkRehearsal {
    pub(crate) sink: LinkSink,
    pub(crate) depth: RehearsalDepth,
}

/// The end that the refill of one version would have.
#[derive(Debug)]
pub enum RehearsedRefill {
    /// The target has supplied its bytes.
    Readable(ReadableCopy),
    /// The target has no copy, or one with other bytes.
    Lost,
    /// The target has not supplied the bytes, for this reason.
    Unknown(String),
}

impl Replication {
    /// Contacts no server.
    ///
    /// # Errors
    /// [`ReplicationError`], also if no enabled rule names the target.
    #[runtime::boxed]
    pub async fn rehearse(
        &self,
        link: &LinkStatus,
        depth: RehearsalDepth,
    ) -> Result<LinkRehearsal, ReplicationError> {
        let sink = LinkSink::new(self.feeds.clone(), self.open_listed(link).await?);
        Ok(LinkRehearsal { sink, depth })
    }
}

impl LinkRehearsal {
    /// Rehearses the refill of one version.
    ///
    /// # Errors
    /// When the target fails all versions alike.
    #[runtime::boxed]
    pub async fn refill<'a>(
        &'a self,
        lost: &'a LostVersion,
    ) -> Result<RehearsedRefill, ReplicationError> {
        let rehearse = || self.sink.link.rehearse_refill(lost, self.depth);
        Ok(match self.sink.persevere(rehearse).await? {
            Ok(proof) => RehearsedRefill::Readable(proof),
            Err(SendError::Impossible(_)) => RehearsedRefill::Lost,
            Err(error) => RehearsedRefill::Unknown(error.to_string()),
        })
    }

    /// Rehearses the fetch of the versions from after the backup. Those that it has read count as fetched.
    ///
    /// # Errors
    /// When the target fails all versions alike.
    #[runtime::boxed]
    pub async fn fetch(&self) -> Result<CheckPass, ReplicationError> {
        let mut pass = CheckPass { fetches: true, ..CheckPass::counting(0) };
        while let CheckStage::Target(after) = pass.stage.clone() {
            self.sink.check_target(after, &mut pass, LaterWork::Rehearse(self.depth)).await?;
        }
        Ok(pass)
    }
}
