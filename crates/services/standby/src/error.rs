//! The errors of operators' orders.

use copy_verdict::CopyVerdict;
use kv::{Contended, KvError};
use types::ErrorKind;

use crate::link::LinkError;
use crate::part::PartError;
use crate::roles::OrderRefusal;

/// An order was refused, or has not ended.
#[derive(Debug, thiserror::Error)]
pub enum SiteError {
    /// The order needs a pair.
    #[error("this site is not paired: `undercroft site add` gives it a standby")]
    NotPaired,
    /// The order needs an unpaired site.
    #[error(
        "this site is paired with {0} already: `undercroft site set --to` changes that address, and `undercroft site remove` ends the pair"
    )]
    Paired(String),
    /// The new secret of the pair could be guessed.
    #[error(
        "the secret needs at least 32 random characters: make them with `openssl rand -hex 32`. Nothing was changed"
    )]
    ShortSecret,
    /// A success would suggest that a stolen secret is gone.
    #[error(
        "this site already has that secret, so nothing was changed. To replace it, make a new one with `openssl rand -hex 32`"
    )]
    SameSecret,
    /// The new secret would be sealed under a stolen key.
    #[error(
        "the keyring's new keys are not in use yet, so the thief could read this secret too. Nothing was changed: see \
         `undercroft key rotations`, and try again"
    )]
    StolenKeys,
    /// Release 0.3 would take writes on a standby.
    #[error("a pair of sites needs format 4: run `undercroft upgrade finalize` at both sites")]
    OldFormat,
    /// The pair's secret cannot be sealed or opened.
    #[error("this machine lacks the keyring, which guards the pair's secret")]
    NoKeyring,
    /// The address of a site is not acceptable.
    #[error("{flag} must be a site's S3 address, as in https://s3.example.com, without a path")]
    MalformedUrl {
        /// The flag that gave it.
        flag: &'static str,
    },
    /// Secrets would travel in the clear.
    #[error(
        "{0} has no TLS. Keys and data travel between the sites, so only a loopback address may use http://"
    )]
    NotEncrypted(String),
    /// This machine does not know the address at which the other site reaches it.
    #[error("give --own-url: the S3 address at which the other site reaches this one")]
    NoOwnUrl,
    /// The address leads to this cluster.
    #[error("{0} is this cluster, or one that was restored from its backup: name an empty cluster")]
    SameCluster(String),
    /// The other cluster is no fit standby, or refuses the key.
    #[error("{url} was not made the standby: {cause}")]
    OfferRefused {
        /// Its address.
        url: String,
        /// Its answer.
        cause: String,
    },
    /// The order does not fit the roles.
    #[error(transparent)]
    Order(#[from] OrderRefusal),
    /// The standby cannot reach this site, so it could not lead.
    #[error(
        "the standby cannot reach this site, so nothing was changed; `undercroft site set --to` there corrects the address: {0}"
    )]
    NoWayBack(String),
    /// A switchover would only pause the writes.
    #[error("the standby is not ready, so nothing was changed: {0}")]
    NotReady(String),
    /// A switchover passed its time limit.
    #[error("the switchover was given up, and this site is the primary again: {0}")]
    GivenUp(String),
    /// A promotion would serve a part of the data.
    #[error(
        "this site has no whole copy of {0}, so what it lacks is unknown; --accept-incomplete promotes it all the same"
    )]
    Incomplete(String),
    /// A promotion would serve objects that cannot be read, or may do so.
    #[error(
        "nothing was changed, because the state of this site's copy is {}: {}. See `undercroft site status`; \
         --accept-incomplete promotes it all the same",
        .0.state(), .0.evidence()
    )]
    Unreadable(CopyVerdict),
    /// The order is recorded, and goes on in the background.
    #[error("{0}. The order is recorded and goes on: watch `undercroft site status`")]
    Unfinished(String),
    /// Nothing of this name was set aside.
    #[error("nothing named {0:?} is kept at this site: `undercroft site kept` lists what is")]
    NotKept(String),
    /// Several kept things had this name.
    #[error("several things named {0:?} are kept: give an id from `undercroft site kept`")]
    Ambiguous(String),
    /// The other site gave no answer.
    #[error(transparent)]
    Link(#[from] LinkError),
    /// A part failed.
    #[error(transparent)]
    Part(#[from] PartError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl From<Contended> for SiteError {
    fn from(error: Contended) -> Self {
        Self::Store(error.into())
    }
}

impl SiteError {
    /// The caller's next step.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::OldFormat
            | Self::ShortSecret
            | Self::MalformedUrl { .. }
            | Self::NotEncrypted(_)
            | Self::NoOwnUrl
            | Self::SameCluster(_)
            | Self::OfferRefused { .. }
            | Self::Ambiguous(_) => ErrorKind::Invalid,
            Self::NotPaired | Self::NotKept(_) => ErrorKind::NotFound,
            Self::Paired(_)
            | Self::SameSecret
            | Self::StolenKeys
            | Self::Order(_)
            | Self::NotReady(_)
            | Self::Incomplete(_)
            | Self::Unreadable(_) => ErrorKind::Conflict,
            Self::NoKeyring | Self::NoWayBack(_) | Self::GivenUp(_) => ErrorKind::Unavailable,
            Self::Unfinished(_) => ErrorKind::Unknown,
            Self::Link(error) => error.kind(),
            Self::Part(error) => error.kind,
            Self::Store(error) => error.kind(),
        }
    }
}
