//! `site add`, at both sites.
//!
//! The standby records the pair first. Until it has followed, it takes another offer of the same cluster, so the command can be
//! repeated after a kill at any step.

use std::time::Duration;

use bytes::Bytes;
use kv::control::FORMAT_VERSION;
use serde::{Deserialize, Serialize};
use tenancy::Secret;
use tenancy::formats::is_format_4;
use tenancy::site::{self, SiteRecord, SiteRole};
use types::{ClusterId, ErrorKind, hex};

use crate::answers::OFFER;
use crate::error::SiteError;
use crate::line::{checked_url, is_loopback};
use crate::link::{LinkError, decode, encode};
use crate::part::PartError;
use crate::records::{self, PairReading};
use crate::roles::SiteStanding;
use crate::site::LocalSite;
use crate::status::role_name;
use crate::wire::{CallHead, SigningKey};

const KEEP_DELETED_DEFAULT: Duration = Duration::from_secs(7 * 86_400);
const OFFER_WAIT: Duration = Duration::from_secs(25);
/// A refusal names this many of the things that a cluster holds.
const CONTENTS_SHOWN: usize = 5;

/// The arguments of `site add`.
pub struct PairingRequest {
    /// The S3 address of the empty cluster.
    pub to: String,
    /// The address at which it reaches this one, unless that is this process's own.
    pub own_url: Option<String>,
    /// A root key of the empty cluster.
    pub access_key: String,
    /// The secret of that key.
    pub secret_key: Secret,
    /// The time for which the standby keeps a deleted bucket or table; 7 days if absent.
    pub keep_deleted: Option<Duration>,
}

#[derive(Serialize, Deserialize)]
struct PairOffer {
    pair: String,
    /// In hexadecimal digits.
    secret: String,
    primary_url: String,
    primary: SiteStanding,
    region: String,
    parts: Vec<String>,
}

fn unfit(cause: impl std::fmt::Display) -> SiteError {
    PartError::new(ErrorKind::Invalid, cause).into()
}

impl LocalSite {
    /// Makes an empty cluster the standby of this one, and waits until it follows. Its copy is not whole by then.
    ///
    /// # Errors
    /// [`SiteError`]. The call can be repeated after each.
    #[runtime::boxed]
    pub async fn add(&self, request: PairingRequest) -> Result<(), SiteError> {
        let to = checked_url(&request.to, "--to")?;
        if !is_format_4(&*self.config.kv).await? {
            return Err(SiteError::OldFormat);
        }
        match self.read().await? {
            None => self.found_pair(&to, &request).await?,
            Some(pair) => self.renew_offer(&pair, &to, &request).await?,
        }
        self.await_follower().await
    }

    async fn found_pair(&self, to: &str, request: &PairingRequest) -> Result<(), SiteError> {
        let primary_url = self.own_url_for(to, request)?;
        if self.is_at(to, self.config.cluster).await? {
            return Err(SiteError::SameCluster(to.to_owned()));
        }
        self.config.keychain.sealer().await?.ok_or(SiteError::NoKeyring)?;
        let entropy = &self.config.runtime.entropy;
        let mut secret = [0; 32];
        entropy.fill(&mut secret);
        let history = feed::read_epoch(&*self.config.kv).await?;
        let keep_deleted = request.keep_deleted.unwrap_or(KEEP_DELETED_DEFAULT);
        let standing = SiteStanding::founder(history, keep_deleted.as_secs());
        let pair = format!("{:032x}", entropy.u128());
        let offer = self.offer(pair, &secret, primary_url, standing);
        let standby = self.send_offer(to, &offer, request).await?;
        self.record_pair(None, &offer, to, standby, &offer.primary).await
    }

    /// Repeats the command of a paired primary. Its standby may have lost the pair's record.
    async fn renew_offer(
        &self,
        pair: &PairReading,
        to: &str,
        request: &PairingRequest,
    ) -> Result<(), SiteError> {
        let site = &pair.site;
        let paired = || SiteError::Paired(site.other_url.clone());
        if site.role != SiteRole::Primary || site.other_url != to {
            return Err(paired());
        }
        if self.line(site)?.standing().await.is_err() {
            if !self.is_at(to, site.other_cluster).await? {
                return Err(paired());
            }
            let secret = self.config.keychain.open(&site::key()?, &site.sealed_secret);
            let secret = secret.ok_or(SiteError::NoKeyring)?;
            let primary_url = self.own_url_for(to, request)?;
            let offer = self.offer(site.pair.clone(), &secret, primary_url, pair.standing.clone());
            self.send_offer(to, &offer, request).await?;
        }
        match request.keep_deleted {
            Some(keep_deleted) => self.change(None, Some(keep_deleted)).await,
            None => Ok(()),
        }
    }

    fn own_url_for(&self, to: &str, request: &PairingRequest) -> Result<String, SiteError> {
        if let Some(url) = &request.own_url {
            return checked_url(url, "--own-url");
        }
        // Another host would reach itself at a loopback address.
        let own = self.config.own_url.as_deref().filter(|own| is_loopback(to) || !is_loopback(own));
        checked_url(own.ok_or(SiteError::NoOwnUrl)?, "--own-url")
    }

    fn offer(
        &self,
        pair: String,
        secret: &[u8],
        primary_url: String,
        primary: SiteStanding,
    ) -> PairOffer {
        let region = self.config.gate.region().to_owned();
        let secret = hex::encode(secret);
        PairOffer { pair, secret, primary_url, primary, region, parts: self.part_names() }
    }

    fn part_names(&self) -> Vec<String> {
        self.config.parts.iter().map(|part| part.name().to_owned()).collect()
    }

    /// Returns the standby's cluster.
    async fn send_offer(
        &self,
        to: &str,
        offer: &PairOffer,
        request: &PairingRequest,
    ) -> Result<ClusterId, SiteError> {
        let key = SigningKey::new(request.secret_key.expose().as_bytes());
        let line = self.signed_line(to, &request.access_key, key);
        let refused = |cause| SiteError::OfferRefused { url: to.to_owned(), cause };
        match line.question(OFFER, encode(offer)?, OFFER_WAIT).await {
            Ok(body) => Ok(decode(&body)?),
            Err(LinkError::Part(error) | LinkError::Local(error)) => Err(refused(error.message)),
            Err(LinkError::Refused(cause) | LinkError::Unreachable(cause)) => Err(refused(cause)),
        }
    }

    async fn record_pair(
        &self,
        former: Option<&PairReading>,
        offer: &PairOffer,
        other_url: &str,
        other_cluster: ClusterId,
        standing: &SiteStanding,
    ) -> Result<(), SiteError> {
        let secret = hex::decode(&offer.secret).ok_or_else(|| unfit("the offer is malformed"))?;
        let sealer = self.config.keychain.sealer().await?.ok_or(SiteError::NoKeyring)?;
        let site = SiteRecord {
            v: FORMAT_VERSION,
            pair: offer.pair.clone(),
            other_url: other_url.to_owned(),
            other_cluster,
            sealed_secret: sealer.seal(&site::key()?, &secret),
            epoch: standing.epoch,
            copy: standing.copy,
            keep_deleted_seconds: standing.keep_deleted_seconds,
            role: standing.role,
        };
        let mut batch = records::write(former, &site, standing)?;
        batch.guard(sealer.guard());
        if !self.commit(batch).await? {
            let cause = "the site's records changed meanwhile: run the command again";
            return Err(PartError::new(ErrorKind::Conflict, cause).into());
        }
        self.audit(&site, role_name(site.role), site.epoch);
        (self.config.wake)();
        Ok(())
    }

    /// Answers an offer, and returns this cluster's id. The caller has verified that an operator of this cluster signed `head`.
    ///
    /// # Errors
    /// The reason why this cluster is no fit standby.
    #[runtime::boxed]
    pub async fn answer_offer(&self, head: &CallHead, body: Bytes) -> Result<Bytes, LinkError> {
        head.require_body(&body)?;
        let accepted = async {
            self.accept(head.from, &decode(&body)?).await?;
            Ok::<_, SiteError>(encode(&self.config.cluster)?)
        };
        accepted.await.map_err(|error| LinkError::Part(PartError::new(error.kind(), error)))
    }

    async fn accept(&self, from: ClusterId, offer: &PairOffer) -> Result<(), SiteError> {
        self.require_fit(from, offer).await?;
        let primary_url = checked_url(&offer.primary_url, "--own-url")?;
        let former = self.read().await?;
        if let Some(PairReading { site, .. }) = &former
            && (site.role != SiteRole::Standby || site.copy != 0 || site.other_cluster != from)
        {
            return Err(unfit(format!(
                "it is paired with {} already, which `undercroft site remove` there ends",
                site.other_url
            )));
        }
        self.require_empty().await?;
        // Only a cluster that could accept calls an address that the offer names.
        match self.is_at(&primary_url, from).await {
            Ok(true) => {}
            Ok(false) => {
                return Err(unfit(format!(
                    "it finds another cluster at {primary_url}: give --own-url"
                )));
            }
            Err(error) => {
                return Err(unfit(format!(
                    "it cannot reach this site at {primary_url}, so correct --own-url or the line: {error}"
                )));
            }
        }
        let history = feed::read_epoch(&*self.config.kv).await?;
        let standing = SiteStanding::newcomer(history, &offer.primary);
        self.record_pair(former.as_ref(), offer, &primary_url, from, &standing).await?;
        self.await_settled("it has not stopped its own writes yet").await?;
        // A client may have written between the first look and the fence. The primary knows no pair yet, and sends nothing.
        let is_empty = self.require_empty().await;
        if is_empty.is_err() {
            self.remove().await?;
        }
        is_empty
    }

    async fn require_fit(&self, from: ClusterId, offer: &PairOffer) -> Result<(), SiteError> {
        let region = self.config.gate.region();
        if from == self.config.cluster {
            Err(SiteError::SameCluster("it".to_owned()))
        } else if !is_format_4(&*self.config.kv).await? {
            Err(SiteError::OldFormat)
        } else if offer.region != region {
            Err(unfit(format!(
                "its region is {region}, but signatures and policies name this site's: start it with --region {}",
                offer.region
            )))
        } else if offer.parts != self.part_names() {
            Err(unfit(format!(
                "it serves {}, but this site serves {}",
                self.part_names().join(", "),
                offer.parts.join(", ")
            )))
        } else {
            Ok(())
        }
    }

    async fn require_empty(&self) -> Result<(), SiteError> {
        let mut contents = Vec::new();
        for part in &self.config.parts {
            contents.extend(part.contents().await?);
        }
        if contents.is_empty() {
            return Ok(());
        }
        contents.truncate(CONTENTS_SHOWN);
        Err(unfit(format!(
            "it is not empty, and was left as it is. It has {}",
            contents.join(", ")
        )))
    }
}
