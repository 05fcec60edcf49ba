//! Calls that outlive their process: the network holds them up, and delivers them after the machine has started again.
//!
//! A kill alone seldom does that, because its last calls arrive long before the next start.

use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use sim_linux::Dice;

use super::{LineFault, Route, SECOND, Weather};
use crate::site::{Server, Site, StopKind};

/// The time for which the fault waits for a start that other faults hold up.
const START_PATIENCE: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub(super) struct LateCalls {
    server: Rc<Server>,
    sender: LateSender,
    /// The time before the lines slow down.
    head_start: Duration,
    /// The time from then to the kill.
    last_moments: Duration,
    /// The latency of the late calls.
    delay: Duration,
}

/// The state of the process that makes the late calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LateSender {
    Serving,
    Starting,
    /// Its start has opened the cluster, and makes its first writes.
    StartingEngines,
}

impl LateCalls {
    pub(super) fn draw(site: &Site, server: Rc<Server>, dice: &Dice) -> Self {
        let senders = [
            LateSender::Serving,
            LateSender::Starting,
            LateSender::StartingEngines,
            LateSender::StartingEngines,
        ];
        // A start makes one call after the other, so the latency sets its pace.
        let round_trip = 3 * site.plan.line.latency;
        Self {
            server,
            sender: dice.one_of(&senders),
            head_start: dice.scale(round_trip..=40 * round_trip),
            last_moments: dice.scale(SECOND / 100..=SECOND),
            delay: dice.scale(SECOND / 2..=5 * SECOND),
        }
    }

    /// The time after which all late calls have arrived.
    pub(super) fn time_under_way(&self) -> Duration {
        2 * self.delay
    }
}

impl Weather {
    /// Returns when the next process has been started.
    pub(super) async fn send_late(&self, calls: &LateCalls) {
        let site = &self.site;
        let server = &calls.server;
        if calls.sender != LateSender::Serving {
            let outage = server.stop(site, StopKind::Kill);
            server.stopped(site).await;
            server.end_outage(site, outage);
        }
        if calls.sender == LateSender::StartingEngines {
            site.world.timeout(START_PATIENCE, server.opens_cluster()).await;
        }
        site.sleep(calls.head_start).await;

        let peers = server.peers(site).into_iter();
        let routes: Vec<Route> = peers.map(|peer| [server.clone(), peer]).collect();
        for route @ [from, to] in &routes {
            let line = LineFault::Slow(calls.delay).applied_to(self.line(route));
            site.world.set_line(from.machine, to.machine, line);
        }
        site.sleep(calls.last_moments).await;
        let outage = server.stop(site, StopKind::Kill);
        server.stopped(site).await;
        // What is under way keeps its time of arrival, so the calls of the next process overtake it.
        self.set_lines(&routes);
        server.end_outage(site, outage);
    }
}

impl fmt::Display for LateCalls {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { server, sender, delay, .. } = self;
        write!(out, "Kill of {server} while {sender:?}, whose last calls come {delay:.2?} late")
    }
}
