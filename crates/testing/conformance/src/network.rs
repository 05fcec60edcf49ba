//! Hosts with addresses of their own on this machine: network namespaces, between which every packet passes a switch of ours
//! (`clients/suites/faults/switch.py`) that can lose it, hold it up, and cut a host off. A second network, which nothing disturbs, leads from
//! the test to each host.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Mutex, PoisonError};

use serde_json::{Value, json};
use servers::ClaimedNumber;

/// See the module. Hosts are numbered from 1. Gone when dropped.
#[derive(Debug)]
pub struct Network {
    /// What the names of its namespaces and interfaces begin with.
    name: String,
    /// The second number of all its addresses.
    octet: u16,
    _subnet: ClaimedNumber,
    hosts: usize,
    switch: Child,
    talk: Mutex<(ChildStdin, BufReader<ChildStdout>)>,
}

impl Network {
    /// So many hosts, at most 200; `None`, with the test reported as skipped, where the system forbids it.
    ///
    /// # Panics
    /// When the switch cannot be started.
    pub fn new(hosts: usize) -> Option<Self> {
        let subnet = ClaimedNumber::below(128, "subnets");
        let octet = 64 + subnet.number();
        // A killed test leaves its namespaces behind, so the name also has the process id.
        let name = format!("u{:x}{octet:02x}", std::process::id() % 0xfffff);
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/suites/faults/switch.py");
        let mut switch = Command::new(crate::clients::installed("python"));
        switch.args(["-B", script, &format!("{name}s"), &hosts.to_string()]);
        switch.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut switch = switch.spawn().expect("the switch can be started");
        let input = switch.stdin.take().expect("it is piped");
        let output = BufReader::new(switch.stdout.take().expect("it is piped"));
        // From here on dropping it removes what there is of it.
        let talk = Mutex::new((input, output));
        let network = Self { name, octet, _subnet: subnet, hosts, switch, talk };
        let is_there = network.heard("ready") && run(&network.hosts_script());
        if !is_there {
            soak::skip("this user cannot create network namespaces and TAP devices with `ip`");
        }
        is_there.then_some(network)
    }

    fn hosts_script(&self) -> String {
        let Self { name, octet, hosts, .. } = self;
        let mut script = "set -e\n".to_owned();
        for host in 1..=*hosts {
            let (inner, outer) = (self.namespace(host), format!("{name}m{host}"));
            // Few, large packets: the switch is no fast one.
            script += &format!(
                "ip netns add {inner}; ip -n {inner} link set lo up
                 ip link set {name}s{host} netns {inner} name net0
                 ip -n {inner} addr add 10.{octet}.0.{host}/24 dev net0
                 ip -n {inner} link set net0 mtu 32000 up
                 ip link add name {outer} type veth peer name front0 netns {inner}
                 ip addr add 10.{octet}.{host}.1/30 dev {outer}; ip link set {outer} up
                 ip -n {inner} addr add 10.{octet}.{host}.2/30 dev front0
                 ip -n {inner} link set front0 up\n"
            );
        }
        script
    }

    /// Where other hosts reach this one.
    pub fn address(&self, host: usize) -> String {
        format!("10.{}.0.{host}", self.octet)
    }

    /// Where the test reaches it, whatever becomes of the other network.
    pub fn front(&self, host: usize) -> String {
        format!("10.{}.{host}.2", self.octet)
    }

    /// What runs a program on a host: a program and its first arguments.
    pub(crate) fn wrapper(&self, host: usize) -> Vec<String> {
        ["ip", "netns", "exec", &self.namespace(host)].map(str::to_owned).to_vec()
    }

    /// Cuts a host off from all others. Nobody is told: packets just do not arrive.
    ///
    /// # Panics
    /// When the switch has ended, as all here.
    pub fn cut(&self, host: usize) {
        self.change(&json!({ "host": host, "up": false }));
    }

    /// Connects it again.
    ///
    /// # Panics
    /// As [`Self::cut`].
    pub fn heal(&self, host: usize) {
        self.change(&json!({ "host": host, "up": true }));
    }

    /// What others send to this host comes so much later, and this part of it not at all.
    ///
    /// # Panics
    /// As [`Self::cut`].
    pub fn disturb(&self, host: usize, delay_ms: f64, loss: f64) {
        self.change(&json!({ "host": host, "delay_ms": delay_ms, "loss": loss }));
    }

    /// Limits what this host sends to the others, behind a queue of a tenth of a second, and in packets of the usual size.
    ///
    /// # Panics
    /// When the kernel has no token bucket filter.
    pub fn narrow(&self, host: usize, megabits: u32) {
        let filter = format!("tbf rate {megabits}mbit burst 64kb latency 100ms");
        let inner = self.namespace(host);
        // The queue would hold only five of the switch's large packets, and Linux ends a connection that finds no place there.
        let script = format!(
            "ip -n {inner} link set net0 mtu 1500 && tc -n {inner} qdisc add dev net0 root {filter}"
        );
        assert!(run(&script), "`{script}` fails");
    }

    fn change(&self, change: &Value) {
        {
            let mut talk = self.talk.lock().unwrap_or_else(PoisonError::into_inner);
            talk.0.write_all(format!("{change}\n").as_bytes()).expect("the switch listens");
        }
        assert!(self.heard("done"), "the switch does not do {change}");
    }

    fn heard(&self, word: &str) -> bool {
        let mut talk = self.talk.lock().unwrap_or_else(PoisonError::into_inner);
        let mut line = String::new();
        talk.1.read_line(&mut line).is_ok() && line.trim() == word
    }

    fn namespace(&self, host: usize) -> String {
        format!("{}h{host}", self.name)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // An error means that it has ended.
        let _ = self.switch.kill();
        let _ = self.switch.wait();
        for host in 1..=self.hosts {
            // One that was never made is no more, either.
            run(&format!("ip netns del {}", self.namespace(host)));
        }
    }
}

fn run(script: &str) -> bool {
    let mut command = Command::new("sh");
    command.args(["-c", script]).env("PATH", crate::disks::paths());
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}
