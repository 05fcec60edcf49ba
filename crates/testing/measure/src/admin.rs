//! A minimal client of Undercroft's admin listener.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde_json::Value;

use super::servers::RunningMachine;

const REPLY_MAX: Duration = Duration::from_secs(60);

pub(super) fn json(machine: &RunningMachine, method: &str, path: &str) -> anyhow::Result<Value> {
    let body = text(machine, method, path)?;
    serde_json::from_str(&body).with_context(|| format!("{method} {path}: no JSON in {body:?}"))
}

/// Reads metrics without labels.
pub(super) fn metrics<const N: usize>(
    machine: &RunningMachine,
    names: [&str; N],
) -> anyhow::Result<[f64; N]> {
    let (page, mut values) = (text(machine, "GET", "/metrics")?, [0.0; N]);
    for (value, name) in values.iter_mut().zip(names) {
        let found = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        *value = found.with_context(|| format!("no metric {name}"))?.parse()?;
    }
    Ok(values)
}

fn text(machine: &RunningMachine, method: &str, path: &str) -> anyhow::Result<String> {
    let address = machine.admin.trim_start_matches("http://").trim_end_matches('/');
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(REPLY_MAX))?;
    let headers = format!("host: {address}\r\ncontent-length: 0\r\nconnection: close");
    stream.write_all(format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").context("no answer")?;
    if !matches!(head.split_whitespace().nth(1), Some("200" | "503")) {
        bail!("{method} {path}: {head}");
    }
    Ok(body.to_owned())
}
