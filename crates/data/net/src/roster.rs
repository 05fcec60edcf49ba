//! Decides on certificates that are expired, or not valid yet, by this node's clock.
//!
//! A node renews its certificate only while it runs and reaches the metadata, which needs its peers. So dates alone would
//! lock out a cluster that was switched off. Expiry exists to retire keys that were replaced, and that is what is checked:
//! a member's *newest* certificate counts at any date, and an older one only within its dates.
//!
//! Not here: the signature and the name, which `tls` verifies, and bans, which [`crate::Admits`] applies to every certificate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use runtime::Clock;
use rustls::pki_types::CertificateDer;
use types::{NodeId, UnixMillis};

use crate::identity::{Validity, node_of};

/// The other members of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// Each member, with the end of the newest certificate that it has recorded. A node of release 0.3 records none.
    pub certificate_ends: BTreeMap<NodeId, Option<UnixMillis>>,
    /// Set when they were read from the metadata, and are not only remembered from the last run.
    pub are_current: bool,
}

/// The certificate that a peer has shown.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerCertificate {
    pub(crate) node: NodeId,
    pub(crate) validity: Validity,
}

impl PeerCertificate {
    /// `None` for the certificate of anything but a node.
    pub(crate) fn parse(certificate: &CertificateDer<'_>) -> Option<Self> {
        Some(Self { node: node_of(certificate)?, validity: Validity::of(certificate).ok()? })
    }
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
}

#[derive(Default)]
struct Known {
    members: Members,
    /// The latest end among the valid certificates that each member has shown to this process.
    shown: BTreeMap<NodeId, UnixMillis>,
}

impl Roster {
    /// Knows no members yet.
    pub(crate) fn new(clock: Arc<dyn Clock>, own: Validity) -> Self {
        Self { clock, earliest: own.begins, known: Mutex::default() }
    }

    pub(crate) fn replace(&self, members: Members) {
        let known = &mut *self.known.lock();
        // A member's new record counts more than what it showed: its clock may have been ahead then.
        let before = &known.members.certificate_ends;
        known.shown.retain(|node, _| before.get(node) == members.certificate_ends.get(node));
        known.members = members;
    }

    /// Judges a certificate whose signature was verified.
    pub(crate) fn judge(&self, certificate: PeerCertificate) -> Result<Accepted, Outdated> {
        let PeerCertificate { node, validity } = certificate;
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

/// The node at the other end of an incoming connection.
pub(crate) struct Caller {
    certificate: PeerCertificate,
    roster: Arc<Roster>,
    is_accepted: AtomicBool,
}

impl Caller {
    /// Of a certificate whose signature was verified; `None` if it is no node's.
    pub(crate) fn new(certificate: &CertificateDer<'_>, roster: Arc<Roster>) -> Option<Self> {
        let certificate = PeerCertificate::parse(certificate)?;
        Some(Self { certificate, roster, is_accepted: AtomicBool::new(false) })
    }

    pub(crate) fn node(&self) -> NodeId {
        self.certificate.node
    }

    /// Judges its certificate, until that is accepted finally: a connection outlives its certificate.
    pub(crate) fn check(&self) -> Result<(), Outdated> {
        if !self.is_accepted.load(Ordering::Relaxed)
            && self.roster.judge(self.certificate)? == Accepted::Finally
        {
            self.is_accepted.store(true, Ordering::Relaxed);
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
        PeerCertificate { node, validity: Validity { begins: at(day), ends: at(day + 90) } }
    }

    /// Of a node whose own certificate, like the member's newest, is of day 0.
    fn roster_on(day: i64, are_current: bool) -> Roster {
        let clock = Arc::new(SimClock::default());
        clock.jump_wall_ms(day * DAY_MS);
        let newest = issued(MEMBER, 0).validity;
        let roster = Roster::new(clock, newest);
        let certificate_ends = [(MEMBER, Some(newest.ends)), (OLD_RELEASE, None)].into();
        roster.replace(Members { certificate_ends, are_current });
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
            let judged = roster_on(today, false).judge(issued(node, day));
            assert_eq!(judged, verdict, "day {today}: {node} of day {day}");
        }
        assert_eq!(roster_on(2000, true).judge(issued(MEMBER, 0)), Ok(Finally));
    }

    #[test]
    fn a_member_that_records_nothing_retires_a_certificate_by_showing_a_newer_one() {
        let roster = roster_on(100, true);
        assert_eq!(roster.judge(issued(OLD_RELEASE, 0)), Ok(Finally));
        assert_eq!(roster.judge(issued(OLD_RELEASE, 60)), Ok(Finally));
        assert_eq!(roster.judge(issued(OLD_RELEASE, 0)), Err(Replaced));
    }
}
