//! Whether the clock of this machine may be believed. While it may not, nothing is removed because its time has come:
//! [`runtime::ProvenClock`] says how that works, this page brings it the evidence, and remembers in `clock.json` of the
//! metadata directory what was certain when the machine ended.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use runtime::disk::Disk;
use runtime::{Clock as _, Progress, ProvenClock, RealClock, Worker, is_synchronised};
use serde::{Deserialize, Serialize};
use types::UnixMillis;

use crate::cluster::on_thread;
use crate::home::{CLOCK as FILE, MachineFiles};
use crate::node::{Node, times_of_others};
use crate::small_file::read_text;

const VERSION: u32 = 1;
/// The file is rewritten when its time is this far off, a small part of the day that a start tolerates.
const REMEMBER_AFTER_MS: u64 = 15 * 60 * 1000;
/// The period of the check.
const INTERVAL: Duration = Duration::from_secs(60);
/// Machines whose clocks are this close agree.
const AGREEMENT: Duration = Duration::from_secs(10 * 60);

#[derive(Serialize, Deserialize)]
struct Stored {
    v: u32,
    certain_ms: UnixMillis,
}

/// The clock of this machine, which goes on from what `files` remember.
pub fn open(files: &MachineFiles) -> Arc<ProvenClock> {
    let last = parse(files.get(FILE).as_deref()).unwrap_or_else(|error| {
        tracing::warn!("the time of the last run is not known: {error:#}");
        None
    });
    Arc::new(ProvenClock::new(Arc::new(RealClock::new()), last))
}

/// The last certain time that the server recorded in `meta`.
///
/// # Errors
/// When the file cannot be read or is damaged.
pub fn remembered(disk: &dyn Disk, meta: &Path) -> anyhow::Result<Option<UnixMillis>> {
    parse(read_text(disk, &meta.join(FILE))?.as_deref())
}

fn parse(text: Option<&String>) -> anyhow::Result<Option<UnixMillis>> {
    let Some(text) = text else { return Ok(None) };
    let stored: Stored =
        serde_json::from_str(text).with_context(|| format!("{FILE} is damaged"))?;
    Ok(Some(stored.certain_ms))
}

fn remember(files: &MachineFiles, certain: UnixMillis) -> anyhow::Result<()> {
    files.put(FILE, &serde_json::to_string(&Stored { v: VERSION, certain_ms: certain })?)
}

fn is_stale(files: &MachineFiles, certain: UnixMillis) -> bool {
    let stored = parse(files.get(FILE).as_deref()).ok().flatten();
    stored.is_none_or(|stored| stored.0.abs_diff(certain.0) >= REMEMBER_AFTER_MS)
}

/// Bounds a clock without a history by the median of the other machines' clocks. A later time weakens the guard against
/// clocks that run ahead, so it takes several machines that agree on it.
fn adopt_median(clock: &ProvenClock, mut others: Vec<UnixMillis>) {
    others.sort_unstable();
    if let Some(median) = others.get(others.len() / 2) {
        let is_agreed = others.len() > 1 && agrees(*median, &others);
        clock.count_from(if is_agreed { *median } else { clock.now().min(*median) });
    }
}

/// Whether most of the others, and at least one, show about the same time.
fn agrees(now: UnixMillis, others: &[UnixMillis]) -> bool {
    let is_close =
        |other: &&UnixMillis| u128::from(now.0.abs_diff(other.0)) <= AGREEMENT.as_millis();
    2 * others.iter().filter(is_close).count() > others.len()
}

/// Looks for evidence.
#[derive(Clone)]
pub struct ClockCheck {
    clock: Arc<ProvenClock>,
    files: MachineFiles,
    node: Option<Arc<Node>>,
    /// Serialises writes of the file.
    writing: Arc<Mutex<()>>,
}

impl ClockCheck {
    /// For the machine of these `files`; `node` is the way to others, if there may be some.
    pub fn new(clock: Arc<ProvenClock>, files: MachineFiles, node: Option<Arc<Node>>) -> Self {
        Self { clock, files, node, writing: Arc::default() }
    }

    /// Takes the known time from the other machines, if this one remembers none and has no time server.
    #[runtime::boxed]
    pub async fn compare_at_first_start(&self) {
        let Some(node) = &self.node else { return };
        let has_history = matches!(parse(self.files.get(FILE).as_deref()), Ok(Some(_)));
        if !has_history && is_synchronised() != Some(true) {
            adopt_median(&self.clock, times_of_others(node).await);
        }
    }

    /// The clock of this machine.
    pub fn clock(&self) -> &ProvenClock {
        &self.clock
    }

    /// Records an operator's confirmation of the clock.
    ///
    /// # Errors
    /// When the confirmation cannot be stored; it still holds until the process ends.
    #[runtime::boxed]
    pub async fn confirm(&self) -> anyhow::Result<()> {
        self.clock.confirm();
        self.store().await
    }

    /// Stores the certain time, on a thread of its own because the disk may hang.
    async fn store(&self) -> anyhow::Result<()> {
        let Self { clock, files, writing, .. } = self.clone();
        let written = on_thread("clock", move || {
            let _alone = writing.lock().unwrap_or_else(PoisonError::into_inner);
            remember(&files, clock.settle())
        });
        written.await?
    }
}

#[async_trait::async_trait]
impl Worker for ClockCheck {
    fn name(&self) -> &'static str {
        "clock"
    }

    fn about(&self) -> &'static str {
        "Looks whether this machine's clock may be right, before anything is removed because its time has come."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        if is_synchronised() == Some(true) {
            self.clock.confirm();
        } else if let (Some(_), Some(node)) =
            (self.clock.doubtful().or(self.clock.lag()), &self.node)
        {
            let others = times_of_others(node).await;
            if agrees(self.clock.now(), &others) {
                self.clock.confirm();
            }
        }
        if is_stale(&self.files, self.clock.settle()) {
            self.store().await.map_err(|error| format!("{error:#}"))?;
        }
        if let Some(behind) = self.clock.lag() {
            return Err(format!(
                "the clock of this machine is {} days behind what is known, and neither a time server nor another machine \
                 confirms it: new objects and holds are dated by the known time meanwhile. Set the clock, or say that it is \
                 right: undercroft clock confirm",
                behind.as_secs() / (24 * 3600)
            ));
        }
        match self.clock.doubtful() {
            None => Ok(Progress::Idle(INTERVAL)),
            Some(ahead) => Err(format!(
                "the clock of this machine is {} days ahead of what is known, and neither a time server nor another machine \
                 confirms it: holds of backups, expired items and old changes of streams are kept meanwhile. Set the clock, \
                 or say that it is right: undercroft clock confirm",
                ahead.as_secs() / (24 * 3600)
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use runtime::disk::SimDisk;

    use super::*;

    #[test]
    fn the_time_of_the_last_run_is_remembered() {
        let (disk, meta) = (Arc::new(SimDisk::new(1 << 20, 1)), Path::new("/meta"));
        let files = || MachineFiles::in_directory(disk.clone(), meta).expect("read");
        assert_eq!(remembered(&*disk, meta).expect("nothing yet"), None);
        let week = Duration::from_secs(7 * 24 * 3600);
        let now = open(&files()).now();
        assert!(open(&files()).doubtful().is_none(), "a first start believes its clock");
        let long_ago = UnixMillis(now.0 - week.as_millis() as u64);
        assert!(is_stale(&files(), long_ago));
        remember(&files(), long_ago).expect("written");
        assert!(!is_stale(&files(), UnixMillis(long_ago.0 + 60_000)) && is_stale(&files(), now));
        let clock = open(&files());
        assert!(clock.doubtful().is_some_and(|ahead| ahead >= week), "{:?}", clock.doubtful());
        assert!(clock.certain().0 < now.0 - 6 * 24 * 3600 * 1000);
        clock.confirm();
        assert!(clock.doubtful().is_none());
        files().put(FILE, "{").expect("written");
        assert!(remembered(&*disk, meta).is_err());
    }

    #[test]
    fn most_of_the_others_have_to_agree() {
        let (now, near, far) = (UnixMillis(1 << 40), UnixMillis((1 << 40) - 1000), UnixMillis(0));
        assert!(agrees(now, &[near]));
        assert!(agrees(now, &[near, far, near]));
        for others in [&[][..], &[far], &[near, far]] {
            assert!(!agrees(now, others), "{others:?}");
        }
    }

    #[test]
    fn a_first_start_doubts_a_clock_that_is_far_ahead_of_most_others() {
        let (now, far) = (RealClock::new().now(), UnixMillis(0));
        for (others, is_doubted) in
            [(vec![], false), (vec![now, far, now], false), (vec![far, now, far], true)]
        {
            let clock = ProvenClock::new(Arc::new(RealClock::new()), None);
            adopt_median(&clock, others);
            assert_eq!(clock.doubtful().is_some(), is_doubted);
        }
    }

    #[test]
    fn a_first_start_doubts_a_clock_that_is_far_behind_several_others() {
        let now = RealClock::new().now();
        let far = UnixMillis(2 * now.0);
        for (others, is_doubted) in
            [(vec![far], false), (vec![now, far], false), (vec![far, now, far], true)]
        {
            let clock = ProvenClock::new(Arc::new(RealClock::new()), None);
            adopt_median(&clock, others);
            assert_eq!(clock.lag().is_some(), is_doubted);
        }
    }
}
