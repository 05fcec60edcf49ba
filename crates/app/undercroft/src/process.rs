//! What a server asks of the operating system for its own process: that its files stay private, and clients cannot take the
//! file descriptors and the memory that its drives need.

use std::ffi::{CString, c_char, c_int, c_void};
use std::ptr::null_mut;

pub(crate) use commands::process::{private_files, single_thread};
use host::limits::MachineLimits;
use host::memory::MemoryBudget;
use host::places::Mode;
use runtime::disk::RealDisk;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use shards::StoreOptions;

/// Connections at once when descriptors are plenty.
const CONNECTIONS_MAX: usize = 2048;
/// Descriptors that are enough for everything.
const DESCRIPTORS_ENOUGH: u64 = 16 * 1024;

/// jemalloc's options, which `_RJEM_MALLOC_CONF` overrides. Free pages serve only their own arena, so the default of four arenas a
/// core and ten seconds until their release holds memory that grows with the machine, whatever the budget. Free pages that
/// adjoin to `oversize_threshold` are released at once, and two read buffers reach its default of 8 MiB.
#[allow(
    unsafe_code,
    reason = "jemalloc reads its options from this symbol, a pointer to a C string"
)]
#[unsafe(export_name = "_rjem_malloc_conf")]
static ALLOCATOR_OPTIONS: &[u8; 58] =
    b"narenas:8,dirty_decay_ms:1000,oversize_threshold:67108864\0";
/// As in [`ALLOCATOR_OPTIONS`].
const ARENAS: usize = 8;
/// From this budget on, the allocator keeps free pages for [`AMPLE_DECAY_MS`].
const AMPLE_MEMORY_BYTES: u64 = 2 << 30;
const AMPLE_DECAY_MS: isize = 10_000;

/// Makes new files readable by this user only (objects lie in them as they were sent), and raises the limit of
/// open files as far as is useful and allowed. Once, before anything is made.
pub(crate) fn prepare() {
    private_files();
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.map_or(DESCRIPTORS_ENOUGH, |most| most.min(DESCRIPTORS_ENOUGH));
    if limit.current.is_some_and(|current| current < wanted) {
        let raised = Rlimit { current: Some(wanted), maximum: limit.maximum };
        if let Err(error) = setrlimit(Resource::Nofile, raised) {
            tracing::warn!(%error, "the limit of open files stays as it is");
        }
    }
    let connections = share(getrlimit(Resource::Nofile).current);
    if connections < CONNECTIONS_MAX {
        tracing::warn!(
            connections,
            "few open files are allowed (ulimit -n), so few connections are"
        );
    }
}

/// Lets the allocator keep free pages longer if the budget has room for them. The buffers of large transfers come and go in
/// bursts, and each page that was released in between costs a fault. The operator's options win.
pub(crate) fn fit_allocator(budget: &MemoryBudget) {
    let options = std::env::var_os("_RJEM_MALLOC_CONF").unwrap_or_default();
    let is_chosen = options.to_string_lossy().contains("dirty_decay_ms");
    if is_chosen || budget.total_bytes() < AMPLE_MEMORY_BYTES {
        return;
    }
    // An arena that does not exist yet refuses, and starts with the default.
    set_decay("arenas", AMPLE_DECAY_MS);
    for arena in 0..ARENAS {
        set_decay(&format!("arena.{arena}"), AMPLE_DECAY_MS);
    }
}

/// Sets the time for which the arenas in `scope` keep free pages; returns whether jemalloc accepted it.
#[allow(unsafe_code, reason = "jemalloc's options change only through this C function")]
fn set_decay(scope: &str, mut decay_ms: isize) -> bool {
    unsafe extern "C" {
        fn _rjem_mallctl(
            name: *const c_char,
            old: *mut c_void,
            old_len: *mut usize,
            new: *mut c_void,
            new_len: usize,
        ) -> c_int;
    }
    let Ok(name) = CString::new(format!("{scope}.dirty_decay_ms")) else { return false };
    let new = (&raw mut decay_ms).cast();
    // SAFETY: `name` is a C string, `new` points to the `ssize_t` that this option takes, and no old value is requested.
    unsafe { _rjem_mallctl(name.as_ptr(), null_mut(), null_mut(), new, size_of::<isize>()) == 0 }
}

/// Logs the memory budget and exports it as a gauge. The metrics recorder must be installed.
pub(crate) fn report_memory(budget: &MemoryBudget) {
    let (bytes, limits) = (budget.total_bytes(), MachineLimits::read(&RealDisk));
    metrics::gauge!("undercroft_memory_budget_bytes").set(bytes as f64);
    tracing::info!(
        mib = bytes >> 20,
        from = %budget.source(),
        metadata_mib = budget.metadata().bytes() >> 20,
        bodies_mib = budget.body_bytes() >> 20,
        connections = connections_max(budget),
        cores = limits.cores,
        "memory budget"
    );
    if let Some(limit) = limits.memory_bytes().filter(|limit| *limit < bytes) {
        tracing::warn!(
            limit_mib = limit >> 20,
            "the budget exceeds the memory that this process may use: the kernel may kill it under load"
        );
    }
}

/// Connections that each of the two listeners for clients may have open at once: together at most half of the descriptors, the others are the
/// drives' and the metadata's. A small memory budget lowers the number.
pub(crate) fn connections_max(memory: &MemoryBudget) -> usize {
    share(getrlimit(Resource::Nofile).current).min(memory.connections())
}

/// Gives the drives the read threads and the open files that suit this machine.
pub(crate) fn fit_stores(options: StoreOptions, mode: &Mode) -> StoreOptions {
    let Mode::Serve { data, .. } = mode else { return options };
    let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(DESCRIPTORS_ENOUGH);
    let descriptors = usize::try_from(descriptors).unwrap_or(usize::MAX);
    options.for_machine(MachineLimits::read(&RealDisk).cores, data.len(), descriptors)
}

fn share(descriptors: Option<u64>) -> usize {
    let quarter = descriptors.map(|all| usize::try_from(all / 4).unwrap_or(usize::MAX));
    quarter.unwrap_or(CONNECTIONS_MAX).clamp(1, CONNECTIONS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allocator_knows_the_options_for_its_decay() {
        assert!(set_decay("arenas", AMPLE_DECAY_MS));
        assert!(set_decay("arena.0", AMPLE_DECAY_MS));
        assert!(!set_decay("unknown", AMPLE_DECAY_MS));
    }

    #[test]
    fn drives_keep_half_of_the_descriptors() {
        assert_eq!(share(None), CONNECTIONS_MAX);
        assert_eq!(share(Some(1 << 20)), CONNECTIONS_MAX);
        assert_eq!(share(Some(1024)), 256);
        assert_eq!(share(Some(0)), 1);
    }
}
