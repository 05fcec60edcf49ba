//! `undercroft replicate`.

use std::fmt::{self, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use control::SecretUrl;
use control::buckets::links::{
    AddLink, FetchLink, LinkComparison, LinkDifference, LinkInfo, ListLinks, ParkedChange,
    RemoveLink, ResyncLink, VerifyLink,
};
use runtime::{Clock as _, RealClock};
use types::units::{ByteSize, TimeSpan};

use super::CallArgs;
use super::remote_keys::RemoteKey;
use super::tables::{Row, columns, readable, table};
use crate::output::{self, Render, cell, printable};
use crate::process;

/// `verify` counts further differences without listing them.
const LISTED_MAX: usize = 1000;
/// How often `fetch` asks for the progress.
const POLL: Duration = Duration::from_millis(500);

/// `replicate`.
#[derive(Debug, Subcommand)]
pub enum ReplicateCommand {
    /// Copy a bucket to another server, from now on.
    ///
    /// Creates the target's bucket, enables versioning on both sides, tests the key, and sends the existing versions.
    /// For both directions, run it on each site.
    Add(Box<AddLinkArgs>),
    /// List the targets and their backlog.
    List(CallArgs),
    /// Show the parked changes, the refill and the last comparison.
    Status(LinkStatusArgs),
    /// Compare a bucket with its target.
    ///
    /// Compares ids, dates, sizes, ETags, headers, tags and locks. Exits with 1 if a version differs.
    Verify(LinkArgs),
    /// Send every version that the target lacks.
    Resync(ResyncArgs),
    /// Bring lost and later versions back from the target.
    ///
    /// Refills the versions whose bytes are lost here, and fetches those that were written after a restored backup.
    /// Waits for the end, and exits with 1 if a version has not come back. The work goes on if you interrupt the command.
    Fetch(LinkArgs),
    /// End the replication; the target keeps its replicas.
    Remove(LinkArgs),
}

/// One link.
#[derive(Debug, Args)]
pub struct LinkArgs {
    /// Bucket on this site.
    bucket: String,
    /// Name of the target, if the bucket has several. [default: the name of its bucket]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    call: CallArgs,
}

/// `replicate status`.
#[derive(Debug, Args)]
pub struct LinkStatusArgs {
    /// Bucket on this site. [default: all]
    bucket: Option<String>,
    #[command(flatten)]
    call: CallArgs,
}

/// `replicate add`.
#[derive(Debug, Args)]
pub struct AddLinkArgs {
    /// Target: `https://HOST[:PORT]/BUCKET`.
    #[arg(long, value_name = "URL")]
    to: String,
    /// File with a key of the target, or - for standard input.
    ///
    /// It may hold ID:SECRET, the output of `key create`, or one profile of an AWS credentials file. With --replace, the
    /// target keeps its key if you leave this out.
    #[arg(long, value_name = "FILE", required_unless_present = "replace")]
    key_file: Option<PathBuf>,
    /// Copy only keys that begin with this.
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// Keep versions at the target when a client deletes them for good.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    keep_deleted: Option<bool>,
    /// Leave out the versions that exist now.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    only_new: Option<bool>,
    /// Most bytes a second, such as 20MB; 0 for no limit.
    #[arg(long, value_name = "SIZE")]
    bandwidth: Option<ByteSize>,
    /// Storage class of the replicas. [default: that of the target's bucket]
    #[arg(long, value_name = "CLASS")]
    class: Option<String>,
    /// Region of the target. [default: this cluster's]
    #[arg(long, value_name = "REGION")]
    region: Option<String>,
    /// Kind of the target's server. [default: by its answer]
    #[arg(long, value_name = "KIND", value_parser = ["undercroft", "minio", "s3"])]
    kind: Option<String>,
    /// Change an existing target. It keeps the options that you leave out.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    link: LinkArgs,
}

/// `replicate resync`.
#[derive(Debug, Args)]
pub struct ResyncArgs {
    /// Also send the versions that were deleted at the target.
    #[arg(long)]
    revive: bool,
    #[command(flatten)]
    link: LinkArgs,
}

impl ReplicateCommand {
    /// Sends the request to the running server and prints its reply.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Add(args) => args.run(),
            Self::List(call) => call.run(ListLinks),
            Self::Status(args) => status(&args),
            Self::Verify(link) => verify(&link),
            Self::Fetch(link) => fetch(&link),
            Self::Resync(ResyncArgs { revive, link: LinkArgs { bucket, name, call } }) => {
                call.run(ResyncLink { bucket, name, revives: revive })
            }
            Self::Remove(LinkArgs { bucket, name, call }) => {
                let removed = call.ask(&RemoveLink { bucket, name })?;
                if call.json {
                    return output::print(&removed, true);
                }
                let LinkInfo { bucket, url, backlog, failed, .. } = removed;
                let unsent = backlog.pending + failed;
                let unsent = if unsent > 0 {
                    format!(" {unsent} changes were not sent.")
                } else {
                    String::new()
                };
                output::write(
                    format!("Ended the replication of {bucket} to {url}.{unsent}\n").as_bytes(),
                )
            }
        }
    }
}

impl AddLinkArgs {
    fn run(self) -> anyhow::Result<()> {
        let key = self.key_file.as_deref().map(RemoteKey::of_file).transpose()?;
        let credentials = key.as_ref().map(|key| &key.credentials);
        let session_token = credentials.and_then(|it| it.session_token.clone());
        if session_token.is_some() {
            eprintln!(
                "undercroft: this key is temporary. Before it expires, give a new one with --replace"
            );
        }
        self.link.call.run(AddLink {
            bucket: self.link.bucket,
            url: SecretUrl(self.to),
            access_key_id: credentials.map(|it| it.access_key_id.clone()),
            secret_access_key: credentials.map(|it| SecretUrl(it.secret_access_key.clone())),
            session_token: session_token.map(SecretUrl),
            name: self.link.name,
            region: self.region.or(key.and_then(|key| key.region)),
            kind: serde_json::from_value(self.kind.into())?,
            prefix: self.prefix,
            class: self.class,
            bandwidth: self.bandwidth.map(|limit| limit.0),
            keeps_deleted: self.keep_deleted,
            only_new: self.only_new,
            replace: self.replace,
        })
    }
}

fn status(LinkStatusArgs { bucket, call }: &LinkStatusArgs) -> anyhow::Result<()> {
    let mut links = call.ask(&ListLinks)?;
    if let Some(bucket) = bucket {
        links.retain(|link| link.bucket == *bucket);
        ensure!(
            !links.is_empty(),
            "the bucket {bucket} has no target: `undercroft replicate list` shows the targets"
        );
    }
    if call.json || links.is_empty() {
        return output::print(&links, call.json);
    }
    let sections: Result<Vec<_>, _> = links.iter().map(describe).collect();
    output::write(sections?.join("\n").as_bytes())
}

fn describe(link: &LinkInfo) -> Result<String, fmt::Error> {
    let LinkInfo { bucket, url, state, parked, backlog, .. } = link;
    let mut out =
        format!("{bucket} to {url}: {state}; {} pending, {parked} parked.\n", backlog.pending);
    if let Some(cause) = &backlog.error {
        writeln!(out, "It fails: {}", cell(cause))?;
    }
    if link.failed > *parked {
        writeln!(
            out,
            "An earlier release has given up {} changes: run `undercroft replicate resync {bucket}`.",
            link.failed
        )?;
    }
    for line in link.recovery_summary() {
        writeln!(out, "Note: {}.", printable(&line))?;
    }
    table(&link.parked_changes, &mut out)?;
    if *parked > link.parked_changes.len() as u64 {
        writeln!(out, "`undercroft replicate verify {bucket}` lists more.")?;
    }
    let Some(last) = &link.comparison else {
        return Ok(out + "No background comparison has ended yet.\n");
    };
    let ended = types::UnixMillis(last.ended_ms).to_rfc3339_seconds().unwrap_or_default();
    writeln!(
        out,
        "The last comparison ended at {ended}: {} versions, {} sent again, {} in doubt.",
        last.compared, last.sent, last.in_doubt
    )?;
    for doubt in &last.doubts {
        writeln!(out, "  {}", cell(doubt))?;
    }
    Ok(out)
}

fn fetch(LinkArgs { bucket, name, call }: &LinkArgs) -> anyhow::Result<()> {
    let mut link = call.ask(&FetchLink { bucket: bucket.clone(), name: name.clone() })?;
    let mut shown = String::new();
    let timers = process::single_thread()?;
    let clock = RealClock::new();
    while link.is_recovering() {
        let line = fetch_progress(&link);
        if line != shown {
            output::progress(&line);
            shown = line;
        }
        timers.block_on(clock.sleep(POLL));
        let mut links = call.ask(&ListLinks)?.into_iter();
        let found = links.find(|it| it.bucket == link.bucket && it.name == link.name);
        link = found.context("the target was removed during the fetch")?;
    }
    if call.json {
        output::print(&link, true)?;
    } else {
        let notes = link.recovery_notes.iter().map(|note| format!("Note: {}.\n", printable(note)));
        let text = format!("Done: {}.\n{}", fetch_progress(&link), String::from_iter(notes));
        output::write(text.as_bytes())?;
    }
    let unfilled = link.refill.map_or(0, |it| it.unavailable + it.offline);
    let left = unfilled + link.check.map_or(0, |it| it.unfetched + it.too_old);
    ensure!(left == 0, "versions that have not come back: {left}; repeat this after a remedy");
    Ok(())
}

fn fetch_progress(link: &LinkInfo) -> String {
    let refilled = link.refill.as_ref().map_or(0, |it| it.refilled);
    let remaining = link.refill.as_ref().map_or(0, |it| it.remaining);
    let fetched = link.check.as_ref().map_or(0, |it| it.fetched);
    let pause = link.recovery_error().map(|cause| format!("; it pauses: {}", printable(cause)));
    let pause = pause.unwrap_or_default();
    format!("{refilled} versions refilled, {remaining} to go, {fetched} later ones fetched{pause}")
}

fn verify(LinkArgs { bucket, name, call }: &LinkArgs) -> anyhow::Result<()> {
    let (mut all, mut differing, mut pages) = (LinkComparison::default(), 0, 0);
    loop {
        let page = call.ask(&VerifyLink {
            bucket: bucket.clone(),
            name: name.clone(),
            after: all.next.take(),
        })?;
        (differing, pages) = (differing + page.differences.len(), pages + 1);
        all.differences
            .extend(page.differences.into_iter().take(LISTED_MAX - all.differences.len()));
        if pages == 1 {
            all.exclusions = page.exclusions;
        }
        all.omissions.extend(page.omissions.into_iter().take(LISTED_MAX - all.omissions.len()));
        (all.compared, all.is_behind, all.next) =
            (all.compared + page.compared, all.is_behind || page.is_behind, page.next);
        if all.next.is_none() {
            break;
        }
        if pages % 20 == 0 {
            output::progress(&format!("compared {} versions; {differing} differ", all.compared));
        }
    }
    output::print(&all, call.json)?;
    let remedy = match all.is_behind {
        true => {
            "the link still has work: see `undercroft replicate list`, and verify again".to_owned()
        }
        false => format!(
            "`undercroft replicate resync {bucket}` sends what the target lacks, except with SSE-C. Add --revive for \
             what it has deleted or expired. `undercroft replicate fetch {bucket}` brings back what this site has lost"
        ),
    };
    ensure!(differing == 0, "versions that differ: {differing}; {remedy}");
    Ok(())
}

columns!(LinkDifference: key, version, difference);
columns!(ParkedChange: key, version, change, cause);

impl Render for LinkComparison {
    fn render(&self, out: &mut String) -> fmt::Result {
        table(self.differences.iter().chain(&self.omissions), out)?;
        let verdict = if !self.differences.is_empty() {
            ""
        } else if !self.omissions.is_empty() {
            "; the rules or the kind of the target allow the differences above"
        } else if self.exclusions.is_empty() {
            "; both sides are equal"
        } else {
            "; none of them differs"
        };
        writeln!(out, "Compared {} versions{verdict}.", self.compared)?;
        self.exclusions.iter().try_for_each(|what| writeln!(out, "Not compared: {what}."))
    }
}

impl Row for LinkInfo {
    fn cells(&self) -> Vec<(&'static str, String)> {
        vec![
            ("bucket", cell(&self.bucket)),
            ("name", cell(&self.name)),
            ("target", cell(&self.url)),
            ("kind", cell(&self.kind)),
            ("prefix", cell(&Some(self.prefixes.join(" ")).filter(|it| !it.is_empty()))),
            ("deleted_versions", if self.keeps_deleted { "kept" } else { "deleted" }.to_owned()),
            ("state", cell(&self.state)),
            ("pending", cell(&self.backlog.pending)),
            ("lag", TimeSpan::from_secs(self.backlog.lag_s).to_string()),
            ("scanned", cell(&self.scanned)),
            ("failed", cell(&self.failed)),
            ("parked", cell(&self.parked)),
            ("bandwidth", cell(&self.bandwidth.map(|limit| format!("{}/s", ByteSize(limit))))),
        ]
    }

    fn warning(&self) -> Option<String> {
        let link = format!("the replication of {} to {}", self.bucket, self.url);
        let failure =
            self.backlog.error.as_ref().map(|cause| format!("{link} fails: {}", cell(cause)));
        let refusal = self
            .last_failure
            .as_ref()
            .map(|example| format!("{link} has refused changes, such as {}", cell(example)));
        let unversioned =
            format!("{} keeps no versions, so deletes and overwrites there are final", self.url);
        let recovery = self.recovery_notes.first().map(|note| printable(note));
        failure
            .or(recovery)
            .or(refusal)
            .or(self.doubt_note())
            .or(self.is_unversioned.then_some(unversioned))
    }
}

impl Render for LinkInfo {
    fn render(&self, out: &mut String) -> fmt::Result {
        table([self], out)?;
        if self.kind == "s3" {
            writeln!(out, "\nThis target makes its own version ids and dates.")?;
        }
        if self.is_unversioned {
            writeln!(out, "It keeps no versions, so deletes and overwrites there are final.")?;
        }
        writeln!(out, "\n`undercroft replicate list` shows the progress.")
    }
}
