//! The command line of the cluster simulator.

use std::process::ExitCode;

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
fn main() -> ExitCode {
    sim_cluster::main()
}

#[cfg(not(all(target_os = "linux", target_arch = "x86_64")))]
fn main() -> ExitCode {
    eprintln!("The simulator needs Linux on x86-64.");
    ExitCode::FAILURE
}
