//! Switches between the host and a thread of a guest.
//!
//! A seccomp filter turns each system call from a guest's addresses into SIGSYS, and the processor turns a reading of
//! its counter into SIGSEGV. The handler saves the guest's registers and continues the host; it never returns.

use std::arch::naked_asm;
use std::io;
use std::mem::offset_of;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicPtr, AtomicU64};
use std::sync::{Mutex, MutexGuard, PoisonError};

use libc::{REG_EFL, REG_R8, REG_R9, REG_R10, REG_R11, REG_R12, REG_R13, REG_R14, REG_R15};
use libc::{REG_RAX, REG_RBP, REG_RBX, REG_RCX, REG_RDI, REG_RDX, REG_RIP, REG_RSI, REG_RSP};
use libc::{c_int, c_void};

use super::memory::GUESTS;

/// The context that runs; null while the host does.
static RUNNING: AtomicPtr<ThreadContext> = AtomicPtr::new(std::ptr::null_mut());
static HOST_STACK: AtomicU64 = AtomicU64::new(0);
static HOST_STORAGE: AtomicU64 = AtomicU64::new(0);
/// Holds the target of the jump into a guest, when no register is free any more.
static TARGET: AtomicU64 = AtomicU64::new(0);
/// The statics and the guests' addresses exist once in a process.
static OWNER: Mutex<()> = Mutex::new(());

/// The registers of a thread that does not run.
#[repr(C, align(16))]
#[derive(Clone)]
pub(crate) struct ThreadContext {
    /// xmm0 to xmm15, unless `extended` is set.
    vectors: [u128; 16],
    /// In the order of `ucontext_t`.
    general: [u64; 18],
    /// The address of all vector registers in a signal's frame on the guest's stack, or 0.
    extended: u64,
    /// The base of the thread-local storage.
    storage: u64,
    /// The signal that has stopped it; 0 after a shortcut.
    signal: u64,
}

/// Why a thread has stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// A system call, through a shortcut.
    Shortcut,
    /// A system call, through a signal.
    SystemCall,
    /// An instruction that the processor has refused.
    Fault(c_int),
}

impl ThreadContext {
    pub(crate) fn at(instruction: u64, stack: u64) -> Self {
        let mut context =
            Self { vectors: [0; 16], general: [0; 18], extended: 0, storage: 0, signal: 0 };
        context.set(REG_RIP, instruction);
        context.set(REG_RSP, stack);
        context
    }

    /// The thread that `clone` starts from this one.
    pub(crate) fn child(&self, stack: u64, storage: u64) -> Self {
        let mut child = Self { extended: 0, storage, ..self.clone() };
        child.set(REG_RSP, stack);
        child.set_result(0);
        child
    }

    fn set(&mut self, register: c_int, value: u64) {
        self.general[register as usize] = value;
    }

    pub(crate) fn call_number(&self) -> libc::c_long {
        self.general[REG_RAX as usize] as libc::c_long
    }

    pub(crate) fn call_arguments(&self) -> [u64; 6] {
        [REG_RDI, REG_RSI, REG_RDX, REG_R10, REG_R8, REG_R9].map(|it| self.general[it as usize])
    }

    pub(crate) fn set_result(&mut self, value: u64) {
        self.set(REG_RAX, value);
    }

    /// Sets the first three arguments of a function.
    pub(crate) fn set_arguments(&mut self, values: [u64; 3]) {
        for (register, value) in [REG_RDI, REG_RSI, REG_RDX].into_iter().zip(values) {
            self.set(register, value);
        }
    }

    pub(crate) fn instruction(&self) -> u64 {
        self.general[REG_RIP as usize]
    }

    pub(crate) fn jump_to(&mut self, instruction: u64) {
        self.set(REG_RIP, instruction);
    }

    pub(crate) fn storage(&self) -> u64 {
        self.storage
    }

    pub(crate) fn set_storage(&mut self, base: u64) {
        self.storage = base;
    }

    /// If `code`, the next instruction, reads the processor's counter, executes it with `ticks` and returns true.
    pub(crate) fn read_counter(&mut self, code: [u8; 3], ticks: u64) -> bool {
        let len = match code {
            [0x0f, 0x31, _] => 2,
            [0x0f, 0x01, 0xf9] => {
                self.set(REG_RCX, 0);
                3
            }
            _ => return false,
        };
        self.set(REG_RAX, ticks & u64::from(u32::MAX));
        self.set(REG_RDX, ticks >> 32);
        self.jump_to(self.instruction() + len);
        true
    }
}

/// The right to run guests on this thread. While it exists, the host must not read the real clock here: that uses the
/// processor's counter.
pub(crate) struct GuestProcessor {
    _owner: MutexGuard<'static, ()>,
}

impl GuestProcessor {
    /// Waits until no other thread runs guests.
    pub(crate) fn claim() -> io::Result<Self> {
        const HAS_WRFSBASE: u64 = 2;

        let owner = OWNER.lock().unwrap_or_else(PoisonError::into_inner);
        // SAFETY: the call has no preconditions.
        if unsafe { libc::getauxval(libc::AT_HWCAP2) } & HAS_WRFSBASE == 0 {
            return Err(io::Error::other("it needs Linux 5.9 and a processor with FSGSBASE"));
        }
        [libc::SIGSYS, libc::SIGSEGV, libc::SIGILL].into_iter().try_for_each(handle)?;
        install_filter()?;
        // SAFETY: the call changes only this thread, and `drop` undoes it.
        check(unsafe { libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_SIGSEGV) })?;
        Ok(Self { _owner: owner })
    }

    /// Runs a thread until it stops.
    pub(crate) fn run(&mut self, context: &mut ThreadContext) -> StopReason {
        // SAFETY: a context comes from the loader or from an earlier stop, and the kernel drops it with its mappings.
        unsafe { enter_guest(context) };
        match context.signal as c_int {
            0 => StopReason::Shortcut,
            libc::SIGSYS => StopReason::SystemCall,
            signal => StopReason::Fault(signal),
        }
    }
}

impl Drop for GuestProcessor {
    fn drop(&mut self) {
        // SAFETY: this restores the default.
        unsafe { libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_ENABLE) };
    }
}

fn check(result: c_int) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

fn handle(signal: c_int) -> io::Result<()> {
    // SAFETY: zeros are an action without flags and without a mask.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    action.sa_sigaction = on_signal as *const () as usize;
    // The handler never returns, so the signal must stay unblocked.
    action.sa_flags = libc::SA_SIGINFO | libc::SA_NODEFER;
    // SAFETY: the handler has the signature that `SA_SIGINFO` demands.
    check(unsafe { libc::sigaction(signal, &raw const action, std::ptr::null_mut()) })
}

fn install_filter() -> io::Result<()> {
    let caller_high_half = offset_of!(libc::seccomp_data, instruction_pointer) as u32 + 4;
    let step = |code: u32, k, jt, jf| libc::sock_filter { code: code as u16, jt, jf, k };
    let mut steps = [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, caller_high_half, 0, 0),
        step(libc::BPF_JMP | libc::BPF_JGE, (GUESTS.start >> 32) as u32, 0, 2),
        step(libc::BPF_JMP | libc::BPF_JGE, (GUESTS.end >> 32) as u32, 1, 0),
        step(libc::BPF_RET, libc::SECCOMP_RET_TRAP, 0, 0),
        step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0),
    ];
    let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    // SAFETY: the calls only restrict this thread, and the kernel copies the program.
    unsafe {
        check(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))?;
        let mode = libc::SECCOMP_SET_MODE_FILTER;
        let flags = libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
        check(libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) as c_int)
    }
}

/// Runs on the guest's stack and with its thread-local storage, so it must use none, and must not allocate or panic.
unsafe extern "C" fn on_signal(signal: c_int, _: *mut libc::siginfo_t, frame: *mut c_void) {
    // SAFETY: the kernel passes a `ucontext_t`, and `enter_guest` keeps the running context alive.
    unsafe {
        let registers = &(*frame.cast::<libc::ucontext_t>()).uc_mcontext;
        let is_guest = GUESTS.contains(&(registers.gregs[REG_RIP as usize] as u64));
        let Some(context) = RUNNING.load(Relaxed).as_mut().filter(|_| is_guest) else {
            // The instruction fails again, and that ends the host.
            libc::signal(signal, libc::SIG_DFL);
            return;
        };
        context.general = registers.gregs.as_ptr().cast::<[u64; 18]>().read();
        context.extended = registers.fpregs as u64;
        context.signal = signal as u64;
        continue_host();
    }
}

const fn place(register: c_int) -> usize {
    offset_of!(ThreadContext, general) + 8 * register as usize
}

/// Returns when [`continue_host`] runs.
#[unsafe(naked)]
unsafe extern "C" fn enter_guest(context: *mut ThreadContext) {
    naked_asm!(
        ".irp register, rbx, rbp, r12, r13, r14, r15",
        "push \\register",
        ".endr",
        "mov [rip + {host_stack}], rsp",
        "rdfsbase rax",
        "mov [rip + {host_storage}], rax",
        "mov [rip + {running}], rdi",
        "mov rax, [rdi + {storage}]",
        "wrfsbase rax",
        "mov rax, [rdi + {instruction}]",
        "mov [rip + {target}], rax",
        "mov rcx, [rdi + {extended}]",
        "test rcx, rcx",
        "jz 2f",
        // The components from x87 to AVX-512.
        "mov eax, 0xff",
        "xor edx, edx",
        "xrstor64 [rcx]",
        // Only a signal can stop a thread where its flags matter.
        "push qword ptr [rdi + {flags}]",
        "popfq",
        "jmp 3f",
        "2:",
        ".irp number, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15",
        "movaps xmm\\number, [rdi + 16 * \\number]",
        ".endr",
        "3:",
        "mov rax, [rdi + {at_rax}]",
        "mov rbx, [rdi + {at_rbx}]",
        "mov rcx, [rdi + {at_rcx}]",
        "mov rdx, [rdi + {at_rdx}]",
        "mov rsi, [rdi + {at_rsi}]",
        "mov rbp, [rdi + {at_rbp}]",
        "mov rsp, [rdi + {at_rsp}]",
        "mov r8, [rdi + {at_r8}]",
        "mov r9, [rdi + {at_r9}]",
        "mov r10, [rdi + {at_r10}]",
        "mov r11, [rdi + {at_r11}]",
        "mov r12, [rdi + {at_r12}]",
        "mov r13, [rdi + {at_r13}]",
        "mov r14, [rdi + {at_r14}]",
        "mov r15, [rdi + {at_r15}]",
        "mov rdi, [rdi + {at_rdi}]",
        "jmp qword ptr [rip + {target}]",
        host_stack = sym HOST_STACK,
        host_storage = sym HOST_STORAGE,
        running = sym RUNNING,
        target = sym TARGET,
        storage = const offset_of!(ThreadContext, storage),
        extended = const offset_of!(ThreadContext, extended),
        instruction = const place(REG_RIP),
        flags = const place(REG_EFL),
        at_rax = const place(REG_RAX),
        at_rbx = const place(REG_RBX),
        at_rcx = const place(REG_RCX),
        at_rdx = const place(REG_RDX),
        at_rsi = const place(REG_RSI),
        at_rdi = const place(REG_RDI),
        at_rbp = const place(REG_RBP),
        at_rsp = const place(REG_RSP),
        at_r8 = const place(REG_R8),
        at_r9 = const place(REG_R9),
        at_r10 = const place(REG_R10),
        at_r11 = const place(REG_R11),
        at_r12 = const place(REG_R12),
        at_r13 = const place(REG_R13),
        at_r14 = const place(REG_R14),
        at_r15 = const place(REG_R15),
    )
}

pub(super) fn leave_guest_address() -> u64 {
    leave_guest as *const () as u64
}

/// The target of shortcuts, which pass the next instruction in rcx. libc keeps no wider vectors across its calls.
#[unsafe(naked)]
unsafe extern "C" fn leave_guest() -> ! {
    naked_asm!(
        "mov r11, [rip + {running}]",
        ".irp number, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15",
        "movaps [r11 + 16 * \\number], xmm\\number",
        ".endr",
        "mov qword ptr [r11 + {extended}], 0",
        "mov qword ptr [r11 + {signal}], 0",
        "mov [r11 + {instruction}], rcx",
        "mov [r11 + {at_rax}], rax",
        "mov [r11 + {at_rbx}], rbx",
        "mov [r11 + {at_rdx}], rdx",
        "mov [r11 + {at_rsi}], rsi",
        "mov [r11 + {at_rdi}], rdi",
        "mov [r11 + {at_rbp}], rbp",
        "mov [r11 + {at_rsp}], rsp",
        "mov [r11 + {at_r8}], r8",
        "mov [r11 + {at_r9}], r9",
        "mov [r11 + {at_r10}], r10",
        "mov [r11 + {at_r12}], r12",
        "mov [r11 + {at_r13}], r13",
        "mov [r11 + {at_r14}], r14",
        "mov [r11 + {at_r15}], r15",
        "jmp {continue_host}",
        running = sym RUNNING,
        continue_host = sym continue_host,
        extended = const offset_of!(ThreadContext, extended),
        signal = const offset_of!(ThreadContext, signal),
        instruction = const place(REG_RIP),
        at_rax = const place(REG_RAX),
        at_rbx = const place(REG_RBX),
        at_rdx = const place(REG_RDX),
        at_rsi = const place(REG_RSI),
        at_rdi = const place(REG_RDI),
        at_rbp = const place(REG_RBP),
        at_rsp = const place(REG_RSP),
        at_r8 = const place(REG_R8),
        at_r9 = const place(REG_R9),
        at_r10 = const place(REG_R10),
        at_r12 = const place(REG_R12),
        at_r13 = const place(REG_R13),
        at_r14 = const place(REG_R14),
        at_r15 = const place(REG_R15),
    )
}

/// Returns from [`enter_guest`].
#[unsafe(naked)]
unsafe extern "C" fn continue_host() -> ! {
    naked_asm!(
        "mov qword ptr [rip + {running}], 0",
        "mov rax, [rip + {host_storage}]",
        "wrfsbase rax",
        "mov rsp, [rip + {host_stack}]",
        ".irp register, r15, r14, r13, r12, rbp, rbx",
        "pop \\register",
        ".endr",
        "ret",
        running = sym RUNNING,
        host_stack = sym HOST_STACK,
        host_storage = sym HOST_STORAGE,
    )
}
