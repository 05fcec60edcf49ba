//! The simulated time, and the vDSO through which guests read it without a system call.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::Duration;

use libc::{Elf64_Ehdr, Elf64_Phdr, Elf64_Sym};

use super::memory::{AddressSpace, PAGE_BYTES, Plain};

/// The wall clock at the start of a run: 2027-01-01.
const EPOCH_NS: i64 = 1_798_761_600 * NS_PER_SECOND;
/// The monotonic clock at the start of a run. Programs subtract from it, so it is not zero.
pub(crate) const UPTIME: Duration = Duration::from_secs(100_000);
/// A reading takes time, so that a loop that waits for the clock ends.
const READING_NS: u64 = 50;
const NS_PER_SECOND: i64 = 1_000_000_000;

static NOW_NS: AtomicU64 = AtomicU64::new(0);
/// The error of the wall clock of the machine that runs.
static AHEAD_NS: AtomicI64 = AtomicI64::new(0);

/// The time since the start of the run.
pub(crate) fn now() -> Duration {
    Duration::from_nanos(NOW_NS.load(Relaxed))
}

pub(crate) fn set(now: Duration) {
    NOW_NS.store(now.as_nanos() as u64, Relaxed);
}

pub(crate) fn spend(ns: u64) {
    NOW_NS.store(NOW_NS.load(Relaxed) + ns, Relaxed);
}

pub(crate) fn set_ahead(ns: i64) {
    AHEAD_NS.store(ns, Relaxed);
}

/// The time since 1970 on a clock that is `ahead_ns` ahead.
pub(crate) fn wall(ahead_ns: i64) -> Duration {
    Duration::from_nanos((EPOCH_NS + ahead_ns) as u64) + now()
}

/// Reads a clock of the machine that runs.
pub(crate) fn read(clock: libc::clockid_t) -> libc::timespec {
    spend(READING_NS);
    let time = match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => wall(AHEAD_NS.load(Relaxed)),
        _ => UPTIME + now(),
    };
    libc::timespec { tv_sec: time.as_secs() as i64, tv_nsec: time.subsec_nanos().into() }
}

/// Guests call this with their own thread-local storage, so it must use none, and must not allocate or panic.
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> i32 {
    // SAFETY: the guest's libc passes the place for the result.
    unsafe { time.write(read(clock)) };
    0
}

const NAMES: [u8; 22] = *b"\0__vdso_clock_gettime\0";

/// The least shared object that a dynamic linker accepts.
#[repr(C)]
#[derive(Clone, Copy)]
struct Vdso {
    header: Elf64_Ehdr,
    segments: [Elf64_Phdr; 2],
    /// Tags with their values.
    dynamic: [[usize; 2]; 4],
    symbols: [Elf64_Sym; 2],
    /// The numbers of buckets and of symbols, the one bucket, and the chains.
    hash: [u32; 5],
    names: [u8; NAMES.len()],
}

// SAFETY: it consists of integers.
unsafe impl Plain for Vdso {}

/// Maps a vDSO whose one symbol leads into the host, and returns its address.
pub(super) fn map_vdso(space: &mut AddressSpace) -> u64 {
    const DT_HASH: usize = 4;
    const DT_STRTAB: usize = 5;
    const DT_SYMTAB: usize = 6;
    const GLOBAL_FUNCTION: u8 = 0x12;

    let base = space.allocate(PAGE_BYTES);
    let mut vdso = Vdso::zeroed();
    vdso.header.e_ident[..7].copy_from_slice(b"\x7fELF\x02\x01\x01");
    vdso.header.e_type = libc::ET_DYN;
    vdso.header.e_phoff = std::mem::offset_of!(Vdso, segments) as u64;
    vdso.header.e_phentsize = size_of::<Elf64_Phdr>() as u16;
    vdso.header.e_phnum = 2;
    vdso.segments[0].p_type = libc::PT_LOAD;
    vdso.segments[0].p_memsz = PAGE_BYTES;
    vdso.segments[1].p_type = libc::PT_DYNAMIC;
    vdso.segments[1].p_offset = std::mem::offset_of!(Vdso, dynamic) as u64;
    vdso.segments[1].p_vaddr = vdso.segments[1].p_offset;
    vdso.segments[1].p_memsz = size_of_val(&vdso.dynamic) as u64;
    vdso.dynamic[0] = [DT_HASH, std::mem::offset_of!(Vdso, hash)];
    vdso.dynamic[1] = [DT_STRTAB, std::mem::offset_of!(Vdso, names)];
    vdso.dynamic[2] = [DT_SYMTAB, std::mem::offset_of!(Vdso, symbols)];
    vdso.symbols[1].st_name = 1;
    vdso.symbols[1].st_info = GLOBAL_FUNCTION;
    vdso.symbols[1].st_shndx = 1;
    vdso.symbols[1].st_value = (clock_gettime as *const () as u64).wrapping_sub(base);
    vdso.hash = [1, 2, 1, 0, 0];
    vdso.names = NAMES;
    space.window().write(base, vdso);
    base
}
