//! Kills and power cuts at the steps of a change of shares, of the keyring or of the authority.
//!
//! Such a change takes a few seconds of a run, so the other faults seldom meet one.

use std::rc::Rc;
use std::time::Duration;

use sim_linux::Dice;

use super::{ActiveFault, SECOND, Weather};
use crate::site::{SHARES_FILE, Server, StopKind};

/// The other machines follow a step within this time.
const FOLLOWING_TIME: Duration = Duration::from_millis(2500);

/// When a fault strikes, after a machine has logged a step or the operator has begun a command.
#[derive(Clone, Copy)]
enum AmbushMoment {
    AtOnce,
    InNextSync,
    /// While a victim replaces a share file.
    InShareWrite,
    Later,
}

const MOMENTS: [AmbushMoment; 5] = [
    AmbushMoment::AtOnce,
    AmbushMoment::InNextSync,
    AmbushMoment::InShareWrite,
    AmbushMoment::Later,
    AmbushMoment::Later,
];

impl Weather {
    /// Lies in wait until [`Self::end`].
    pub(crate) async fn ambush(&self) {
        let site = &self.site;
        let chance = site.plan.keys.ambush_chance;
        let dice = site.keys.dice.split();
        while chance > 0.0 && !self.has_ended() {
            let step = site.world.timeout(SECOND, site.keys.next_step()).await.flatten();
            if let Some(server) = step.filter(|_| dice.happens(chance)) {
                self.strike_near(server, &dice.split()).await;
            }
        }
    }

    async fn strike_near(&self, server: Rc<Server>, dice: &Dice) {
        let site = &self.site;
        let mut victims = match dice.index(4) {
            0 => site.servers(),
            1 => Vec::from_iter(dice.pick(site.servers())),
            _ => vec![server],
        };
        match dice.one_of(&MOMENTS) {
            AmbushMoment::AtOnce => {}
            AmbushMoment::InNextSync => {
                site.world.timeout(SECOND / 10, self.next_sync(&victims)).await;
            }
            AmbushMoment::InShareWrite => {
                site.world.timeout(FOLLOWING_TIME, self.next_share_write(&victims)).await;
            }
            AmbushMoment::Later => site.sleep(dice.scale(SECOND / 1000..=FOLLOWING_TIME)).await,
        }
        victims.retain(|victim| victim.is_in_service());
        if self.freezes.get() > 0 || self.has_ended() || victims.is_empty() {
            return;
        }
        let how = dice.one_of(&[StopKind::Kill, StopKind::PowerCut, StopKind::PowerCut]);
        let fault = Rc::new(ActiveFault::Stopped(victims, how));
        site.timeline.count("a machine stops during a change of keys");
        self.register(&fault);
        self.play_out(&fault, dice.scale(SECOND / 10..=8 * SECOND)).await;
    }

    async fn next_share_write(&self, servers: &[Rc<Server>]) {
        let world = &self.site.world;
        let is_writing = |server: &Rc<Server>| {
            let mut files =
                server.meta_dirs().into_iter().map(|it| format!("{it}/{SHARES_FILE}.new"));
            files.any(|file| world.read_file(server.machine, &file).is_some())
        };
        while !servers.iter().any(is_writing) {
            world.sleep(SECOND / 2000).await;
        }
        self.site.timeline.count("a fault aims at the write of a share");
    }
}
