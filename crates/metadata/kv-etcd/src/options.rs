//! How a store on etcd is reached: `etcd://[user:password@]host:port[,host:port…][/prefix][?option=value&…]`.

use std::fmt;
use std::time::Duration;

use kv::{BatchTooLarge, KvError};
use prost::Message;

use super::client::TxnRequest;

/// A user and its password.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Credentials {
    pub(super) user: String,
    pub(super) password: String,
}

/// Where a store is, and how it is used.
#[derive(Clone, PartialEq, Eq)]
pub struct EtcdOptions {
    /// Members of the cluster, each `host:port`. Those that are not named are not used.
    pub members: Vec<String>,
    pub(super) credentials: Option<Credentials>,
    /// All keys begin with it; it begins with a slash and ends without one.
    pub prefix: String,
    /// Most operations in one transaction: what the servers' `--max-txn-ops` says.
    pub max_txn_ops: usize,
    /// Most bytes in one request: what the servers' `--max-request-bytes` says.
    pub max_request_bytes: usize,
    /// How long a call waits for a member that answers.
    pub deadline: Duration,
    /// Life of a snapshot. Shorter than `keep_history`.
    pub snapshot_life: Duration,
    /// How much history is kept by our own compaction; `None` when somebody else compacts.
    pub keep_history: Option<Duration>,
    /// Most commits that wait at once.
    pub queue_batches: usize,
    /// Most bytes that wait at once.
    pub queue_bytes: usize,
}

impl fmt::Debug for EtcdOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdOptions")
            .field("members", &self.members)
            .field("prefix", &self.prefix)
            .field("user", &self.credentials.as_ref().map(|credentials| &credentials.user))
            .finish_non_exhaustive()
    }
}

/// Etcd's own defaults.
const MAX_TXN_OPS: usize = 128;
const MAX_REQUEST_BYTES: usize = 3 << 19;
/// With fewer nothing could be committed.
const MIN_TXN_OPS: usize = 8;
const MIN_REQUEST_BYTES: usize = 64 << 10;
/// Room for what a member adds to a request: its number, the user's name.
const WRAPPING_BYTES: usize = 1024;
const SNAPSHOT_LIFE: Duration = Duration::from_secs(5 * 60);

impl EtcdOptions {
    /// Reads the address of a store. The port is 2379 and the prefix `/undercroft` when they are not said.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] with what is wrong; never with the password.
    pub fn parse(url: &str) -> Result<Self, KvError> {
        let rest = url.strip_prefix("etcd://").ok_or_else(|| bad("it must begin with etcd://"))?;
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (user, hosts) = match authority.rsplit_once('@') {
            Some((user, hosts)) => (Some(user), hosts),
            None => (None, authority),
        };
        let mut options = Self {
            members: members(hosts)?,
            credentials: user.map(credentials).transpose()?,
            prefix: prefix(path)?,
            max_txn_ops: MAX_TXN_OPS,
            max_request_bytes: MAX_REQUEST_BYTES,
            deadline: Duration::from_secs(10),
            snapshot_life: SNAPSHOT_LIFE,
            keep_history: Some(2 * SNAPSHOT_LIFE),
            queue_batches: 4096,
            queue_bytes: 64 << 20,
        };
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            options.set(name, value)?;
        }
        Ok(options)
    }

    /// Whether the servers take this at once.
    pub(super) fn check(&self, transaction: &TxnRequest) -> Result<(), BatchTooLarge> {
        let operations = transaction.success.len().max(transaction.compare.len());
        // What the servers wrap around it counts too.
        let bytes = transaction.encoded_len() + WRAPPING_BYTES;
        if operations <= self.max_txn_ops && bytes <= self.max_request_bytes {
            return Ok(());
        }
        Err(BatchTooLarge::Server {
            operations,
            most_operations: self.max_txn_ops,
            bytes,
            most_bytes: self.max_request_bytes,
        })
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), KvError> {
        let number = |least: usize| match value.parse() {
            Ok(number) if number >= least => Ok(number),
            _ => Err(bad(&format!("{name} must be a number, at least {least}"))),
        };
        match name {
            "max-txn-ops" => self.max_txn_ops = number(MIN_TXN_OPS)?,
            "max-request-bytes" => self.max_request_bytes = number(MIN_REQUEST_BYTES)?,
            "deadline-seconds" => self.deadline = Duration::from_secs(number(1)? as u64),
            "keep-history-minutes" => {
                let least = 2 * (SNAPSHOT_LIFE.as_secs() / 60) as usize;
                self.keep_history = match value {
                    "off" => None,
                    _ => Some(Duration::from_secs(60 * number(least)? as u64)),
                }
            }
            _ => {
                return Err(bad(&format!(
                    "there is no option {name}; there are max-txn-ops, max-request-bytes, deadline-seconds and \
                     keep-history-minutes"
                )));
            }
        }
        Ok(())
    }
}

fn bad(what: &str) -> KvError {
    KvError::Unavailable(format!("the address of the etcd store is not valid: {what}"))
}

fn members(hosts: &str) -> Result<Vec<String>, KvError> {
    let mut members = Vec::new();
    for host in hosts.split(',') {
        // A colon within brackets is of an IPv6 address.
        let has_port = host.rfind(':') > host.rfind(']');
        let (name, port) = match host.rsplit_once(':') {
            Some((name, port)) if has_port => (name, port),
            _ => (host, "2379"),
        };
        if name.is_empty() || port.parse::<u16>().is_err() {
            return Err(bad("each member is a host or host:port"));
        }
        members.push(format!("{name}:{port}"));
    }
    Ok(members)
}

fn credentials(user: &str) -> Result<Credentials, KvError> {
    let (user, password) =
        user.split_once(':').ok_or_else(|| bad("a user comes with a password, user:password@"))?;
    let decoded = |text| types::percent::decode(text).ok_or_else(|| bad("the user or password"));
    Ok(Credentials { user: decoded(user)?, password: decoded(password)? })
}

fn prefix(path: &str) -> Result<String, KvError> {
    let path = path.trim_end_matches('/');
    if path.is_empty() {
        return Ok("/undercroft".to_owned());
    }
    let plain = |c: char| c.is_ascii_alphanumeric() || "/-_.".contains(c);
    if path.chars().all(plain) && path.len() <= 128 && !path.contains("//") {
        Ok(path.to_owned())
    } else {
        Err(bad("the prefix may have letters, digits, and - _ . / between, 128 at most"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_says_all() {
        let url =
            "etcd://me:p%40ss@one:1,two,[::1]:3,[::2]/a/b/?max-txn-ops=64&keep-history-minutes=off";
        let options = EtcdOptions::parse(url).expect("parses");
        assert_eq!(options.members, ["one:1", "two:2379", "[::1]:3", "[::2]:2379"]);
        assert_eq!(options.prefix, "/a/b");
        assert_eq!((options.max_txn_ops, options.keep_history), (64, None));
        let credentials = options.credentials.clone().expect("has a user");
        assert_eq!((&*credentials.user, &*credentials.password), ("me", "p@ss"));
        assert!(!format!("{options:?}").contains("p@ss"), "passwords are not printed");
        let plain = EtcdOptions::parse("etcd://one").expect("parses");
        assert_eq!((&*plain.prefix, plain.credentials.is_none()), ("/undercroft", true));
    }

    #[test]
    fn what_is_wrong_is_said_and_no_secret_is() {
        for bad in [
            "http://one",
            "etcd://",
            "etcd://one:x",
            "etcd://one,,two",
            "etcd://one/a//b",
            "etcd://one/a b",
            "etcd://secret@one",
            "etcd://a:secret%4@one",
            "etcd://a:secret@one?max-txn-ops=7",
            "etcd://one?max-request-bytes=1",
            "etcd://one?keep-history-minutes=1",
            "etcd://one?wrong=1",
        ] {
            let error = EtcdOptions::parse(bad).expect_err(bad).to_string();
            assert!(error.contains("not valid") && !error.contains("secret"), "{error}");
        }
    }
}
