//! Threads, futexes, sleep and signals.

use std::time::Duration;

use super::{Call, Reply, Stop, fail};
use crate::cpu::{Plain as _, clock};
use crate::process::{FutexWait, SignalAction, ThreadId};
use crate::{PROGRAM_PATH, ProcessExit};

/// Keeps the ids of threads and processes away from 0 and 1, which have meanings of their own.
const FIRST_NUMBER: u64 = 100;

pub(super) fn number(thread: ThreadId) -> u64 {
    FIRST_NUMBER + thread.0 as u64
}

impl Call<'_> {
    pub(super) fn process_number(&mut self) -> u64 {
        number(self.image().threads[0])
    }

    pub(super) fn clone_thread(
        &mut self,
        flags: i32,
        stack: u64,
        id_for_parent: u64,
        end_futex: u64,
        storage: u64,
    ) -> Reply {
        assert!(flags & libc::CLONE_THREAD != 0, "a guest starts a process, which has no model");
        let context = self.kernel.thread(self.thread).context.child(stack, storage);
        let child = self.kernel.add_thread(self.process, context);
        self.kernel.thread(child).end_futex = end_futex;
        self.memory.write(id_for_parent, number(child) as u32);
        Ok(number(child))
    }

    pub(super) fn exit_thread(&mut self) -> Reply {
        let futex = self.kernel.thread(self.thread).end_futex;
        if futex != 0 {
            self.memory.write(futex, 0_u32);
            self.wake_futex(futex, 1);
        }
        self.kernel.remove_thread(self.thread);
        Err(Stop::Ended)
    }

    pub(super) fn exit_process(&mut self, code: u8) -> Reply {
        self.kernel.end_process(self.process, ProcessExit::Code(code));
        Err(Stop::Ended)
    }

    /// A guest can only start itself again, and gets its first arguments.
    pub(super) fn execute(&mut self, path: u64, environment: u64) -> Reply {
        if self.memory.text(path) != PROGRAM_PATH {
            return fail(libc::ENOENT);
        }
        let addresses =
            (environment..).step_by(size_of::<u64>()).map(|at| self.memory.read::<u64>(at));
        for line in addresses.take_while(|address| *address != 0).map(|it| self.memory.text(it)) {
            let (name, value) = line.split_once('=').unwrap_or((&line, ""));
            let command = &mut self.kernel.processes[self.process.0].command;
            command.environment.insert(name.to_owned(), value.to_owned());
        }
        self.kernel.load(self.process).expect("it has been loaded before");
        Err(Stop::Ended)
    }

    pub(super) fn set_storage(&mut self, operation: u64, base: u64) -> Reply {
        const ARCH_SET_FS: u64 = 0x1002;
        if operation != ARCH_SET_FS {
            return fail(libc::EINVAL);
        }
        self.kernel.thread(self.thread).context.set_storage(base);
        Ok(0)
    }

    pub(super) fn futex(&mut self, address: u64, operation: i32, value: u32, time: u64) -> Reply {
        let is_wall_time = operation & libc::FUTEX_CLOCK_REALTIME != 0;
        let clock = if is_wall_time { libc::CLOCK_REALTIME } else { libc::CLOCK_MONOTONIC };
        match operation & !(libc::FUTEX_PRIVATE_FLAG | libc::FUTEX_CLOCK_REALTIME) {
            libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => Ok(self.wake_futex(address, value)),
            libc::FUTEX_WAIT => self.await_futex(address, value, self.time(time)),
            libc::FUTEX_WAIT_BITSET => {
                let limit = self.time(time).map(|at| self.time_until(clock, at));
                self.await_futex(address, value, limit)
            }
            other => panic!("the futex operation {other} has no model"),
        }
    }

    fn await_futex(&mut self, address: u64, expected: u32, limit: Option<Duration>) -> Reply {
        let thread = self.thread;
        if !self.state().has_blocked {
            if self.memory.read::<u32>(address) != expected {
                return fail(libc::EAGAIN);
            }
            self.image().futexes.push(FutexWait { address, thread });
        }
        let Some(at) = self.image().futexes.iter().rposition(|it| it.thread == thread) else {
            return Ok(0);
        };
        if !self.has_waited(limit) {
            return Err(Stop::Blocked);
        }
        self.image().futexes.remove(at);
        fail(libc::ETIMEDOUT)
    }

    fn wake_futex(&mut self, address: u64, most: u32) -> u64 {
        let mut woken = 0;
        while woken < most.into() {
            let futexes = &mut self.image().futexes;
            let Some(at) = futexes.iter().position(|it| it.address == address) else { break };
            let thread = futexes.remove(at).thread;
            self.kernel.wake(thread);
            woken += 1;
        }
        woken
    }

    pub(super) fn sleep(&mut self, clock: i32, flags: i32, time: u64) -> Reply {
        let is_absolute = flags & libc::TIMER_ABSTIME != 0;
        let limit =
            self.time(time).map(|it| if is_absolute { self.time_until(clock, it) } else { it });
        if self.has_waited(limit) { Ok(0) } else { Err(Stop::Blocked) }
    }

    /// The `timespec` at `address`, unless that is null.
    pub(super) fn time(&self, address: u64) -> Option<Duration> {
        let time: libc::timespec = (address != 0).then(|| self.memory.read(address))?;
        Some(Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
    }

    fn time_until(&self, clock: i32, at: Duration) -> Duration {
        at.saturating_sub(match clock {
            libc::CLOCK_REALTIME => self.wall_time(),
            _ => clock::UPTIME + clock::now(),
        })
    }

    pub(super) fn set_action(&mut self, signal: i32, new: u64, old: u64) -> Reply {
        let memory = self.memory;
        let action = self.image().actions.entry(signal).or_default();
        if old != 0 {
            memory.write(old, *action);
        }
        if new != 0 {
            *action = memory.read::<SignalAction>(new);
        }
        Ok(0)
    }

    /// Reports that the thread has a stack for signals, so that Rust does not map one for each thread.
    pub(super) fn alternate_stack(&mut self, old: u64) -> Reply {
        if old != 0 {
            self.memory.write(old, libc::stack_t::zeroed());
        }
        Ok(0)
    }

    /// Guests send signals to themselves only to abort.
    pub(super) fn raise(&mut self, signal: i32) -> Reply {
        self.kernel.end_process(self.process, ProcessExit::Signal(signal));
        Err(Stop::Ended)
    }
}
