//! The host's handle on the simulation, and the executor of its tasks.

use std::cell::{RefCell, RefMut};
use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::{LocalPool, LocalSpawner};
use futures::future::{Either, RemoteHandle, select};
use futures::task::LocalSpawnExt as _;

use crate::cpu::clock;
use crate::disk::Disk;
use crate::kernel::{Kernel, TimedEvent};
use crate::machine::Machine;
use crate::net::{LineRoute, StreamEnd};
use crate::object::{Errno, ObjectId, ObjectKind};
use crate::timers::TimerKey;
use crate::{
    Dice, DiskFault, DiskId, DiskImage, DiskModel, FileSummary, GuestCommand, NetworkLine,
    ProcessExit,
};
use crate::{MachineId, ProcessId, SchedulingOdds};

/// Machines, disks, a network and a clock. Clones are the same world.
#[derive(Clone)]
pub struct World {
    kernel: Rc<RefCell<Kernel>>,
    spawner: LocalSpawner,
}

impl World {
    /// Runs `main` and the guests that it starts, until `main` ends. One world runs at a time in a process. Its tasks
    /// must not read the real clock.
    ///
    /// # Errors
    /// When this system cannot run guests.
    pub fn run<T: 'static>(
        dice: Dice,
        scheduling: SchedulingOdds,
        main: impl AsyncFnOnce(Self) -> T + 'static,
    ) -> io::Result<T> {
        let kernel = Rc::new(RefCell::new(Kernel::new(dice, scheduling)?));
        let mut pool = LocalPool::new();
        let world = Self { kernel, spawner: pool.spawner() };
        let given = world.clone();
        let mut main = world.spawn(async move { main(given).await });
        loop {
            pool.run_until_stalled();
            if let Some(result) = (&mut main).now_or_never() {
                return Ok(result);
            }
            world.kernel().run();
        }
    }

    fn kernel(&self) -> RefMut<'_, Kernel> {
        self.kernel.borrow_mut()
    }

    /// Starts a task. Dropping the handle cancels it, and a panic in it continues where the handle is awaited.
    pub fn spawn<T: 'static>(&self, task: impl Future<Output = T> + 'static) -> RemoteHandle<T> {
        self.spawner.spawn_local_with_handle(task).expect("the executor outlives its tasks")
    }

    /// Starts a task that runs to its end. A panic in it ends the run.
    pub fn detach(&self, task: impl Future<Output = ()> + 'static) {
        self.spawner.spawn_local(task).expect("the executor outlives its tasks");
    }

    /// The time since the start.
    pub fn now(&self) -> Duration {
        clock::now()
    }

    /// The time since 1970 on the clock of `machine`.
    pub fn wall_time(&self, machine: MachineId) -> Duration {
        clock::wall(self.kernel().machines[machine.0].ahead_ns)
    }

    /// Waits for simulated time.
    pub async fn sleep(&self, time: Duration) {
        struct Alarm<'a>(&'a World, Option<TimerKey>);

        impl Drop for Alarm<'_> {
            fn drop(&mut self) {
                self.1.into_iter().for_each(|key| self.0.kernel().timers.cancel(key));
            }
        }

        let until = self.now() + time;
        let mut alarm = Alarm(self, None);
        poll_fn(|context| {
            if self.now() >= until {
                return Poll::Ready(());
            }
            let event = TimedEvent::WakeTask(context.waker().clone());
            let key = self.kernel().timers.set(until, event);
            alarm = Alarm(self, Some(key));
            Poll::Pending
        })
        .await;
    }

    /// The result of `work`, unless it takes longer than `limit`.
    pub async fn timeout<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        match select(pin!(work), pin!(self.sleep(limit))).await {
            Either::Left((result, _)) => Some(result),
            Either::Right(_) => None,
        }
    }

    /// A hash of all system calls so far, with their times and results, and of all that guests have printed.
    pub fn fingerprint(&self) -> u64 {
        self.kernel().fingerprint
    }

    /// The number of system calls so far.
    pub fn calls(&self) -> u64 {
        self.kernel().calls
    }
}

/// Machines and lines.
impl World {
    /// A machine that is switched on, with `root` as its root file system.
    pub fn add_machine(&self, address: Ipv4Addr, cores: usize, root: DiskId) -> MachineId {
        let machines = &mut self.kernel().machines;
        machines.push(Machine {
            address,
            cores,
            is_on: true,
            ahead_ns: 0,
            program: Default::default(),
            mounts: [(String::new(), root)].into(),
            last_port: 0,
        });
        MachineId(machines.len() - 1)
    }

    /// Later processes of `machine` run this real file.
    pub fn install_program(&self, machine: MachineId, program: &Path) {
        self.kernel().machines[machine.0].program = program.to_owned();
    }

    /// Makes the wall clock of `machine` wrong by `ahead_ms`.
    pub fn set_clock(&self, machine: MachineId, ahead_ms: i64) {
        self.kernel().machines[machine.0].ahead_ns = ahead_ms * 1_000_000;
    }

    /// Ends its processes without a word to their peers, and loses a part of what they have not synced.
    pub fn cut_power(&self, machine: MachineId) {
        let kernel = &mut *self.kernel();
        kernel.machines[machine.0].is_on = false;
        kernel.network.vanish(machine);
        for id in (0..kernel.processes.len()).map(ProcessId) {
            if kernel.processes[id.0].machine == machine {
                kernel.end_process(id, ProcessExit::Signal(libc::SIGKILL));
            }
        }
        for disk in kernel.machines[machine.0].mounts.values() {
            let disk = &mut kernel.disks[disk.0];
            disk.restore(disk.image(&kernel.dice));
        }
    }

    /// Whether a disk of `machine` is in the middle of a sync.
    pub fn is_syncing(&self, machine: MachineId) -> bool {
        let kernel = self.kernel();
        let mut disks = kernel.machines[machine.0].mounts.values();
        disks.any(|disk| kernel.disks[disk.0].is_syncing(clock::now()))
    }

    /// It answers on the network again.
    pub fn restore_power(&self, machine: MachineId) {
        self.kernel().machines[machine.0].is_on = true;
    }

    /// Sets one direction of a path. The default is [`NetworkLine::LOCAL`].
    pub fn set_line(&self, from: MachineId, to: MachineId, line: NetworkLine) {
        self.kernel().network.set_line(LineRoute { from, to }, line);
    }

    /// On all machines, later TCP connections to `entry` reach `exit`, as through a tunnel of SSH.
    pub fn add_tunnel(&self, entry: SocketAddrV4, exit: SocketAddrV4) {
        self.kernel().network.tunnels.insert(entry, exit);
    }

    /// Opens a TCP connection from `machine` for a task.
    ///
    /// # Errors
    /// Those of `connect`.
    pub async fn connect(&self, machine: MachineId, to: SocketAddrV4) -> io::Result<TaskSocket> {
        let object = self.kernel().objects.add(machine, ObjectKind::Null, 0);
        let socket = TaskSocket { world: self.clone(), object };
        self.kernel().connect(object, to)?;
        socket.retry(|kernel, end| kernel.network.check_open(end)).await?;
        Ok(socket)
    }
}

/// Disks.
impl World {
    /// An empty disk.
    pub fn add_disk(&self, model: DiskModel) -> DiskId {
        let disks = &mut self.kernel().disks;
        disks.push(Disk::new(model));
        DiskId(disks.len() - 1)
    }

    /// Mounts `disk` at `point`, and creates that directory.
    pub fn mount(&self, machine: MachineId, point: &str, disk: DiskId) {
        self.write_file(machine, &format!("{point}/"), b"");
        self.kernel().machines[machine.0].mounts.insert(point.to_owned(), disk);
    }

    /// Pulls the disk at `point`. Its open files fail, and it loses a part of what was not synced.
    pub fn unplug(&self, machine: MachineId, point: &str) {
        let Some(disk) = self.kernel().machines[machine.0].mounts.remove(point) else { return };
        self.restore_disk(disk, self.snapshot(disk));
    }

    /// Creates a durable file with its directories, or only those if `path` ends with a slash.
    pub fn write_file(&self, machine: MachineId, path: &str, bytes: &[u8]) {
        let kernel = &mut *self.kernel();
        let place = kernel.machines[machine.0].locate(path);
        kernel.disks[place.disk.0].install(&place.path, bytes);
    }

    /// The contents of a file, if it exists.
    pub fn read_file(&self, machine: MachineId, path: &str) -> Option<Vec<u8>> {
        let kernel = self.kernel();
        let place = kernel.machines[machine.0].locate(path);
        let tree = &kernel.disks[place.disk.0].tree;
        let node = tree.node(tree.find(&place.path).ok()?);
        let mut bytes = vec![0; node.len() as usize];
        node.read(0, &mut bytes);
        Some(bytes)
    }

    /// All files of a disk.
    pub fn files(&self, disk: DiskId) -> Vec<FileSummary> {
        self.kernel().disks[disk.0].files()
    }

    /// Sets or clears the fault of a disk.
    pub fn set_fault(&self, disk: DiskId, fault: Option<DiskFault>) {
        let kernel = &mut *self.kernel();
        kernel.disks[disk.0].fault = fault;
        kernel.wake_disk(disk);
    }

    /// Lets other files take all but `free_bytes`; `None` deletes them.
    pub fn fill(&self, disk: DiskId, free_bytes: Option<u64>) {
        let disk = &mut self.kernel().disks[disk.0];
        disk.ballast_bytes = 0;
        disk.ballast_bytes = free_bytes.map_or(0, |free| disk.free_bytes().saturating_sub(free));
    }

    /// Flips a bit in the file at `path` of a disk, and returns its offset.
    pub fn rot(&self, disk: DiskId, path: &str) -> Option<u64> {
        let kernel = &mut *self.kernel();
        kernel.disks[disk.0].rot(path, &kernel.dice)
    }

    /// What a power cut would leave now, as in the snapshot of a virtual machine.
    pub fn snapshot(&self, disk: DiskId) -> DiskImage {
        let kernel = self.kernel();
        kernel.disks[disk.0].image(&kernel.dice)
    }

    /// All that a disk has now, as after an unmount.
    pub fn copy(&self, disk: DiskId) -> DiskImage {
        let kernel = self.kernel();
        kernel.disks[disk.0].image_keeping(1.0, &kernel.dice)
    }

    /// Replaces the contents of a disk. Its open files fail.
    pub fn restore_disk(&self, disk: DiskId, image: DiskImage) {
        let kernel = &mut *self.kernel();
        kernel.disks[disk.0].restore(image);
        kernel.wake_disk(disk);
    }
}

/// Processes.
impl World {
    /// Starts the program of `machine`.
    ///
    /// # Errors
    /// When the real machine lacks the dynamic linker, or too many processes run.
    pub fn start(&self, machine: MachineId, command: GuestCommand) -> io::Result<ProcessId> {
        self.kernel().spawn(machine, command)
    }

    /// Sends a signal, unless the process has ended.
    pub fn signal(&self, process: ProcessId, signal: i32) {
        self.kernel().signal(process, signal);
    }

    /// How the process has ended, if it has.
    pub fn exit(&self, process: ProcessId) -> Option<ProcessExit> {
        self.kernel().processes[process.0].exit
    }

    /// Waits for the end of a process.
    pub async fn wait(&self, process: ProcessId) -> ProcessExit {
        poll_fn(|context| {
            let process = &mut self.kernel().processes[process.0];
            process.exit.map(Poll::Ready).unwrap_or_else(|| {
                process.tasks.push(context.waker().clone());
                Poll::Pending
            })
        })
        .await
    }

    /// Removes and returns what the process has written to standard output.
    pub fn take_output(&self, process: ProcessId) -> String {
        let output = std::mem::take(&mut self.kernel().processes[process.0].output);
        String::from_utf8_lossy(&output).into_owned()
    }

    /// The next line of standard error, or `None` after the last.
    pub async fn error_line(&self, process: ProcessId) -> Option<String> {
        poll_fn(|context| {
            let process = &mut self.kernel().processes[process.0];
            let len = match process.errors.iter().position(|byte| *byte == b'\n') {
                Some(at) => at + 1,
                None if process.exit.is_some() => process.errors.len(),
                None => {
                    process.tasks.push(context.waker().clone());
                    return Poll::Pending;
                }
            };
            let line: Vec<u8> = process.errors.drain(..len).collect();
            Poll::Ready((len > 0).then(|| String::from_utf8_lossy(&line).trim_end().to_owned()))
        })
        .await
    }
}

/// A task's end of a TCP connection. Dropping it closes the connection.
pub struct TaskSocket {
    world: World,
    object: ObjectId,
}

impl TaskSocket {
    /// Reads some bytes; 0 at the end of the stream.
    ///
    /// # Errors
    /// When the connection has broken.
    pub async fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.retry(|kernel, end| kernel.receive(end, buffer)).await
    }

    /// Writes all of `bytes`.
    ///
    /// # Errors
    /// When the connection has broken.
    pub async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let len = self.retry(|kernel, end| kernel.send(end, &[bytes])).await?;
            bytes = &bytes[len..];
        }
        Ok(())
    }

    /// Whether the peer has closed or reset the connection, or has sent bytes.
    pub fn is_readable(&self) -> bool {
        self.world.kernel().readiness(self.object) & libc::EPOLLIN != 0
    }

    /// Repeats `attempt` after each change of the socket, while it fails with `EAGAIN`.
    async fn retry<T>(
        &self,
        mut attempt: impl FnMut(&mut Kernel, StreamEnd) -> Result<T, Errno>,
    ) -> io::Result<T> {
        poll_fn(|context| {
            let kernel = &mut *self.world.kernel();
            let ObjectKind::Stream(end) = kernel.objects[self.object].kind else {
                unreachable!("a socket is connected before its first use");
            };
            match attempt(kernel, end) {
                Err(Errno(libc::EAGAIN)) => {
                    kernel.objects[self.object].tasks.push(context.waker().clone());
                    Poll::Pending
                }
                result => Poll::Ready(Ok(result?)),
            }
        })
        .await
    }
}

impl Drop for TaskSocket {
    fn drop(&mut self) {
        self.world.kernel().close(self.object);
    }
}

impl From<Errno> for io::Error {
    fn from(Errno(number): Errno) -> Self {
        Self::from_raw_os_error(number)
    }
}
