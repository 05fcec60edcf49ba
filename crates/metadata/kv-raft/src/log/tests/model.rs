//! What must be in a log: the acts that were asked for, and how many of them were acknowledged.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc;

use bytes::Bytes;
use runtime::disk::{Disk, SimDisk};
use runtime::{Entropy, Runtime, SimEntropy};

use super::super::{Entry, EntryId, Log, LogError, LogOptions, OpenError, Stamp, Vote};

pub(super) const DIR: &str = "/replica/log";
pub(super) const STAMP: Stamp =
    Stamp { cluster: *b"cluster--cluster", replica: *b"drive001incarn01" };

/// Small segments, little memory, and a place noted for every few entries.
pub(super) const SMALL: LogOptions =
    LogOptions { segment_bytes: 4096, recent_bytes: 2000, sparse_bytes: 700, blank_bytes: 1600 };

pub(super) fn create(disk: &SimDisk) -> Log {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let runtime = Runtime::simulated(42);
    Log::create(disk, &runtime, Path::new(DIR), STAMP, SMALL).expect("created")
}

pub(super) fn open_as(disk: &SimDisk, seed: u64, stamp: Stamp) -> Result<Log, OpenError> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    Log::open(disk, &Runtime::simulated(seed), Path::new(DIR), stamp, SMALL)
}

pub(super) fn open(disk: &SimDisk, seed: u64) -> Result<Log, OpenError> {
    open_as(disk, seed, STAMP)
}

pub(super) fn id(term: u64, index: u64) -> EntryId {
    EntryId { index, term, leader: [term as u8; 16] }
}

pub(super) fn entry(term: u64, index: u64, len: usize) -> Entry {
    let mut payload = vec![0; len];
    SimEntropy::new(term * 1000 + index + 1).fill(&mut payload);
    Entry { id: id(term, index), kind: (index % 7) as u8, payload: payload.into() }
}

pub(super) fn vote(term: u64) -> Vote {
    Vote { term, leader: [term as u8; 16], committed: term.is_multiple_of(2) }
}

/// A thing that is asked of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Act {
    Append(Entry),
    Truncate(Option<EntryId>),
    Vote(Vote),
    Purge(EntryId),
}

/// All that can be seen of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct View {
    pub(super) vote: Option<Vote>,
    pub(super) purged: Option<EntryId>,
    pub(super) last: Option<EntryId>,
    pub(super) entries: Vec<Entry>,
}

impl View {
    /// What the acts come to, by the simplest means.
    pub(super) fn of(acts: &[Act]) -> Self {
        let mut view = Self::default();
        acts.iter().for_each(|act| view.act(act));
        view
    }

    pub(super) fn act(&mut self, act: &Act) {
        match act {
            Act::Append(entry) => {
                self.last = Some(entry.id);
                self.entries.push(entry.clone());
            }
            Act::Truncate(last) => {
                self.last = *last;
                self.entries.retain(|entry| last.is_some_and(|last| entry.id.index <= last.index));
            }
            Act::Vote(vote) => self.vote = Some(*vote),
            Act::Purge(upto) => {
                self.purged = Some(*upto);
                self.entries.retain(|entry| entry.id.index > upto.index);
                if self.entries.is_empty() {
                    self.last = Some(*upto);
                }
            }
        }
    }

    /// What a log shows, read in one piece and in small ones.
    pub(super) fn found(log: &Log) -> Self {
        let entries = log.read(0..u64::MAX, u64::MAX).expect("readable");
        let mut pieces: Vec<Entry> = Vec::new();
        let mut next = entries.first().map_or(0, |entry| entry.id.index);
        while let Some(last) = log.read(next..u64::MAX, 900).expect("readable").last() {
            pieces.extend(log.read(next..last.id.index + 1, u64::MAX).expect("readable"));
            next = last.id.index + 1;
        }
        assert_eq!(pieces, entries);
        let state = log.state();
        Self { vote: state.vote, purged: state.purged, last: state.last, entries }
    }
}

/// Waits for answers.
#[derive(Clone)]
pub(super) struct Answers {
    sender: mpsc::Sender<(usize, Result<(), LogError>)>,
}

impl Answers {
    /// A callback that says that the first `acts` acts are durable, or that the log has failed.
    pub(super) fn done(&self, acts: usize) -> super::super::Done {
        let sender = self.sender.clone();
        Box::new(move |outcome| drop(sender.send((acts, outcome))))
    }
}

/// Holds the writer up until what is returned is dropped; `None` when the log has failed.
pub(super) fn hold(log: &Log) -> Option<mpsc::Sender<()>> {
    let (open_gate, gate) = mpsc::channel();
    let (arrive, arrived) = mpsc::channel::<()>();
    let wait = move |_| {
        drop(arrive);
        gate.recv().unwrap_or_default();
    };
    log.append(Vec::new(), Box::new(wait)).ok()?;
    arrived.recv().unwrap_or_default();
    Some(open_gate)
}

/// A history.
#[derive(Clone, Default)]
pub(super) struct Model {
    pub(super) acts: Vec<Act>,
    /// As many of them are durable.
    pub(super) acked: usize,
}

impl Model {
    /// Asks for all acts in such a way that the log writes them as one group; whether it did.
    pub(super) fn burst(&mut self, log: &Log, acts: Vec<Act>) -> bool {
        let (sender, answers) = mpsc::channel();
        let callers = Answers { sender };
        let Some(gate) = hold(log) else { return false };
        let mut is_usable = true;
        for act in acts {
            let done = callers.done(self.acts.len() + 1);
            is_usable &= self.ask(log, act, done);
        }
        let last = log.append(Vec::new(), callers.done(self.acts.len()));
        drop((gate, callers));
        is_usable &= last.is_ok();
        for (acts, outcome) in answers {
            match outcome {
                Ok(()) => self.acked = self.acked.max(acts),
                Err(_) => is_usable = false,
            }
        }
        is_usable
    }

    fn ask(&mut self, log: &Log, act: Act, done: super::super::Done) -> bool {
        let asked = match &act {
            Act::Append(entry) => log.append(vec![entry.clone()], done),
            Act::Vote(vote) => log.save_vote(*vote, done),
            Act::Truncate(last) => log.truncate(*last),
            Act::Purge(upto) => log.purge(*upto),
        };
        if asked.is_ok() {
            self.acts.push(act);
        }
        asked.is_ok()
    }

    /// What is there is a prefix of what was asked for, and nothing that was acknowledged is missing. From then on it
    /// is what is there, and no more.
    pub(super) fn check(&mut self, log: &Log, what: &str) {
        let found = View::found(log);
        let mut view = View::of(&self.acts[..self.acked]);
        let mut len = self.acked;
        while view != found {
            let Some(act) = self.acts.get(len) else {
                let acked = View::of(&self.acts[..self.acked]);
                panic!(
                    "{what}: of {} acts {} are acknowledged, which come to {acked:?}; found {found:?}",
                    self.acts.len(),
                    self.acked
                );
            };
            view.act(act);
            len += 1;
        }
        self.acts.truncate(len);
        self.acked = len;
    }
}

/// Acts that a seed decides.
pub(super) struct Rolls(SimEntropy);

impl Rolls {
    pub(super) fn new(seed: u64) -> Self {
        Self(SimEntropy::new(seed ^ 0x10_9109))
    }

    pub(super) fn below(&self, end: u64) -> u64 {
        self.0.nonzero_u64() % end
    }

    /// One that may follow the others.
    pub(super) fn act(&self, view: &View) -> Act {
        let Some(voted) = view.vote else { return Act::Vote(vote(1)) };
        let last = view.last.map_or(0, |id| id.index);
        match self.below(20) {
            0 => return Act::Vote(vote(voted.term + 1)),
            1 if !view.entries.is_empty() => {
                let keep = self.below(view.entries.len() as u64 + 1) as usize;
                let last = keep.checked_sub(1).map(|n| view.entries[n].id).or(view.purged);
                return Act::Truncate(last);
            }
            2 if view.entries.len() > 6 => {
                let upto = self.below(view.entries.len() as u64) as usize;
                return Act::Purge(view.entries[upto].id);
            }
            3 if self.below(5) == 0 => {
                return Act::Purge(id(voted.term, last + 1 + self.below(3)));
            }
            _ => {}
        }
        let len = match self.below(6) {
            0 => 0,
            1 => 2000 + self.below(4000),
            _ => self.below(300),
        };
        let index = view.last.map_or(0, |id| id.index + 1);
        Act::Append(entry(voted.term, index, len as usize))
    }

    /// Some that may follow the others.
    pub(super) fn acts(&self, model: &Model, count: u64) -> Vec<Act> {
        let mut view = View::of(&model.acts);
        let mut acts = Vec::new();
        for _ in 0..count {
            let act = self.act(&view);
            view.act(&act);
            acts.push(act);
        }
        acts
    }
}

/// The bytes of a file.
pub(super) fn contents(disk: &SimDisk, path: &Path) -> Bytes {
    let file = disk.open(path, false).expect("opened");
    let len = file.len().expect("a length") as usize;
    file.read_vec(len, 0, true).expect("all bytes").into()
}

/// All files of the log with their bytes.
pub(super) fn files(disk: &SimDisk) -> Vec<(String, Bytes)> {
    let names = disk.list(Path::new(DIR)).expect("listed");
    let names = names.into_iter().map(|entry| entry.name).filter(|name| name.ends_with(".log"));
    names.map(|name| (name.clone(), contents(disk, &Path::new(DIR).join(name)))).collect()
}
