//! The line between the sites, and its faults.

use std::cell::Cell;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use sim_linux::{Dice, NetworkLine};

use crate::site::Site;
use crate::weather::LineFault;

const SECOND: Duration = Duration::from_secs(1);

pub(super) struct SiteLine {
    sites: [Rc<Site>; 2],
    dice: Dice,
    latency: Duration,
    stormy_time: Duration,
    /// Of the direction that leaves each site.
    faults: Cell<[Option<LineFault>; 2]>,
    /// The number of [`CutLine`] values.
    cuts: Cell<usize>,
    has_ended: Cell<bool>,
    is_over: Cell<bool>,
}

/// The operator keeps the line cut while this exists.
pub(super) struct CutLine<'a>(&'a SiteLine);

impl SiteLine {
    pub(super) fn new(sites: [Rc<Site>; 2], dice: Dice) -> Self {
        Self {
            sites,
            latency: dice.scale(SECOND / 1000..=SECOND / 10),
            stormy_time: dice.one_of(&[0, 60, 160]) * SECOND,
            dice,
            faults: Cell::default(),
            cuts: Cell::new(0),
            has_ended: Cell::new(false),
            is_over: Cell::new(false),
        }
    }

    /// Gives all routes between the machines of both sites their present state.
    pub(super) fn connect(&self) {
        let [one, other] = &self.sites;
        let usual = NetworkLine { latency: self.latency, ..NetworkLine::LOCAL };
        for (fault, [from, to]) in self.faults.get().into_iter().zip([[one, other], [other, one]]) {
            let fault = if self.cuts.get() > 0 { Some(LineFault::Cut) } else { fault };
            let line = fault.map_or(usual, |fault| fault.applied_to(usual));
            for sender in from.servers() {
                for receiver in to.servers() {
                    from.world.set_line(sender.machine, receiver.machine, line);
                }
            }
        }
    }

    pub(super) fn cut(&self) -> CutLine<'_> {
        self.cuts.set(self.cuts.get() + 1);
        self.connect();
        CutLine(self)
    }

    /// Starts one fault after the other, until their time is over or [`Self::end`].
    pub(super) async fn blow(&self) {
        let site = &self.sites[0];
        let dice = &self.dice;
        let end = site.world.now() + self.stormy_time;
        while site.world.now() < end && !self.has_ended.get() {
            site.sleep(dice.up_to(20 * SECOND)).await;
            let fault = Some(dice.one_of(&[
                LineFault::Cut,
                LineFault::Cut,
                LineFault::DropsCalls,
                LineFault::DropsLargePackets,
                LineFault::Loses(0.1),
                LineFault::Slow(SECOND),
                LineFault::BytesPerSecond(30_000),
            ]));
            let faults =
                dice.one_of(&[[fault, fault], [fault, fault], [fault, None], [None, fault]]);
            site.timeline.step(format_args!("begins: {faults:?} between the sites"));
            self.set_faults(faults);
            site.sleep(dice.scale(SECOND / 2..=30 * SECOND)).await;
            site.timeline.step("ends: the fault between the sites");
            self.set_faults([None; 2]);
        }
        self.is_over.set(true);
    }

    fn set_faults(&self, faults: [Option<LineFault>; 2]) {
        self.faults.set(faults);
        self.connect();
    }

    /// No further fault begins, here or at the sites.
    pub(super) fn end(&self) {
        self.has_ended.set(true);
    }

    /// Returns after [`Self::end`].
    pub(super) async fn ended(&self) {
        while !self.has_ended.get() {
            self.sites[0].sleep(SECOND).await;
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over.get()
    }
}

impl Drop for CutLine<'_> {
    fn drop(&mut self) {
        self.0.cuts.set(self.0.cuts.get() - 1);
        self.0.connect();
    }
}

impl fmt::Display for SiteLine {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:.1?} apart", self.latency)
    }
}
