//! Decides which certificates of peers count.
//!
//! **The key.** A member is known by its recorded key, or by a successor of it (`succession.rs`). The authority's signature
//! counts only where no key is known, as far as the [`KeyRule`] allows. So a stolen authority makes no member, and a
//! machine that was off while the authority was replaced returns all the same.
//!
//! **The dates.** A node renews its certificate only while it runs and reaches the metadata, which needs its peers. So dates
//! alone would lock out a cluster that was switched off. A member's *newest* certificate therefore counts at any date, and
//! an older one only within its dates.
//!
//! Not here: the proof that a peer has its key, which `tls` verifies, and bans, which [`crate::Admits`] applies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use parking_lot::Mutex;
use runtime::Clock;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use tokio::sync::watch;
use types::{NodeId, UnixMillis};
use webpki::{EndEntityCert, KeyUsage};

use crate::fingerprint::Fingerprint;
use crate::identity::{Validity, node_of};
use crate::link::Refusal;
use crate::succession::lineage;

/// An open connection survives this many checks after its key was replaced, so that a member finishes its transfers.
const GRACE_CHECKS: u32 = 5;

/// The other members of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// Each member, with the end of the newest certificate that it has recorded. A node of release 0.3 records none.
    pub certificate_ends: BTreeMap<NodeId, Option<UnixMillis>>,
    /// The recorded keys, also of nodes that were shut out: those must be able to hear that.
    pub keys: BTreeMap<NodeId, Fingerprint>,
    /// Whom the authority's signature admits.
    pub key_rule: KeyRule,
    /// Set when they were read from the metadata, and are not only remembered from the last run.
    pub are_current: bool,
}

/// The peers that the authority's signature admits. A recorded key always admits its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyRule {
    /// All. A node of release 0.4 changes its key at each renewal.
    #[default]
    Advisory,
    /// Those without a recorded key. A node that cannot read the records must admit members that it does not know yet.
    Binding,
    /// Only recorded members without a recorded key.
    Exclusive,
}

/// The certificates that a peer has shown.
#[derive(Clone, Debug)]
pub(crate) struct PeerCertificate {
    pub(crate) node: NodeId,
    pub(crate) validity: Validity,
    /// Its key, and then the keys that it descends from.
    keys: Vec<Fingerprint>,
    /// The authority of this node, if that or one of its successors has issued the certificate.
    verified_by: Option<Fingerprint>,
}

/// Why a peer's key does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnknownKey {
    #[error("its certificate has another key than the recorded one")]
    Replaced,
    #[error("its certificate is not from this cluster's authority")]
    OtherAuthority,
    #[error("it has a certificate, but is no recorded member")]
    NoMember,
}

/// Why a certificate does not count outside its dates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Outdated {
    #[error("its certificate has expired or is not valid yet, and a newer one has replaced it")]
    Replaced,
    #[error("its certificate has expired, and it is no known member")]
    NoMember,
}

/// How firmly a certificate was accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Accepted {
    /// For the life of its connection.
    Finally,
    /// By what this node remembers. The metadata may know better.
    Provisionally,
}

/// What a node knows of the certificates of its peers.
pub(crate) struct Roster {
    clock: Arc<dyn Clock>,
    /// The start of this node's certificate when the process began. The true time is later, whatever the clock shows.
    earliest: UnixMillis,
    known: Mutex<Known>,
    /// The members whose address has answered with another key than the recorded one, each with that key.
    pub(crate) wrong_keys: watch::Sender<BTreeMap<NodeId, Fingerprint>>,
}

struct Known {
    members: Members,
    /// The latest end among the valid certificates that each member has shown to this process.
    shown: BTreeMap<NodeId, UnixMillis>,
    /// The issuer of this node's own certificate.
    authority: CertificateDer<'static>,
    authority_fingerprint: Fingerprint,
}

impl Roster {
    /// Knows no members yet.
    pub(crate) fn new(
        clock: Arc<dyn Clock>,
        own: Validity,
        authority: CertificateDer<'static>,
    ) -> Self {
        let known = Known {
            members: Members::default(),
            shown: BTreeMap::new(),
            authority_fingerprint: Fingerprint::of(&authority),
            authority,
        };
        let wrong_keys = watch::Sender::default();
        Self { clock, earliest: own.begins, known: Mutex::new(known), wrong_keys }
    }

    /// From now on the former authority admits no peer, not even on an open connection.
    pub(crate) fn set_authority(&self, authority: CertificateDer<'static>) {
        let known = &mut *self.known.lock();
        known.authority_fingerprint = Fingerprint::of(&authority);
        known.authority = authority;
    }

    pub(crate) fn replace(&self, members: Members) {
        let known = &mut *self.known.lock();
        // A member's new record counts more than what it showed: its clock may have been ahead then.
        let before = &known.members.certificate_ends;
        known.shown.retain(|node, _| before.get(node) == members.certificate_ends.get(node));
        self.wrong_keys.send_if_modified(|wrong| {
            wrong.retain(|node, _| known.members.keys.get(node) == members.keys.get(node));
            false
        });
        known.members = members;
    }

    /// Reads the `chain` of a peer, and verifies its signatures. `None` for the certificate of anything but a node.
    pub(crate) fn examine(&self, chain: &[CertificateDer<'_>]) -> Option<PeerCertificate> {
        let (own, others) = chain.split_first()?;
        let node = node_of(own)?;
        let validity = Validity::of(own).ok()?;
        let authority = self.known.lock().authority.clone();
        let anchors = [webpki::anchor_from_trusted_cert(&authority).ok()?];
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms.all;
        let at = validity.valid_time();
        let usage = KeyUsage::server_auth();
        let own = EndEntityCert::try_from(own).ok()?;
        let path = own.verify_for_usage(algorithms, &anchors, others, at, usage, None, None);
        let verified_by = path.is_ok().then(|| Fingerprint::of(&authority));
        Some(PeerCertificate { node, validity, keys: lineage(chain), verified_by })
    }

    /// Whether a caller is worth a connection, on which it can at least hear why it is refused.
    pub(crate) fn has_heard_of(&self, peer: &PeerCertificate) -> bool {
        peer.verified_by.is_some() || self.known.lock().members.keys.contains_key(&peer.node)
    }

    /// Judges the key of a peer that has proved to have it. Only a key from the metadata is accepted finally.
    pub(crate) fn judge_key(&self, peer: &PeerCertificate) -> Result<Accepted, UnknownKey> {
        let Known { members, authority_fingerprint, .. } = &*self.known.lock();
        let recorded = members.keys.get(&peer.node);
        if recorded.is_some_and(|key| peer.keys.contains(key)) {
            return Ok(if members.are_current {
                Accepted::Finally
            } else {
                Accepted::Provisionally
            });
        }
        let is_member = members.certificate_ends.contains_key(&peer.node);
        match members.key_rule {
            KeyRule::Binding | KeyRule::Exclusive if recorded.is_some() => {
                Err(UnknownKey::Replaced)
            }
            _ if peer.verified_by != Some(*authority_fingerprint) => {
                Err(UnknownKey::OtherAuthority)
            }
            KeyRule::Exclusive if !is_member => Err(UnknownKey::NoMember),
            _ => Ok(Accepted::Provisionally),
        }
    }

    /// Judges the key of a peer that this node has called, and remembers a wrong one.
    pub(crate) fn judge_called_key(&self, peer: &PeerCertificate) -> Result<(), UnknownKey> {
        let verdict = self.judge_key(peer);
        let wrong_key = peer.keys.first().filter(|_| verdict == Err(UnknownKey::Replaced));
        self.wrong_keys.send_if_modified(|wrong| {
            wrong.remove(&peer.node);
            wrong.extend(wrong_key.map(|key| (peer.node, *key)));
            wrong_key.is_some()
        });
        verdict.map(drop)
    }

    /// Judges the dates of a peer whose key counts.
    pub(crate) fn judge_dates(&self, peer: &PeerCertificate) -> Result<Accepted, Outdated> {
        let PeerCertificate { node, validity, .. } = *peer;
        let now = self.clock.now();
        let known = &mut *self.known.lock();
        let recorded = known.members.certificate_ends.get(&node).copied();
        if validity.contains(now) {
            if recorded.is_some() {
                let shown = known.shown.entry(node).or_insert(validity.ends);
                *shown = validity.ends.max(*shown);
            }
            return Ok(Accepted::Finally);
        }
        let newest = recorded.flatten().max(known.shown.get(&node).copied());
        if newest.is_some_and(|newest| validity.ends < newest) {
            return Err(Outdated::Replaced);
        }
        // A clock that is behind must not shut out a node that has only just joined.
        let has_expired = validity.ends < now.max(self.earliest);
        if recorded.is_none() && has_expired {
            return Err(Outdated::NoMember);
        }
        Ok(if known.members.are_current { Accepted::Finally } else { Accepted::Provisionally })
    }
}

/// The reason for judging a caller.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    NewCall,
    /// A refusal closes the connection, and ends the calls under way.
    OpenConnection,
}

/// The node at the other end of an incoming connection.
pub(crate) struct Caller {
    certificate: PeerCertificate,
    roster: Arc<Roster>,
    had_recorded_key: AtomicBool,
    /// The checks in a row at which that key no longer counted.
    failed_checks: AtomicU32,
    has_good_dates: AtomicBool,
}

impl Caller {
    /// Of a peer that has proved to have the key of `chain`; `None` if it is no node.
    pub(crate) fn new(chain: &[CertificateDer<'_>], roster: Arc<Roster>) -> Option<Self> {
        Some(Self {
            certificate: roster.examine(chain)?,
            roster,
            had_recorded_key: AtomicBool::new(false),
            failed_checks: AtomicU32::new(0),
            has_good_dates: AtomicBool::new(false),
        })
    }

    pub(crate) fn node(&self) -> NodeId {
        self.certificate.node
    }

    /// A connection outlives the dates of its certificate. It outlives its key only by [`GRACE_CHECKS`], and takes no further
    /// call then: a thief of the key may have opened it.
    pub(crate) fn check(&self, occasion: Occasion) -> Result<(), Refusal> {
        match self.roster.judge_key(&self.certificate) {
            Ok(key) => {
                self.had_recorded_key.fetch_or(key == Accepted::Finally, Ordering::Relaxed);
                self.failed_checks.store(0, Ordering::Relaxed);
            }
            Err(_) => {
                let has_grace = occasion == Occasion::OpenConnection
                    && self.had_recorded_key.load(Ordering::Relaxed)
                    && self.failed_checks.fetch_add(1, Ordering::Relaxed) < GRACE_CHECKS;
                if !has_grace {
                    return Err(Refusal::UnknownKey);
                }
            }
        }
        if !self.has_good_dates.load(Ordering::Relaxed) {
            let dates =
                self.roster.judge_dates(&self.certificate).map_err(|_| Refusal::Outdated)?;
            self.has_good_dates.store(dates == Accepted::Finally, Ordering::Relaxed);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;

    use super::Accepted::{Finally, Provisionally};
    use super::Outdated::{NoMember, Replaced};
    use super::*;

    const DAY_MS: i64 = 86_400_000;
    const MEMBER: NodeId = NodeId::new(1);
    const OLD_RELEASE: NodeId = NodeId::new(2);
    const STRANGER: NodeId = NodeId::new(3);

    /// A certificate that was issued so many days after the start of the test.
    fn issued(node: NodeId, day: i64) -> PeerCertificate {
        let at = |day| UnixMillis(SimClock::default().now().0.saturating_add_signed(day * DAY_MS));
        let validity = Validity { begins: at(day), ends: at(day + 90) };
        PeerCertificate { node, validity, keys: Vec::new(), verified_by: None }
    }

    /// Of a node whose own certificate, like the member's newest, is of day 0.
    fn roster_on(day: i64, are_current: bool) -> Roster {
        let clock = Arc::new(SimClock::default());
        clock.jump_wall_ms(day * DAY_MS);
        let newest = issued(MEMBER, 0).validity;
        let roster = Roster::new(clock, newest, CertificateDer::from(Vec::new()));
        let certificate_ends = [(MEMBER, Some(newest.ends)), (OLD_RELEASE, None)].into();
        roster.replace(Members { certificate_ends, are_current, ..Members::default() });
        roster
    }

    #[test]
    fn outside_its_dates_only_the_newest_certificate_of_a_member_counts() {
        for (today, node, day, verdict) in [
            (10, MEMBER, -60, Ok(Finally)),
            (10, STRANGER, 0, Ok(Finally)),
            (31, MEMBER, -60, Err(Replaced)),
            (2000, MEMBER, 0, Ok(Provisionally)),
            (2000, MEMBER, 60, Ok(Provisionally)),
            (2000, MEMBER, -60, Err(Replaced)),
            (2000, OLD_RELEASE, 0, Ok(Provisionally)),
            (2000, STRANGER, 0, Err(NoMember)),
            (-2000, MEMBER, 0, Ok(Provisionally)),
            (-2000, MEMBER, -60, Err(Replaced)),
            (-2000, STRANGER, 5, Ok(Provisionally)),
            (-2000, STRANGER, -100, Err(NoMember)),
        ] {
            let judged = roster_on(today, false).judge_dates(&issued(node, day));
            assert_eq!(judged, verdict, "day {today}: {node} of day {day}");
        }
        assert_eq!(roster_on(2000, true).judge_dates(&issued(MEMBER, 0)), Ok(Finally));
    }

    #[test]
    fn a_member_that_records_nothing_retires_a_certificate_by_showing_a_newer_one() {
        let roster = roster_on(100, true);
        assert_eq!(roster.judge_dates(&issued(OLD_RELEASE, 0)), Ok(Finally));
        assert_eq!(roster.judge_dates(&issued(OLD_RELEASE, 60)), Ok(Finally));
        assert_eq!(roster.judge_dates(&issued(OLD_RELEASE, 0)), Err(Replaced));
    }
}
