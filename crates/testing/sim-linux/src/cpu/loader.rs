//! Starts a guest as `ld.so PROGRAM ARGUMENTS`. The dynamic linker then maps the program with ordinary system calls.

use std::fs::File;
use std::io;

use libc::{Elf64_Ehdr, Elf64_Phdr};

use super::clock::map_vdso;
use super::memory::{AddressSpace, PAGE_BYTES};
use super::switch::ThreadContext;

const DYNAMIC_LINKER: &str = "/lib64/ld-linux-x86-64.so.2";
const STACK_BYTES: u64 = 8 << 20;
/// More than the dynamic linker occupies.
const LINKER_BYTES: u64 = 4 << 20;

/// Returns the registers of the first thread. `environment` has lines of the form `NAME=VALUE`, and libc takes its
/// stack canary from `random`.
pub(crate) fn load(
    space: &mut AddressSpace,
    arguments: &[String],
    environment: &[String],
    random: [u8; 16],
) -> io::Result<ThreadContext> {
    let base = map_linker(space)?;
    let window = space.window();
    let header: Elf64_Ehdr = window.read(base);
    let vdso = map_vdso(space);

    let mut top = space.allocate(STACK_BYTES) + STACK_BYTES;
    let mut push = |bytes: &[u8]| {
        // New pages are zeros, so the gap ends a string.
        top -= bytes.len() as u64 + 1;
        window.write_bytes(top, bytes);
        top
    };
    let linker = push(DYNAMIC_LINKER.as_bytes());
    let mut words = vec![arguments.len() as u64 + 1, linker];
    for list in [arguments, environment] {
        words.extend(list.iter().map(|text| push(text.as_bytes())));
        words.push(0);
    }
    let auxiliary = [
        [libc::AT_PHDR, base + header.e_phoff],
        [libc::AT_PHENT, header.e_phentsize.into()],
        [libc::AT_PHNUM, header.e_phnum.into()],
        [libc::AT_ENTRY, base + header.e_entry],
        [libc::AT_PAGESZ, PAGE_BYTES],
        [libc::AT_CLKTCK, 100],
        [libc::AT_SECURE, 0],
        [libc::AT_EXECFN, linker],
        [libc::AT_RANDOM, push(&random)],
        [libc::AT_SYSINFO_EHDR, vdso],
        [libc::AT_NULL, 0],
    ];
    words.extend(auxiliary.as_flattened());

    let stack = (top - 8 * words.len() as u64) & !15;
    for (at, word) in (stack..).step_by(8).zip(words) {
        window.write(at, word);
    }
    Ok(ThreadContext::at(base + header.e_entry, stack))
}

#[allow(clippy::disallowed_methods, reason = "this file is no part of the simulation")]
fn map_linker(space: &mut AddressSpace) -> io::Result<u64> {
    let file = File::open(DYNAMIC_LINKER)?;
    let window = space.window();
    let first_page = space.reserve(PAGE_BYTES);
    space.map(first_page, PAGE_BYTES, libc::PROT_READ, Some(&file), 0);
    let header: Elf64_Ehdr = window.read(first_page);
    let base = space.allocate(LINKER_BYTES);
    for number in 0..u64::from(header.e_phnum) {
        let at = first_page + header.e_phoff + number * u64::from(header.e_phentsize);
        let segment: Elf64_Phdr = window.read(at);
        if segment.p_type != libc::PT_LOAD {
            continue;
        }
        let lead = segment.p_vaddr % PAGE_BYTES;
        let is_code = segment.p_flags & libc::PF_X != 0;
        let protection = libc::PROT_READ | if is_code { libc::PROT_EXEC } else { libc::PROT_WRITE };
        let start = base + segment.p_vaddr - lead;
        space.map(start, lead + segment.p_filesz, protection, Some(&file), segment.p_offset - lead);
        if segment.p_memsz > segment.p_filesz {
            // The rest of the file's last page holds variables that start as zeros, and the linker's first heap.
            let end = start + lead + segment.p_filesz;
            window.bytes(end, end.next_multiple_of(PAGE_BYTES) - end).fill(0);
        }
    }
    Ok(base)
}
