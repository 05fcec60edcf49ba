//! Seeds of the cluster simulator, played by its own program on the server that this build has made.

#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

mod found;

use std::ops::Range;
use std::process::Command;

/// Returns what the simulator has printed, and fails if a seed does.
fn simulate(flags: &[String]) -> String {
    // Cargo names the program in a variable with a hyphen, which the shell of our compiler's wrapper drops.
    let mut command = Command::new(soak::profile_dir().join("sim-cluster"));
    command.arg("--program").arg(conformance::server_binary()).args(flags);
    let output = command.output().expect("the simulator starts");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    printed
}

/// Plays `usual`, or `soak_count` random seeds in `make soak`.
fn play(usual: Range<u64>, soak_count: u64, story: &[&str]) {
    let mut seeds = usual;
    let mut jobs = 1;
    if soak::is_on() {
        seeds = soak::seed()..soak::seed() + soak::rounds(0, soak_count);
        jobs = std::thread::available_parallelism().map_or(1, usize::from);
    }
    let count = seeds.end - seeds.start;
    let mut flags = vec![format!("--seeds={seeds:?}"), format!("--jobs={jobs}")];
    flags.extend(story.iter().map(|flag| (*flag).to_owned()));
    let printed = simulate(&flags);
    assert!(printed.contains(&format!("\n{count} seeds with ")), "{printed}");
}

#[test]
fn a_seed_is_the_same_run_in_fresh_processes() {
    let [first, second] = [(); 2].map(|()| simulate(&["--seed=7".to_owned(), "--log".to_owned()]));
    assert!(first.contains("fingerprint"), "{first}");
    assert_eq!(first.lines().zip(second.lines()).find(|(one, other)| one != other), None);
}

#[test]
fn seeds_keep_all_promises() {
    play(4..9, 2000, &[]);
}

#[test]
fn seeds_of_two_sites_keep_all_promises() {
    play(1..7, 1000, &["--pair"]);
}
