//! The state of all machines, and the scheduler.

use std::task::Waker;
use std::time::Duration;

use crate::calls::Stop;
use crate::cpu::{GuestProcessor, StopReason, clock};
use crate::disk::{Disk, PendingSync};
use crate::machine::Machine;
use crate::net::{Datagram, Network, StreamEnd};
use crate::object::{Errno, ObjectTable};
use crate::process::{CallState, Process, Thread, ThreadId};
use crate::timers::Timers;
use crate::{Dice, DiskId, ProcessExit, ProcessId};

/// The simulated time of a system call, so that a thread that never waits does not stop the clock.
const CALL_NS: u64 = 500;
/// A thread yields after this many system calls.
const SLICE_CALLS: u32 = 64;
/// The longest simulated time for which one process keeps the others waiting.
const PROCESS_TURN: Duration = Duration::from_micros(200);

/// How a thread is interrupted after a system call that has not blocked.
#[derive(Clone, Copy, Debug)]
pub struct SchedulingOdds {
    /// The probability that another thread runs first.
    pub switch_chance: f64,
    /// The probability that the thread loses its core for up to `stall_time`.
    pub stall_chance: f64,
    /// See `stall_chance`.
    pub stall_time: Duration,
}

pub(crate) enum TimedEvent {
    WakeThread(ThreadId),
    WakeTask(Waker),
    EndSync { disk: DiskId, generation: u64, sync: PendingSync },
    Deliver(StreamEnd),
    Probe(StreamEnd, Duration),
    Datagram(Datagram),
}

pub(crate) struct Kernel {
    pub(crate) dice: Dice,
    pub(crate) timers: Timers<TimedEvent>,
    pub(crate) machines: Vec<Machine>,
    pub(crate) disks: Vec<Disk>,
    pub(crate) network: Network,
    pub(crate) objects: ObjectTable,
    pub(crate) processes: Vec<Process>,
    pub(crate) threads: Vec<Option<Box<Thread>>>,
    pub(crate) runnable: Vec<ThreadId>,
    /// A hash of all system calls, with their times and results, and of all output.
    pub(crate) fingerprint: u64,
    pub(crate) calls: u64,
    scheduling: SchedulingOdds,
    has_woken_task: bool,
    last_process: Option<ProcessId>,
    turn_end: Duration,
    /// Comes last, so that it outlives the guests' mappings.
    processor: GuestProcessor,
}

impl Kernel {
    pub(crate) fn new(dice: Dice, scheduling: SchedulingOdds) -> std::io::Result<Self> {
        let processor = GuestProcessor::claim()?;
        clock::set(Duration::ZERO);
        Ok(Self {
            dice,
            timers: Timers::new(),
            machines: Vec::new(),
            disks: Vec::new(),
            network: Network::default(),
            objects: ObjectTable::default(),
            processes: Vec::new(),
            threads: Vec::new(),
            runnable: Vec::new(),
            fingerprint: 0,
            calls: 0,
            scheduling,
            has_woken_task: false,
            last_process: None,
            turn_end: Duration::ZERO,
            processor,
        })
    }

    /// Runs guests and moves the clock until a task of the host can continue.
    pub(crate) fn run(&mut self) {
        self.has_woken_task = false;
        while !self.has_woken_task {
            if let Some(event) = self.timers.pop_due(clock::now()) {
                self.handle(event);
            } else if !self.runnable.is_empty() {
                let thread = self.next_thread();
                self.run_thread(thread);
            } else {
                clock::set(self.timers.next_time().expect("all wait, and none for a time"));
            }
        }
    }

    /// A random thread, if possible of the process that ran last, whose code and data the real processor has cached. That hides
    /// no race: processes meet only through disks and lines, which take their own random time.
    fn next_thread(&mut self) -> ThreadId {
        let count = self.runnable.len();
        let first = self.dice.index(count);
        let process_at =
            |at: usize| self.threads[self.runnable[at].0].as_ref().map(|it| it.process);
        let mut places = (first..count).chain(0..first);
        // A process that never waits must not starve the others.
        let stays = clock::now() < self.turn_end;
        let at = places.find(|at| stays && process_at(*at) == self.last_process).unwrap_or(first);
        if process_at(at) != self.last_process {
            self.last_process = process_at(at);
            self.turn_end = clock::now() + PROCESS_TURN;
        }
        self.runnable.swap_remove(at)
    }

    fn handle(&mut self, event: TimedEvent) {
        match event {
            TimedEvent::WakeThread(thread) => self.wake(thread),
            TimedEvent::WakeTask(task) => self.wake_task(task),
            TimedEvent::EndSync { disk, generation, sync } => {
                let disk = &mut self.disks[disk.0];
                if disk.generation == generation {
                    disk.end_sync(sync);
                }
            }
            TimedEvent::Deliver(sender) => self.deliver(sender),
            TimedEvent::Probe(sender, every) => self.probe(sender, every),
            TimedEvent::Datagram(datagram) => self.deliver_datagram(datagram),
        }
    }

    fn run_thread(&mut self, id: ThreadId) {
        let process = self.thread(id).process;
        let process = &mut self.processes[process.0];
        if process.is_paused {
            return process.held.push(id);
        }
        clock::set_ahead(self.machines[process.machine.0].ahead_ns);
        let mut calls_left = SLICE_CALLS;
        while calls_left > 0 {
            if self.thread(id).call.is_none() && !self.run_to_call(id) {
                return;
            }
            let number = self.thread(id).context.call_number();
            let result = match self.call(id) {
                Ok(value) => value,
                Err(Stop::Failed(Errno(error))) => -i64::from(error) as u64,
                Err(Stop::Blocked) => return self.block(id),
                Err(Stop::Ended) => return,
            };
            let thread = self.thread(id);
            thread.context.set_result(result);
            thread.call = None;
            // The number of these calls depends on how the program was linked, which must not change a run.
            if matches!(
                number,
                libc::SYS_mmap | libc::SYS_munmap | libc::SYS_mprotect | libc::SYS_madvise
            ) {
                continue;
            }
            self.record([clock::now().as_nanos() as u64, id.0 as u64, number as u64, result]);
            self.calls += 1;
            clock::spend(CALL_NS);
            calls_left -= 1;
            if self.dice.happens(self.scheduling.stall_chance) {
                let until = clock::now() + self.dice.up_to(self.scheduling.stall_time);
                return self.sleep(id, Some(until));
            }
            if number == libc::SYS_sched_yield || self.dice.happens(self.scheduling.switch_chance) {
                break;
            }
        }
        self.runnable.push(id);
    }

    /// Runs a thread's own code. Returns false if that has ended its process.
    fn run_to_call(&mut self, id: ThreadId) -> bool {
        let thread = self.threads[id.0].as_mut().expect("the thread runs");
        let process = thread.process;
        let image = self.processes[process.0].image.as_mut().expect("its process runs");
        loop {
            match self.processor.run(&mut thread.context) {
                StopReason::Shortcut => break,
                StopReason::SystemCall => {
                    break image.shortcuts.add(&image.space, &mut thread.context);
                }
                StopReason::Fault(signal) => {
                    let code = image.space.window().read(thread.context.instruction());
                    clock::spend(1);
                    if !thread.context.read_counter(code, clock::now().as_nanos() as u64) {
                        self.end_process(process, ProcessExit::Signal(signal));
                        return false;
                    }
                }
            }
        }
        thread.call = Some(CallState::default());
        true
    }

    fn block(&mut self, id: ThreadId) {
        let call = self.thread(id).call.as_mut().expect("only a call blocks");
        call.has_blocked = true;
        let deadline = call.deadline;
        self.sleep(id, deadline);
    }

    fn sleep(&mut self, id: ThreadId, until: Option<Duration>) {
        let timer = until.map(|at| self.timers.set(at, TimedEvent::WakeThread(id)));
        let thread = self.thread(id);
        thread.is_blocked = true;
        thread.timer = timer;
    }

    /// A thread that wakes without cause repeats its call and blocks again, so lists of waiters may be stale.
    pub(crate) fn wake(&mut self, id: ThreadId) {
        let Some(thread) = self.threads[id.0].as_mut().filter(|it| it.is_blocked) else { return };
        thread.is_blocked = false;
        if let Some(timer) = thread.timer.take() {
            self.timers.cancel(timer);
        }
        self.runnable.push(id);
    }

    /// Lets the calls that hang on a disk try again.
    pub(crate) fn wake_disk(&mut self, disk: DiskId) {
        for thread in std::mem::take(&mut self.disks[disk.0].waiters) {
            self.wake(thread);
        }
    }

    pub(crate) fn wake_task(&mut self, task: Waker) {
        self.has_woken_task = true;
        task.wake();
    }

    /// Adds to the fingerprint, by FNV-1a over whole words.
    pub(crate) fn record(&mut self, words: impl IntoIterator<Item = u64>) {
        for word in words {
            self.fingerprint =
                (self.fingerprint ^ word).wrapping_mul(0x0100_0000_01b3).rotate_left(5);
        }
    }
}
