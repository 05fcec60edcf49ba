//! The system calls of Linux on x86-64, as far as our program, Rust's standard library and glibc use them.

mod descriptors;
mod files;
mod memory;
mod paths;
mod poll;
mod sockets;
mod system;
mod threads;

use std::time::Duration;

use crate::MachineId;
use crate::cpu::{GuestMemory, clock};
use crate::kernel::Kernel;
use crate::object::{Errno, ObjectId, ObjectKind};
use crate::process::{CallState, ProcessId, ProcessImage, ThreadId};

/// The user and the group of all guests and files.
const USER: u32 = 1000;
/// `AT_FDCWD` as an argument.
const HERE: u64 = libc::AT_FDCWD as u64;

/// Why a call returns no value now.
pub(crate) enum Stop {
    Failed(Errno),
    /// The call runs again when its thread wakes.
    Blocked,
    /// The thread no longer exists.
    Ended,
}

impl From<Errno> for Stop {
    fn from(error: Errno) -> Self {
        Self::Failed(error)
    }
}

type Reply = Result<u64, Stop>;

fn fail<T>(error: i32) -> Result<T, Stop> {
    Err(Errno(error).into())
}

/// One attempt at a system call.
struct Call<'a> {
    kernel: &'a mut Kernel,
    thread: ThreadId,
    process: ProcessId,
    machine: MachineId,
    memory: GuestMemory,
}

impl Kernel {
    /// Runs the call in which `thread` has stopped.
    pub(crate) fn call(&mut self, thread: ThreadId) -> Reply {
        let context = &self.thread(thread).context;
        let number = context.call_number();
        let arguments = context.call_arguments();
        let process = self.thread(thread).process;
        let machine = self.processes[process.0].machine;
        let memory = self.image(process).space.window();
        Call { kernel: self, thread, process, machine, memory }.dispatch(number, arguments)
    }
}

impl Call<'_> {
    fn dispatch(&mut self, number: libc::c_long, arguments: [u64; 6]) -> Reply {
        let [a, b, c, d, e, f] = arguments;
        match number {
            libc::SYS_futex => self.futex(a, b as i32, c as u32, d),
            libc::SYS_clone => self.clone_thread(a as i32, b, c, d, e),
            libc::SYS_exit | libc::SYS_rt_sigreturn => self.exit_thread(),
            libc::SYS_exit_group => self.exit_process(a as u8),
            libc::SYS_execve => self.execute(a, c),
            libc::SYS_arch_prctl => self.set_storage(a, b),
            libc::SYS_gettid | libc::SYS_set_tid_address => Ok(threads::number(self.thread)),
            libc::SYS_getpid => Ok(self.process_number()),
            libc::SYS_rt_sigaction => self.set_action(a as i32, b, c),
            libc::SYS_sigaltstack => self.alternate_stack(b),
            libc::SYS_tgkill => self.raise(c as i32),
            libc::SYS_nanosleep => self.sleep(libc::CLOCK_MONOTONIC, 0, a),
            libc::SYS_clock_nanosleep => self.sleep(a as i32, b as i32, c),

            libc::SYS_mmap => self.map(a, b, c as i32, d as i32, e, f),
            libc::SYS_munmap => self.unmap(a, b),
            libc::SYS_mprotect => self.protect(a, b, c as i32),
            libc::SYS_madvise => self.advise(a, b, c as i32),

            libc::SYS_read => self.read(a, &mut [self.memory.bytes(b, c)], None),
            libc::SYS_pread64 => self.read(a, &mut [self.memory.bytes(b, c)], Some(d)),
            libc::SYS_readv => self.read(a, &mut self.vectors(b, c), None),
            libc::SYS_preadv => self.read(a, &mut self.vectors(b, c), Some(d)),
            libc::SYS_preadv2 => self.read_cached(a, &mut self.vectors(b, c), d),
            libc::SYS_write => self.write(a, vec![self.memory.bytes(b, c)], None),
            libc::SYS_pwrite64 => self.write(a, vec![self.memory.bytes(b, c)], Some(d)),
            libc::SYS_writev => self.write(a, self.vectors(b, c), None),
            libc::SYS_pwritev => self.write(a, self.vectors(b, c), Some(d)),
            libc::SYS_close => self.close(a),
            libc::SYS_fcntl => self.control(a, b as i32, c),
            libc::SYS_ioctl => self.device_control(a, b, c),

            libc::SYS_lseek => self.seek(a, b as i64, c as i32),
            libc::SYS_fsync | libc::SYS_fdatasync => self.sync(a),
            libc::SYS_ftruncate => self.truncate(a, b),
            libc::SYS_fallocate => self.allocate(a, b as i32, c, d),
            libc::SYS_flock => self.lock(a, b as i32),
            libc::SYS_getdents64 => self.list(a, self.memory.bytes(b, c)),
            libc::SYS_utimensat => self.set_times(a, b, c),
            libc::SYS_fstat => self.stat_open(a, b),
            libc::SYS_fstatfs => self.space_of_open(a, b),
            libc::SYS_fchmod => self.set_mode_of_open(a, b as u32),

            libc::SYS_open => self.open(HERE, a, b as i32, c as u32),
            libc::SYS_openat => self.open(a, b, c as i32, d as u32),
            libc::SYS_stat | libc::SYS_lstat => self.stat(HERE, a, b),
            libc::SYS_newfstatat => self.stat(a, b, c),
            libc::SYS_statfs => self.space(a, b),
            libc::SYS_access => self.check_access(HERE, a),
            libc::SYS_faccessat | libc::SYS_faccessat2 => self.check_access(a, b),
            libc::SYS_readlink => self.read_link(HERE, a, self.memory.bytes(b, c)),
            libc::SYS_readlinkat => self.read_link(a, b, self.memory.bytes(c, d)),
            libc::SYS_mkdir => self.make_directory(HERE, a, b as u32),
            libc::SYS_mkdirat => self.make_directory(a, b, c as u32),
            libc::SYS_unlink => self.remove(HERE, a, 0),
            libc::SYS_rmdir => self.remove(HERE, a, libc::AT_REMOVEDIR),
            libc::SYS_unlinkat => self.remove(a, b, c as i32),
            libc::SYS_rename => self.rename([HERE, a], [HERE, b]),
            libc::SYS_renameat => self.rename([a, b], [c, d]),
            libc::SYS_chmod => self.set_mode(HERE, a, b as u32),
            libc::SYS_fchmodat => self.set_mode(a, b, c as u32),

            libc::SYS_epoll_create1 => self.add(ObjectKind::Poller(Default::default()), 0),
            libc::SYS_eventfd2 => self.add(ObjectKind::Counter(a), b as i32),
            libc::SYS_epoll_ctl => self.watch(a, b as i32, c as i32, d),
            libc::SYS_epoll_wait | libc::SYS_epoll_pwait => self.await_events(a, b, c, d as i32),
            libc::SYS_poll => self.poll(a, b, c as i32),

            libc::SYS_socket => self.socket(a as i32, b as i32),
            libc::SYS_socketpair => self.socket_pair(b as i32, d),
            libc::SYS_bind => self.bind(a, b),
            libc::SYS_listen => self.listen(a),
            libc::SYS_accept4 => self.accept(a, b, c, d as i32),
            libc::SYS_connect => self.connect(a, b),
            libc::SYS_shutdown => self.shut_down(a, b as i32),
            libc::SYS_getsockname => self.own_address(a, b, c),
            libc::SYS_getpeername => self.peer_address(a, b, c),
            libc::SYS_getsockopt => self.option(a, c as i32, d, e),
            libc::SYS_setsockopt => self.set_option(a, b as i32, c as i32, d),
            libc::SYS_recvfrom => self.receive(a, self.memory.bytes(b, c), d as i32),
            libc::SYS_sendto => self.write(a, vec![self.memory.bytes(b, c)], None),
            libc::SYS_sendmsg => self.send_message(a, b),
            libc::SYS_recvmmsg => self.receive_messages(a, b, c),

            libc::SYS_clock_gettime => self.read_clock(a as i32, b),
            libc::SYS_clock_adjtime => self.clock_state(b),
            libc::SYS_getrandom => self.random(self.memory.bytes(a, b)),
            libc::SYS_sched_getaffinity => self.cores(self.memory.bytes(c, b)),
            libc::SYS_prlimit64 => self.limit(b as u32, d),
            libc::SYS_uname => self.system_name(a),
            libc::SYS_getcwd => self.working_directory(a),
            libc::SYS_umask => Ok(std::mem::replace(&mut self.image().umask, a as u32).into()),
            libc::SYS_getuid | libc::SYS_geteuid | libc::SYS_getgid | libc::SYS_getegid => {
                Ok(USER.into())
            }

            // These have no effect that a model needs. Without `brk`, malloc uses `mmap`.
            libc::SYS_brk
            | libc::SYS_fadvise64
            | libc::SYS_prctl
            | libc::SYS_rt_sigprocmask
            | libc::SYS_sched_yield
            | libc::SYS_set_robust_list => Ok(0),
            // Callers fall back on older calls.
            libc::SYS_clone3
            | libc::SYS_copy_file_range
            | libc::SYS_getcpu
            | libc::SYS_mremap
            | libc::SYS_renameat2
            | libc::SYS_rseq
            | libc::SYS_sendfile
            | libc::SYS_statx
            | libc::SYS_sysinfo => fail(libc::ENOSYS),
            _ => panic!("the system call {number} has no model: add it to sim-linux/src/calls"),
        }
    }

    fn image(&mut self) -> &mut ProcessImage {
        self.kernel.image(self.process)
    }

    fn state(&mut self) -> &mut CallState {
        self.kernel.thread(self.thread).call.as_mut().expect("the thread is in this call")
    }

    /// The time since 1970 on this machine.
    fn wall_time(&self) -> Duration {
        clock::wall(self.kernel.machines[self.machine.0].ahead_ns)
    }

    /// Whether a call has waited for `limit` since its first attempt. Its thread wakes when it has.
    fn has_waited(&mut self, limit: Option<Duration>) -> bool {
        let Some(limit) = limit else { return false };
        clock::now() >= *self.state().deadline.get_or_insert(clock::now().saturating_add(limit))
    }

    /// Blocks until the object changes, or fails with `EAGAIN` if it is non-blocking.
    fn wait_for(&mut self, id: ObjectId) -> Reply {
        let object = &mut self.kernel.objects[id];
        if object.flags & libc::O_NONBLOCK != 0 {
            return fail(libc::EAGAIN);
        }
        object.threads.push(self.thread);
        Err(Stop::Blocked)
    }

    /// The buffers of an array of `iovec`.
    fn vectors(&self, address: u64, count: u64) -> Vec<&'static mut [u8]> {
        let buffer = |number| {
            let vector: libc::iovec =
                self.memory.read(address + number * size_of::<libc::iovec>() as u64);
            self.memory.bytes(vector.iov_base as u64, vector.iov_len as u64)
        };
        (0..count).map(buffer).collect()
    }
}
