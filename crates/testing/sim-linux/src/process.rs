//! Processes and their threads: their start, signals, and their end.

use std::collections::BTreeMap;
use std::io;
use std::task::Waker;
use std::time::Duration;

use crate::cpu::{self, AddressSpace, CallShortcuts, ThreadContext, WINDOWS};
use crate::kernel::Kernel;
use crate::object::{ObjectId, ObjectKind};
use crate::timers::TimerKey;
use crate::{MachineId, PROGRAM_PATH};

const HANDLER_STACK_BYTES: u64 = 64 << 10;
/// Hides the processor's random numbers from OpenSSL's family of libraries.
const NO_RDRAND: &str = "OPENSSL_ia32cap=~0x4000000000000000";

/// Names a process of a [`World`](crate::World).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessId(pub(crate) usize);

/// Numbers are never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ThreadId(pub(crate) usize);

/// A run of a machine's program.
#[derive(Clone, Debug, Default)]
pub struct GuestCommand {
    /// The arguments after the program's name.
    pub arguments: Vec<String>,
    /// The whole environment.
    pub environment: BTreeMap<String, String>,
}

/// How a process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessExit {
    /// By itself.
    Code(u8),
    /// By a signal; a power cut counts as SIGKILL.
    Signal(i32),
}

#[derive(Clone, Copy)]
pub(crate) enum OutputStream {
    Standard,
    Error,
}

pub(crate) struct Process {
    pub(crate) machine: MachineId,
    pub(crate) command: GuestCommand,
    /// `None` after its end.
    pub(crate) image: Option<ProcessImage>,
    pub(crate) exit: Option<ProcessExit>,
    pub(crate) is_paused: bool,
    /// The threads that would run without the pause.
    pub(crate) held: Vec<ThreadId>,
    pub(crate) output: Vec<u8>,
    /// The part of standard error that the host has not read yet.
    pub(crate) errors: Vec<u8>,
    /// The tasks that wait for its standard error or its end.
    pub(crate) tasks: Vec<Waker>,
}

/// The parts of a process that `execve` replaces.
pub(crate) struct ProcessImage {
    pub(crate) space: AddressSpace,
    pub(crate) shortcuts: CallShortcuts,
    pub(crate) threads: Vec<ThreadId>,
    pub(crate) descriptors: Vec<Option<ObjectId>>,
    /// The threads that wait, oldest first.
    pub(crate) futexes: Vec<FutexWait>,
    pub(crate) actions: BTreeMap<i32, SignalAction>,
    pub(crate) umask: u32,
}

#[derive(Clone, Copy)]
pub(crate) struct FutexWait {
    pub(crate) address: u64,
    pub(crate) thread: ThreadId,
}

/// The kernel's `struct sigaction`: the handler, the flags, the function that the handler returns to, and the mask.
pub(crate) type SignalAction = [u64; 4];

pub(crate) struct Thread {
    pub(crate) process: ProcessId,
    pub(crate) context: ThreadContext,
    /// The system call that has not returned yet. It runs again each time that the thread wakes.
    pub(crate) call: Option<CallState>,
    pub(crate) is_blocked: bool,
    pub(crate) timer: Option<TimerKey>,
    /// The futex that announces its end, or 0.
    pub(crate) end_futex: u64,
}

/// What a system call remembers while it is blocked.
#[derive(Clone, Copy, Default)]
pub(crate) struct CallState {
    pub(crate) has_blocked: bool,
    /// The time at which the thread wakes at the latest.
    pub(crate) deadline: Option<Duration>,
}

impl Kernel {
    pub(crate) fn spawn(
        &mut self,
        machine: MachineId,
        command: GuestCommand,
    ) -> io::Result<ProcessId> {
        self.processes.push(Process {
            machine,
            command,
            image: None,
            exit: None,
            is_paused: false,
            held: Vec::new(),
            output: Vec::new(),
            errors: Vec::new(),
            tasks: Vec::new(),
        });
        let id = ProcessId(self.processes.len() - 1);
        self.load(id)?;
        Ok(id)
    }

    /// Starts the process's command, in place of what it runs.
    pub(crate) fn load(&mut self, id: ProcessId) -> io::Result<()> {
        self.unload(id);
        let images = || self.processes.iter().filter_map(|process| process.image.as_ref());
        let is_free = |number: &u64| images().all(|image| image.space.number() != *number);
        let number = (0..WINDOWS).find(is_free).ok_or(io::Error::other("too many processes"))?;
        let mut space = AddressSpace::new(number);
        let shortcuts = CallShortcuts::new(&mut space);

        let Process { machine, command, .. } = &self.processes[id.0];
        let arguments = [&[PROGRAM_PATH.to_owned()], &command.arguments[..]].concat();
        let variables = command.environment.iter().map(|(name, value)| format!("{name}={value}"));
        let environment: Vec<String> = variables.chain([NO_RDRAND.to_owned()]).collect();
        let mut random = [0; 16];
        self.dice.fill(&mut random);
        let context = cpu::load(&mut space, &arguments, &environment, random)?;

        let standard = [
            ObjectKind::Null,
            ObjectKind::Output(OutputStream::Standard),
            ObjectKind::Output(OutputStream::Error),
        ];
        let descriptors = standard.map(|kind| Some(self.objects.add(*machine, kind, libc::O_RDWR)));
        self.processes[id.0].image = Some(ProcessImage {
            space,
            shortcuts,
            threads: Vec::new(),
            descriptors: descriptors.into(),
            futexes: Vec::new(),
            actions: BTreeMap::new(),
            umask: 0o022,
        });
        self.add_thread(id, context);
        Ok(())
    }

    pub(crate) fn image(&mut self, id: ProcessId) -> &mut ProcessImage {
        self.processes[id.0].image.as_mut().expect("a process with a thread has an image")
    }

    pub(crate) fn thread(&mut self, id: ThreadId) -> &mut Thread {
        self.threads[id.0].as_mut().expect("the thread runs")
    }

    pub(crate) fn add_thread(&mut self, process: ProcessId, context: ThreadContext) -> ThreadId {
        let id = ThreadId(self.threads.len());
        let thread =
            Thread { process, context, call: None, is_blocked: false, timer: None, end_futex: 0 };
        self.threads.push(Some(Box::new(thread)));
        self.image(process).threads.push(id);
        self.runnable.push(id);
        id
    }

    pub(crate) fn remove_thread(&mut self, id: ThreadId) {
        let thread = self.threads[id.0].take().expect("a thread ends once");
        if let Some(timer) = thread.timer {
            self.timers.cancel(timer);
        }
        self.runnable.retain(|other| *other != id);
        self.image(thread.process).threads.retain(|other| *other != id);
    }

    fn unload(&mut self, id: ProcessId) {
        let Some(image) = &self.processes[id.0].image else { return };
        for thread in image.threads.clone() {
            self.remove_thread(thread);
        }
        let process = &mut self.processes[id.0];
        process.held.clear();
        let descriptors = process.image.take().into_iter().flat_map(|image| image.descriptors);
        descriptors.flatten().for_each(|object| self.close(object));
    }

    /// Ends a process at once, unless it has ended. No code of it runs any more.
    pub(crate) fn end_process(&mut self, id: ProcessId, exit: ProcessExit) {
        self.unload(id);
        self.processes[id.0].exit.get_or_insert(exit);
        self.notify_process(id);
    }

    pub(crate) fn notify_process(&mut self, id: ProcessId) {
        for task in std::mem::take(&mut self.processes[id.0].tasks) {
            self.wake_task(task);
        }
    }

    pub(crate) fn signal(&mut self, id: ProcessId, signal: i32) {
        let process = &mut self.processes[id.0];
        let Some(image) = &mut process.image else { return };
        let action = image.actions.get(&signal).copied().unwrap_or_default();
        let [handler, _, restorer, _] = action;
        match signal {
            libc::SIGSTOP => process.is_paused = true,
            libc::SIGCONT => {
                process.is_paused = false;
                self.runnable.append(&mut process.held);
            }
            _ if handler == libc::SIG_IGN as u64 => {}
            _ if handler == libc::SIG_DFL as u64 => {
                self.end_process(id, ProcessExit::Signal(signal))
            }
            _ => {
                // The handler gets a thread of its own, which borrows the storage of the first and ends in
                // `rt_sigreturn`. The zeros at the bottom of its stack serve as its `siginfo_t`.
                let bottom = image.space.allocate(HANDLER_STACK_BYTES);
                let stack = bottom + HANDLER_STACK_BYTES - 8;
                image.space.window().write(stack, restorer);
                let first = image.threads[0];
                let mut context = ThreadContext::at(handler, stack);
                context.set_arguments([signal as u64, bottom, bottom]);
                context.set_storage(self.thread(first).context.storage());
                self.add_thread(id, context);
            }
        }
    }
}
