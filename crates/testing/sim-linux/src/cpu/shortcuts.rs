//! Rewrites libc's system calls into jumps, which cost a twentieth of a signal. A guest behaves the same either way.
//!
//! `syscall` has two bytes and a jump has five, so the jump also replaces the comparison that follows in libc's
//! wrappers. It leads to a stub that enters the host, repeats the comparison and jumps back.

use super::memory::{AddressSpace, PAGE_BYTES};
use super::switch::{ThreadContext, leave_guest_address};

const STUBS_BYTES: u64 = 16 * PAGE_BYTES;
const SYSCALL_BYTES: u64 = 2;
/// `cmp rax, imm32`.
const COMPARE: [u8; 2] = [0x48, 0x3d];
const COMPARE_BYTES: usize = 6;
const JUMP: u8 = 0xe9;
const JUMP_BYTES: u64 = 5;
const CODE: i32 = libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC;

/// The stubs of one guest.
pub(crate) struct CallShortcuts {
    free: std::ops::Range<u64>,
}

impl CallShortcuts {
    /// To be called before the libraries are mapped, so that a jump reaches the stubs.
    pub(crate) fn new(space: &mut AddressSpace) -> Self {
        let start = space.allocate(STUBS_BYTES);
        let room = if space.protect(start, STUBS_BYTES, CODE) { STUBS_BYTES } else { 0 };
        Self { free: start..start + room }
    }

    /// Rewrites the system call in which `context` has stopped, if it can. This happens at the first call from a place,
    /// so no other thread waits in the bytes that change.
    pub(crate) fn add(&mut self, space: &AddressSpace, context: &mut ThreadContext) {
        let window = space.window();
        let next = context.instruction();
        let compare: [u8; COMPARE_BYTES] = window.read(next);
        if !compare.starts_with(&COMPARE) {
            return;
        }
        let place = next - SYSCALL_BYTES;
        let stub = self.free.start;
        // lea rcx, [rip + 13]; mov r11, imm64; jmp r11. `syscall` overwrites these two registers as well.
        let mut code = vec![0x48, 0x8d, 0x0d, 13, 0, 0, 0, 0x49, 0xbb];
        code.extend(leave_guest_address().to_le_bytes());
        code.extend([0x41, 0xff, 0xe3]);
        let resumption = stub + code.len() as u64;
        code.extend(compare);
        let Some(back) = jump(stub + code.len() as u64, next + COMPARE_BYTES as u64) else {
            return;
        };
        code.extend(back);
        let Some(forth) = jump(place, stub) else { return };

        let page = place & !(PAGE_BYTES - 1);
        let has_room = stub + code.len() as u64 <= self.free.end;
        if has_room && space.protect(page, place + JUMP_BYTES - page, CODE) {
            window.write_bytes(stub, &code);
            window.write_bytes(place, &forth);
            self.free.start += code.len() as u64;
            context.jump_to(resumption);
        }
    }
}

fn jump(from: u64, to: u64) -> Option<Vec<u8>> {
    let distance = i32::try_from(to as i64 - (from + JUMP_BYTES) as i64).ok()?;
    Some([&[JUMP][..], &distance.to_le_bytes()].concat())
}
