//! Forms a cluster unattended: each machine starts with the same list of URLs and the same secret ([`membership::secret`]).
//!
//! An empty machine joins as soon as a listed machine proves to be a member. The first machine of the list founds the cluster, but only when
//! every other listed machine has proved to be empty too. Silence proves nothing: a first machine that lost its volume while the others are
//! down waits for them, and then joins their cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use futures::future::join_all;
use membership::secret::{JoinSecret, PeerStanding, SecretReply, SecretRequest};
use membership::tokens::Token;
use net::{Call, Fingerprint, Join, Link, Listener, NodeAddress};
use runtime::disk::Disk;
use runtime::{Backoff, Runtime};

use crate::cluster::{Found, look_at};
use crate::metadata::{replica_dir, single_dir, write_file};
use crate::node::{Facts, Reach, become_node, exchange, reply_to};

/// The pause between two rounds doubles from the first value to the second.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// Limit for one request, with the look-up of the name.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A reason to wait is logged when it changes, and again after this time.
const REMIND_AFTER: Duration = Duration::from_secs(60);
/// Each attempt leaves a token in the records, so a machine that keeps failing with a token exits.
const JOIN_ATTEMPTS_MAX: usize = 5;
const WRITE_PROBE: &str = "join.probe";

/// A machine that was started with `--join`.
pub struct ClusterForming<'a> {
    /// The machines of the cluster; the first one founds it.
    pub urls: &'a [NodeAddress],
    /// Needed only while this machine is empty.
    pub secret: Option<&'a JoinSecret>,
    /// Whether this machine may create the cluster.
    pub founding: ClusterFounding,
    /// This machine's address and roles.
    pub reach: &'a Reach,
    /// Its drives.
    pub data: &'a [PathBuf],
    /// Those of them that are to replace lost drives.
    pub accept_empty: &'a [PathBuf],
    /// Its metadata directory.
    pub meta: &'a Path,
    /// The disk of both.
    pub disk: &'a Arc<dyn Disk>,
    /// Clock and entropy.
    pub runtime: &'a Runtime,
}

/// Whether the first machine creates a new cluster when all machines are empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterFounding {
    /// It creates one.
    Allowed,
    /// It refuses to start. It may still bring a store, such as one that `recover` has written.
    Forbidden,
}

impl ClusterFounding {
    fn check(self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self == Self::Allowed,
            "all machines of --join are empty, and --join-only forbids a new cluster. Nothing was changed. Mount the \
             cluster's drives, or run `undercroft recover` with a backup on this machine. For a new, empty cluster, \
             start without --join-only"
        );
        Ok(())
    }
}

/// A peer's authenticated standing, or the reason why there is none.
type PeerAnswer<'a> = (&'a NodeAddress, Result<PeerStanding, String>);

/// The step that follows from one round of answers.
#[derive(Debug, PartialEq, Eq)]
enum NextStep<'a> {
    /// Join through one of these members.
    Join(Vec<(&'a NodeAddress, [u8; 32])>),
    Found,
    /// Ask again; the text gives the reason.
    Wait(String),
}

impl ClusterForming<'_> {
    /// Returns when the start may go on: this machine is a node, or is to found the cluster. Waits without limit for the other machines.
    ///
    /// # Errors
    /// When this machine has data of its own, lacks the secret, cannot listen or write, or the cluster keeps refusing its tokens.
    #[runtime::boxed]
    pub async fn run(&self) -> anyhow::Result<()> {
        let Some(founder) = self.urls.first() else { return Ok(()) };
        if Facts::at_rest(&**self.disk, self.meta, self.data)?.is_some() {
            return Ok(());
        }
        if let Err(error) = check_empty(self.disk, self.data, self.meta) {
            if let Some(member) = self.any_member().await {
                return Err(error.context(format!(
                    "{member} belongs to a cluster, and {} does not say that this machine does. Nothing was changed. \
                     If that volume is missing, mount it again; if it is lost, replace the machine with all its volumes",
                    self.meta.display()
                )));
            }
            // The founder may bring a store, or resume a first start that was cut short.
            return if *founder == self.reach.url { Ok(()) } else { Err(error) };
        }
        if self.peers().next().is_none() {
            return self.founding.check();
        }
        // The start would refuse the flag later, and the join would leave a machine that never serves.
        anyhow::ensure!(
            self.accept_empty.is_empty(),
            "--accept-empty cannot apply: this machine is empty and has no identity, so no lost drive was there. \
             Nothing was changed. If a volume is missing, mount it again. Otherwise start without the flag, which \
             joins as a new machine, and remove the former one with `undercroft node remove ID --forced`"
        );
        let secret = self.secret.context(
            "this machine belongs to no cluster yet, and --join needs --join-secret (UNDERCROFT_JOIN_SECRET) for that. \
             Nothing was changed. Give the same secret to every machine",
        )?;
        self.check_writable()?;
        let standing =
            PeerStanding::New { url: self.reach.url.to_string(), founder: founder.to_string() };
        let door = Arc::new(WaitingDoor { secret: secret.clone(), standing });
        let address = self.reach.listen();
        let listener = Listener::for_joining(address, self.runtime.clock.clone(), door).await;
        let listener = listener.with_context(|| {
            format!("{address} cannot be used for other nodes; correct --node-url, or add --node-listen with another address")
        })?;
        let formed = self.wait(secret, founder).await;
        listener.close(REQUEST_TIMEOUT).await;
        formed
    }

    fn peers(&self) -> impl Iterator<Item = &NodeAddress> {
        self.urls.iter().filter(|url| **url != self.reach.url)
    }

    /// A listed machine that proves to be a member of a cluster.
    async fn any_member(&self) -> Option<&NodeAddress> {
        let secret = self.secret?;
        let standings = join_all(self.peers().map(|url| self.greet(secret, url))).await;
        let mut answers = self.peers().zip(standings);
        answers.find(|(_, it)| matches!(it, Ok(PeerStanding::Member { .. }))).map(|(url, _)| url)
    }

    /// A machine that joins and cannot keep its certificate would leave a dead node in the records at each restart.
    fn check_writable(&self) -> anyhow::Result<()> {
        let written = write_file(&**self.disk, self.meta, WRITE_PROBE, b"");
        let remove = || self.disk.remove(&self.meta.join(WRITE_PROBE));
        written.and_then(|()| runtime::off_the_runtime(remove)).with_context(|| {
            format!("cannot write to {}, so this machine has not joined", self.meta.display())
        })
    }

    async fn wait(&self, secret: &JoinSecret, founder: &NodeAddress) -> anyhow::Result<()> {
        let clock = &self.runtime.clock;
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        let mut attempts = 0;
        let mut logged = (String::new(), Duration::ZERO);
        loop {
            let greetings = join_all(self.peers().map(|url| self.greet(secret, url)));
            let standings = greetings.await;
            let answers: Vec<PeerAnswer<'_>> = self.peers().zip(standings).collect();
            let why = match next_step(&self.reach.url, founder, &answers) {
                NextStep::Found => {
                    self.founding.check()?;
                    tracing::info!("all machines of --join are empty: founding the cluster");
                    return Ok(());
                }
                NextStep::Wait(why) => why,
                NextStep::Join(members) => match self.token(secret, &members).await {
                    Err(why) => why,
                    Ok(token) => {
                        attempts += 1;
                        match become_node(self.disk, self.meta, &token, self.reach, None, None)
                            .await
                        {
                            Ok(node) => {
                                tracing::info!(%node, cluster = %token.cluster, "joined the cluster");
                                return Ok(());
                            }
                            Err(error) if attempts < JOIN_ATTEMPTS_MAX => format!("{error:#}"),
                            Err(error) => return Err(error.context("this machine has not joined")),
                        }
                    }
                },
            };
            if why != logged.0 || clock.monotonic() >= logged.1 + REMIND_AFTER {
                tracing::warn!("waiting for the cluster: {why}");
                logged = (why, clock.monotonic());
            }
            clock.sleep(backoff.next_pause()).await;
        }
    }

    async fn greet(&self, secret: &JoinSecret, url: &NodeAddress) -> Result<PeerStanding, String> {
        let link = net::unverified_join_link(url.clone(), self.runtime.clock.clone());
        let link = link.map_err(|error| error.to_string())?;
        let (hello, nonce) = secret.hello(&*self.runtime.entropy);
        match self.ask(&*link, &hello).await? {
            SecretReply::Standing { standing, proof }
                if secret.verifies_standing(&nonce, &standing, &proof) =>
            {
                Ok(standing)
            }
            other => Err(refusal(&other).to_owned()),
        }
    }

    /// A token from the first of `members` that gives one.
    async fn token(
        &self,
        secret: &JoinSecret,
        members: &[(&NodeAddress, [u8; 32])],
    ) -> Result<Token, String> {
        let mut reasons = Vec::new();
        for &(url, fingerprint) in members {
            let clock = self.runtime.clock.clone();
            let link = net::join_link(url.clone(), Fingerprint(fingerprint), clock);
            let link = link.map_err(|error| error.to_string())?;
            match self.ask(&*link, &secret.token_request(&fingerprint)).await {
                Ok(SecretReply::Token(text)) => {
                    let mut token = text.parse::<Token>().map_err(|error| error.to_string())?;
                    token.addresses = vec![url.clone()];
                    return Ok(token);
                }
                Ok(other) => reasons.push(format!("{url} {}", refusal(&other))),
                Err(why) => reasons.push(format!("{url} {why}")),
            }
        }
        Err(reasons.join("; "))
    }

    async fn ask(&self, link: &dyn Link, request: &SecretRequest) -> Result<SecretReply, String> {
        let request = serde_json::to_vec(request).map_err(|error| error.to_string())?;
        let reply =
            runtime::timeout(&*self.runtime.clock, REQUEST_TIMEOUT, exchange(link, request));
        let reply = reply.await.ok_or("does not answer in time")?;
        let reply = reply.map_err(|error| format!("does not answer ({error})"))?;
        serde_json::from_slice(&reply).map_err(|_| "runs a release without --join".to_owned())
    }
}

fn refusal(reply: &SecretReply) -> &'static str {
    match reply {
        SecretReply::NoSecret => "has no --join-secret",
        SecretReply::WrongSecret => "has another --join-secret",
        SecretReply::RetiredSecret => {
            "refuses this --join-secret, which a banned machine has too: give all machines a new one"
        }
        SecretReply::Unavailable => "cannot admit a machine yet: its log gives the reason",
        SecretReply::Standing { .. } | SecretReply::Token(_) => {
            "does not prove that it has the --join-secret"
        }
    }
}

fn next_step<'a>(
    own: &NodeAddress,
    founder: &NodeAddress,
    answers: &[PeerAnswer<'a>],
) -> NextStep<'a> {
    let (mut members, mut obstacles) = (Vec::new(), Vec::new());
    for (asked, answer) in answers {
        match answer {
            Ok(PeerStanding::Member { fingerprint }) => members.push((*asked, *fingerprint)),
            Ok(PeerStanding::New { url, .. }) if *url != asked.to_string() => obstacles
                .push(format!("{asked} has the --node-url {url}: spell it the same in --join")),
            Ok(PeerStanding::New { founder: theirs, .. }) if *theirs != founder.to_string() => {
                obstacles.push(format!("{asked} has {theirs} first in --join: use one order"));
            }
            Ok(PeerStanding::New { .. }) => {}
            Err(why) => obstacles.push(format!("{asked} {why}")),
        }
    }
    if members.windows(2).any(|pair| matches!(pair, [one, other] if one.1 != other.1)) {
        let urls: Vec<String> = members.iter().map(|(url, _)| url.to_string()).collect();
        let urls = urls.join(", ");
        return NextStep::Wait(format!(
            "{urls} belong to different clusters: list only one in --join"
        ));
    }
    if !members.is_empty() {
        return NextStep::Join(members);
    }
    if own == founder && obstacles.is_empty() {
        return NextStep::Found;
    }
    let rule = format!("{founder} founds it once every machine of --join answers and is empty");
    NextStep::Wait([vec![rule], obstacles].concat().join("; "))
}

/// Answers hellos while this machine waits.
struct WaitingDoor {
    secret: JoinSecret,
    standing: PeerStanding,
}

#[async_trait::async_trait]
impl Join for WaitingDoor {
    async fn join(&self, mut call: Box<dyn Call>) {
        let Ok(Some(message)) = call.receive().await else { return };
        let Ok(SecretRequest::Hello { nonce, proof }) = serde_json::from_slice(&message) else {
            return;
        };
        let reply = match self.secret.verifies_hello(&nonce, &proof) {
            true => self.secret.standing(&nonce, self.standing.clone()),
            false => SecretReply::WrongSecret,
        };
        reply_to(call, &reply).await;
    }
}

/// Checks that a machine may join: it is no node, and has neither metadata nor data.
///
/// # Errors
/// Names what it has.
pub fn check_empty(disk: &Arc<dyn Disk>, data: &[PathBuf], meta: &Path) -> anyhow::Result<()> {
    if let Some(facts) = Facts::at_rest(&**disk, meta, data)? {
        bail!("this machine is node {} of cluster {} already", facts.node, facts.cluster);
    }
    let replicas = data.iter().map(|dir| replica_dir(dir));
    let stores = replicas.chain([single_dir(meta)]).map(|dir| disk.exists(&dir));
    // A marker alone is what an attempt to join has left.
    if stores.collect::<std::io::Result<Vec<bool>>>()?.contains(&true) {
        bail!(
            "{} has the metadata of a cluster of its own: a machine joins with nothing. If you need none of its data, \
             empty its drives and that directory",
            meta.display()
        );
    }
    for dir in data {
        match look_at(disk, dir) {
            Found::Empty => {}
            Found::Unreadable(why) => bail!("{} cannot be read: {why}", dir.display()),
            Found::Drive(_) | Found::Other(_) => {
                bail!("{} is not empty: a machine joins with empty drives", dir.display())
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls() -> [NodeAddress; 3] {
        ["a", "b", "c"].map(|host| format!("grpc://{host}:1").parse().expect("a URL"))
    }

    fn new(url: &NodeAddress, founder: &NodeAddress) -> PeerStanding {
        PeerStanding::New { url: url.to_string(), founder: founder.to_string() }
    }

    fn waits(step: NextStep<'_>, reason: &str) {
        assert!(matches!(&step, NextStep::Wait(why) if why.contains(reason)), "{step:?}");
    }

    #[test]
    fn only_the_first_machine_founds_and_only_when_all_others_are_empty() {
        let [a, b, c] = &urls();
        let first = |of_c| next_step(a, a, &[(b, Ok(new(b, a))), (c, of_c)]);
        assert_eq!(first(Ok(new(c, a))), NextStep::Found);
        waits(first(Err("does not answer".to_owned())), "grpc://c:1 does not answer");
        waits(first(Ok(new(b, a))), "spell it the same");
        waits(first(Ok(new(c, c))), "use one order");
        waits(next_step(b, a, &[(a, Ok(new(a, a))), (c, Ok(new(c, a)))]), "grpc://a:1 founds");
    }

    #[tokio::test]
    async fn an_empty_machine_that_is_to_refill_a_drive_does_not_join() {
        let urls = urls();
        let reach = Reach {
            url: urls[1].clone(),
            listen: None,
            zone: String::new(),
            roles: crate::node::everything(),
            is_ephemeral: false,
        };
        let root = soak::scratch();
        let data = [root.path().join("drive")];
        let disk: Arc<dyn Disk> = Arc::new(runtime::disk::RealDisk);
        let forming = ClusterForming {
            urls: &urls,
            secret: None,
            founding: ClusterFounding::Allowed,
            reach: &reach,
            data: &data,
            accept_empty: &data,
            meta: &root.path().join("meta"),
            disk: &disk,
            runtime: &Runtime::real(),
        };
        let refusal = forming.run().await.expect_err("refused").to_string();
        assert!(refusal.contains("no lost drive was there"), "{refusal}");
    }

    #[tokio::test]
    async fn join_only_refuses_an_empty_founder_and_admits_one_that_brings_a_store() {
        let [url, ..] = urls();
        let reach = Reach {
            url: url.clone(),
            listen: None,
            zone: String::new(),
            roles: crate::node::everything(),
            is_ephemeral: false,
        };
        let root = soak::scratch();
        let meta = root.path().join("meta");
        let disk: Arc<dyn Disk> = Arc::new(runtime::disk::RealDisk);
        let forming = ClusterForming {
            urls: &[url],
            secret: None,
            founding: ClusterFounding::Forbidden,
            reach: &reach,
            data: &[root.path().join("drive")],
            accept_empty: &[],
            meta: &meta,
            disk: &disk,
            runtime: &Runtime::real(),
        };
        let refusal = forming.run().await.expect_err("refused").to_string();
        assert!(refusal.contains("--join-only forbids a new cluster"), "{refusal}");
        disk.create_dir_all(&single_dir(&meta)).expect("a directory");
        forming.run().await.expect("the start goes on");
    }

    #[test]
    fn one_member_is_enough_to_join_but_two_clusters_are_refused() {
        let [a, b, c] = &urls();
        let member = |byte| Ok(PeerStanding::Member { fingerprint: [byte; 32] });
        let step = next_step(a, a, &[(b, Err(String::new())), (c, member(1))]);
        assert_eq!(step, NextStep::Join(vec![(c, [1; 32])]));
        waits(next_step(a, a, &[(b, member(2)), (c, member(1))]), "different clusters");
    }
}
