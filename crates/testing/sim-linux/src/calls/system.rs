//! What a guest learns about its machine.

use super::{Call, Reply};
use crate::cpu::{Plain as _, clock};

const OPEN_FILES_MAX: u64 = 65_536;
const STACK_MAX_BYTES: u64 = 8 << 20;

impl Call<'_> {
    pub(super) fn read_clock(&mut self, id: i32, place: u64) -> Reply {
        self.memory.write(place, clock::read(id));
        Ok(0)
    }

    /// A clock follows a time server exactly while it is right.
    pub(super) fn clock_state(&mut self, place: u64) -> Reply {
        const UNSYNCHRONISED_ERROR_US: i64 = 16_000_000;
        let is_right = self.kernel.machines[self.machine.0].ahead_ns == 0;
        let mut state = libc::timex::zeroed();
        state.maxerror = if is_right { 0 } else { UNSYNCHRONISED_ERROR_US };
        self.memory.write(place, state);
        Ok(0)
    }

    pub(super) fn random(&mut self, buffer: &mut [u8]) -> Reply {
        self.kernel.dice.fill(buffer);
        Ok(buffer.len() as u64)
    }

    pub(super) fn cores(&mut self, mask: &mut [u8]) -> Reply {
        let cores = self.kernel.machines[self.machine.0].cores;
        let bits = ((1_u64 << cores) - 1).to_le_bytes();
        mask[..bits.len()].copy_from_slice(&bits);
        Ok(bits.len() as u64)
    }

    pub(super) fn limit(&mut self, resource: u32, place: u64) -> Reply {
        let most = match resource {
            libc::RLIMIT_NOFILE => OPEN_FILES_MAX,
            libc::RLIMIT_STACK => STACK_MAX_BYTES,
            _ => libc::RLIM_INFINITY,
        };
        if place != 0 {
            self.memory.write(place, libc::rlimit { rlim_cur: most, rlim_max: most });
        }
        Ok(0)
    }

    pub(super) fn system_name(&mut self, place: u64) -> Reply {
        let mut name = libc::utsname::zeroed();
        let host = format!("machine-{}", self.machine.0);
        for (field, text) in [
            (&mut name.sysname, "Linux"),
            (&mut name.nodename, &host),
            (&mut name.release, "6.1.0"),
            (&mut name.machine, "x86_64"),
        ] {
            field.iter_mut().zip(text.bytes()).for_each(|(place, byte)| *place = byte as i8);
        }
        self.memory.write(place, name);
        Ok(0)
    }

    pub(super) fn working_directory(&mut self, place: u64) -> Reply {
        self.memory.write(place, *b"/\0");
        Ok(2)
    }
}
