//! The part of the host's address space that belongs to one guest.

use std::fs::File;
use std::os::fd::AsRawFd as _;

use libc::c_int;

pub(crate) const PAGE_BYTES: u64 = 4096;
const HUGE_PAGE_BYTES: u64 = 2 << 20;
/// The number of guests that can run at once.
pub(crate) const WINDOWS: u64 = 60;
const WINDOW_BYTES: u64 = 1 << 40;
/// Linux puts nothing here: programs, heaps and mappings begin at 0x55... and above.
pub(super) const GUESTS: std::ops::Range<u64> = 16 * WINDOW_BYTES..(16 + WINDOWS) * WINDOW_BYTES;

/// A type that guests may fill with any bits.
///
/// # Safety
/// Every pattern of bits must be a valid value.
pub(crate) unsafe trait Plain: Copy {
    fn zeroed() -> Self {
        // SAFETY: the trait promises it.
        unsafe { std::mem::zeroed() }
    }
}

macro_rules! plain {
    ($($name:ty),*) => { $(
        // SAFETY: it consists of integers and raw pointers.
        unsafe impl Plain for $name {}
    )* };
}

plain!(u8, u16, u32, i32, u64, libc::Elf64_Ehdr, libc::Elf64_Phdr, libc::epoll_event, libc::iovec);
plain!(libc::mmsghdr, libc::msghdr, libc::pollfd, libc::rlimit, libc::sockaddr_in, libc::stack_t);
plain!(libc::stat, libc::statfs, libc::timespec, libc::timex, libc::ucred, libc::utsname);

// SAFETY: its items are plain.
unsafe impl<T: Plain, const N: usize> Plain for [T; N] {}

/// Reads and writes the memory of one guest, which does not run meanwhile.
#[derive(Clone, Copy)]
pub(crate) struct GuestMemory {
    base: u64,
}

impl GuestMemory {
    fn check(self, address: u64, len: u64) {
        let is_inside = address >= self.base && address + len <= self.base + WINDOW_BYTES;
        assert!(is_inside, "a guest has passed the address {address:#x}, which is not its own");
    }

    pub(crate) fn read<T: Plain>(self, address: u64) -> T {
        self.check(address, size_of::<T>() as u64);
        // SAFETY: the guest has named this memory, and any bits are a `T`.
        unsafe { (address as *const T).read_unaligned() }
    }

    pub(crate) fn write<T: Plain>(self, address: u64, value: T) {
        self.check(address, size_of::<T>() as u64);
        // SAFETY: the guest has named this memory, which no value of the host uses.
        unsafe { (address as *mut T).write_unaligned(value) }
    }

    /// The caller keeps the slice only until the system call returns or blocks.
    pub(crate) fn bytes(self, address: u64, len: u64) -> &'static mut [u8] {
        if len == 0 {
            return &mut [];
        }
        self.check(address, len);
        // SAFETY: as for `write`.
        unsafe { std::slice::from_raw_parts_mut(address as *mut u8, len as usize) }
    }

    pub(crate) fn write_bytes(self, address: u64, bytes: &[u8]) {
        self.bytes(address, bytes.len() as u64).copy_from_slice(bytes);
    }

    /// The C string at `address`.
    pub(crate) fn text(self, address: u64) -> String {
        self.check(address, 1);
        // SAFETY: the guest has named a string that ends with a zero.
        unsafe { std::ffi::CStr::from_ptr(address as *const _) }.to_string_lossy().into_owned()
    }
}

/// A window and its mappings. Addresses only rise, and never depend on the real kernel. Dropping it unmaps all.
pub(crate) struct AddressSpace {
    number: u64,
    window: GuestMemory,
    free_from: u64,
}

impl AddressSpace {
    pub(crate) fn new(number: u64) -> Self {
        let base = GUESTS.start + number * WINDOW_BYTES;
        Self { number, window: GuestMemory { base }, free_from: base }
    }

    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn window(&self) -> GuestMemory {
        self.window
    }

    /// An address at which `len` bytes are free.
    pub(crate) fn reserve(&mut self, len: u64) -> u64 {
        let address = self.free_from;
        self.free_from += len.next_multiple_of(PAGE_BYTES);
        address
    }

    /// An address for all segments of a file. A large program's code then fits huge pages, if the linker has put it one
    /// page further in memory than in the file, as LLD does.
    pub(crate) fn reserve_for_file(&mut self, len: u64) -> u64 {
        if len < 16 * HUGE_PAGE_BYTES {
            return self.reserve(len);
        }
        let address = self.reserve(len + 2 * HUGE_PAGE_BYTES);
        (address + PAGE_BYTES).next_multiple_of(HUGE_PAGE_BYTES) - PAGE_BYTES
    }

    /// Maps `len` bytes of zeros.
    pub(crate) fn allocate(&mut self, len: u64) -> u64 {
        let address = self.reserve(len);
        self.map_zeros(address, len, libc::PROT_READ | libc::PROT_WRITE);
        address
    }

    pub(crate) fn map_zeros(&self, address: u64, len: u64, protection: c_int) {
        self.map(address, len, protection, None, 0);
    }

    /// Maps a private copy of a part of a real file.
    pub(crate) fn map(
        &self,
        address: u64,
        len: u64,
        protection: c_int,
        file: Option<&File>,
        offset: u64,
    ) {
        self.window.check(address, len);
        let source = if file.is_some() { 0 } else { libc::MAP_ANONYMOUS };
        let flags = libc::MAP_PRIVATE | libc::MAP_FIXED | libc::MAP_NORESERVE | source;
        let descriptor = file.map_or(-1, File::as_raw_fd);
        // SAFETY: the range is in the window, where the host has nothing.
        let mapped = unsafe {
            libc::mmap(address as _, len as usize, protection, flags, descriptor, offset as i64)
        };
        assert!(mapped != libc::MAP_FAILED, "mmap: {}", std::io::Error::last_os_error());
    }

    pub(crate) fn unmap(&self, address: u64, len: u64) {
        self.window.check(address, len);
        // SAFETY: as for `map`.
        unsafe { libc::munmap(address as _, len as usize) };
    }

    /// Returns whether the system has allowed it.
    pub(crate) fn protect(&self, address: u64, len: u64, protection: c_int) -> bool {
        self.window.check(address, len);
        // SAFETY: as for `map`.
        unsafe { libc::mprotect(address as _, len as usize, protection) == 0 }
    }

    /// Spares a tenth of the real time if the range has code. A system that refuses works all the same.
    pub(crate) fn prefer_huge_pages(&self, address: u64, len: u64) {
        self.window.check(address, len);
        for advice in [libc::MADV_HUGEPAGE, libc::MADV_COLLAPSE] {
            // SAFETY: as for `map`.
            unsafe { libc::madvise(address as _, len as usize, advice) };
        }
    }

    /// Gives pages back; they read as zeros afterwards.
    pub(crate) fn discard(&self, address: u64, len: u64) {
        self.window.check(address, len);
        // SAFETY: as for `map`.
        unsafe { libc::madvise(address as _, len as usize, libc::MADV_DONTNEED) };
    }
}

impl Drop for AddressSpace {
    fn drop(&mut self) {
        self.unmap(self.window.base, WINDOW_BYTES);
    }
}
