//! Answers the calls of the other site, on any machine.

use bytes::Bytes;
use http::StatusCode;
use tenancy::site::SiteRole;
use types::ErrorKind;

use crate::line::{StandingAnswer, StandingQuestion};
use crate::link::{LinkError, decode, encode};
use crate::part::PartError;
use crate::records::PairReading;
use crate::serials::{self, Serials};
use crate::site::LocalSite;
use crate::status::role_name;
use crate::wire::{self, CallHead, CallReply, SigningKey};

/// Asks which cluster an address leads to.
pub(crate) const IDENTIFY: &str = "identify";
/// Makes an empty cluster a standby.
pub(crate) const OFFER: &str = "offer";
/// Asks for the standing and the report.
pub(crate) const STANDING: &str = "standing";
/// Asks the other site to prove that it reaches the caller.
pub(crate) const CALL_BACK: &str = "call-back";
/// Followed by `PART/CALL`.
pub(crate) const PART_PREFIX: &str = "part/";

/// The proof that a call needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// None: see [`LocalSite::identify`].
    Identify,
    /// The signature of a root key: see [`LocalSite::answer_offer`].
    Offer,
    /// The pair's signature: see [`LocalSite::verify`].
    Paired,
}

impl CallHead {
    /// The proof that this call needs.
    pub fn kind(&self) -> CallKind {
        match self.name.as_str() {
            IDENTIFY => CallKind::Identify,
            OFFER => CallKind::Offer,
            _ => CallKind::Paired,
        }
    }

    pub(crate) fn require_body(&self, body: &[u8]) -> Result<(), LinkError> {
        let damaged = || LinkError::Refused("the call's body does not match its digest".to_owned());
        self.covers(body).then_some(()).ok_or_else(damaged)
    }
}

/// A call whose head the other site of this pair has signed.
pub struct VerifiedCall {
    head: CallHead,
    key: SigningKey,
}

impl VerifiedCall {
    /// The signed reply.
    pub fn reply(&self, outcome: Result<Bytes, LinkError>) -> CallReply {
        self.head.reply(&self.key, outcome)
    }
}

pub(crate) fn unavailable(error: impl std::fmt::Display) -> LinkError {
    LinkError::Unreachable(error.to_string())
}

impl LocalSite {
    /// Answers a call of [`CallKind::Identify`].
    pub fn identify(&self, head: &CallHead) -> CallReply {
        let body = wire::fingerprint(self.config.cluster, head.nonce).into();
        CallReply { status: StatusCode::OK, signature: None, body }
    }

    /// Checks the signature of a call's head. It costs a read of the site's records.
    ///
    /// # Errors
    /// One refusal for all strangers, whether or not this site is paired.
    #[runtime::boxed]
    pub async fn verify(&self, head: CallHead) -> Result<VerifiedCall, LinkError> {
        let unreadable = |_| unavailable("its metadata is unavailable");
        let found = tenancy::site::read(&*self.config.kv).await.map_err(unreadable)?;
        let is_partner = |(site, _): &(tenancy::site::SiteRecord, _)| {
            site.pair == head.signer && site.other_cluster == head.from
        };
        let (site, _) = found.filter(is_partner).ok_or_else(stranger)?;
        let key = self.pair_key(&site).map_err(unavailable)?;
        if head.is_signed_by(&key) { Ok(VerifiedCall { head, key }) } else { Err(stranger()) }
    }

    /// Answers a verified call.
    ///
    /// # Errors
    /// The outcome for the caller, like the result.
    #[runtime::boxed]
    pub async fn answer(&self, call: &VerifiedCall, body: Bytes) -> Result<Bytes, LinkError> {
        let head = &call.head;
        head.require_body(&body)?;
        // The body may have taken long, so the role is read only now.
        let pair = self.read().await.map_err(unavailable)?;
        let is_member =
            |it: &PairReading| it.site.pair == head.signer && !it.standing.state.is_leaving;
        let pair = pair.filter(is_member).ok_or_else(stranger)?;
        match head.name.as_str() {
            STANDING => self.answer_standing(pair, &body).await.map_err(LinkError::Part),
            CALL_BACK => {
                let line = self.line(&pair.site).map_err(unavailable)?;
                let failed = |error: LinkError| LinkError::Part(error.into());
                line.standing().await.map(|_| Bytes::new()).map_err(failed)
            }
            _ => self.answer_part(&pair, head, body).await,
        }
    }

    async fn answer_standing(&self, pair: PairReading, body: &[u8]) -> Result<Bytes, PartError> {
        let StandingQuestion { has_news } = decode(body)?;
        if has_news {
            (self.config.wake)();
        }
        let report = self.report(&pair).await?;
        encode(&StandingAnswer { standing: pair.standing, report })
    }

    async fn answer_part(
        &self,
        pair: &PairReading,
        head: &CallHead,
        body: Bytes,
    ) -> Result<Bytes, LinkError> {
        let names = head.name.strip_prefix(PART_PREFIX).and_then(|names| names.split_once('/'));
        let found = names.and_then(|(name, call)| {
            Some((self.config.parts.iter().find(|part| part.name() == name)?, call))
        });
        let Some((part, call)) = found else {
            let message = format!("this release has no call {:?}", head.name);
            return Err(LinkError::Part(PartError::new(ErrorKind::NotImplemented, message)));
        };
        let own = &pair.standing;
        if !own.admits(head.terms) {
            return Err(LinkError::Refused(match own.role {
                SiteRole::Standby => "it does not follow this epoch, copy and history".to_owned(),
                role => format!("its role is {}", role_name(role)),
            }));
        }
        if !own.serials.admit(head.serials) {
            let cause = "the call is stale, or the disks of a site were rolled back";
            return Err(LinkError::Refused(cause.to_owned()));
        }
        // The call's serial is durable before its changes, and the reply's serial after them.
        let goal = Serials::receiving(head.serials);
        self.raise_serials(&pair.site, goal).await.map_err(unavailable)?;
        let reply = part.receive(&pair.site, call, body).await.map_err(LinkError::Part)?;
        let applied = self.read_in_copy(&pair.site).await.map_err(unavailable)?;
        if !applied.standing.serials.reach(goal) {
            return Err(unavailable(serials::went_back()));
        }
        let stored = self.issue_serial(&applied).await.map_err(unavailable)?;
        Ok(wire::with_serial(&reply, stored.sent))
    }
}

/// The answer to a caller that this cluster is not paired with. No common key can sign it, so it arrives as mere text.
pub(crate) const NO_MEMBER: &str = "the cluster at its address is not a member of this pair";

fn stranger() -> LinkError {
    LinkError::Refused(NO_MEMBER.to_owned())
}
