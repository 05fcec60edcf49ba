//! `undercroft replicate`.

use std::fmt::{self, Write as _};
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use control::buckets::links::{
    AddLink, LinkComparison, LinkDifference, LinkInfo, ListLinks, RemoveLink, ResyncLink,
    VerifyLink,
};
use control::metadata::SecretUrl;
use types::units::{ByteSize, TimeSpan};

use super::CallArgs;
use super::document::read_as;
use super::tables::{Row, columns, readable, table};
use crate::output::{self, Render, cell};

/// `verify` counts further differences without listing them.
const LISTED_MAX: usize = 1000;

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
    /// Compare a bucket with its target.
    ///
    /// Compares ids, dates, sizes, ETags, tags and locks. Exits with 1 if a version differs.
    Verify(LinkArgs),
    /// Send every version that the target lacks.
    Resync(ResyncArgs),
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

/// `replicate add`.
#[derive(Debug, Args)]
pub struct AddLinkArgs {
    /// Target: `https://HOST[:PORT]/BUCKET`.
    #[arg(long, value_name = "URL")]
    to: String,
    /// File with a key of the target, or - for standard input.
    ///
    /// It may hold ID:SECRET, the output of `key create`, or the two lines of an AWS credentials file.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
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
            Self::Verify(link) => verify(&link),
            Self::Resync(ResyncArgs { revive, link: LinkArgs { bucket, name, call } }) => {
                call.run(ResyncLink { bucket, name, revives: revive })
            }
            Self::Remove(LinkArgs { bucket, name, call }) => {
                let removed = call.ask(&RemoveLink { bucket, name })?;
                if call.json {
                    return output::print(&removed, true);
                }
                let LinkInfo { bucket, url, backlog, .. } = removed;
                let unsent = if backlog.pending > 0 {
                    format!(" {} changes were not sent.", backlog.pending)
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
        let (access_key_id, secret) = read_key(&self.key_file)?;
        self.link.call.run(AddLink {
            bucket: self.link.bucket,
            url: SecretUrl(self.to),
            access_key_id,
            secret_access_key: SecretUrl(secret),
            name: self.link.name,
            region: self.region,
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

/// The id and the secret in a file.
pub(crate) fn read_key(file: &std::path::Path) -> anyhow::Result<(String, String)> {
    parse_key(&read_as("key", file)?).with_context(|| {
        format!(
            "{} must hold exactly one key: ID:SECRET, or the output of `undercroft key create`",
            file.display()
        )
    })
}

/// Finds the id and the secret under their usual names, in JSON, INI, shell or plain text.
fn parse_key(text: &str) -> Option<(String, String)> {
    let lines =
        text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let lines = Vec::from_iter(lines);
    let fields = lines
        .iter()
        .flat_map(|line| line.split(['{', ',', '}']))
        .filter_map(|it| it.split_once([':', '=']));
    let (mut ids, mut secrets) = (Vec::new(), Vec::new());
    for (name, value) in fields {
        let name = name.to_ascii_lowercase().replace(|it: char| !it.is_ascii_alphabetic(), "");
        let value = value.trim().trim_matches(['"', '\'']).to_owned();
        match name.trim_start_matches("export").trim_start_matches("aws") {
            "accesskey" | "accesskeyid" | "miniorootuser" => ids.push(value),
            "secretkey" | "secretaccesskey" | "miniorootpassword" => secrets.push(value),
            _ => {}
        }
    }
    let (id, secret) = match (&ids[..], &secrets[..], &lines[..]) {
        ([id], [secret], _) => (id.as_str(), secret.as_str()),
        ([], [], [line]) => line.split_once([':', ' ', '\t'])?,
        ([], [], [id, secret]) => (*id, *secret),
        _ => return None,
    };
    let (id, secret) = (id.trim().to_owned(), secret.trim().to_owned());
    (!id.is_empty() && !id.contains([':', ' ']) && !secret.is_empty()).then_some((id, secret))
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
            "`undercroft replicate resync {bucket}` sends what the target lacks, except with SSE-C"
        ),
    };
    ensure!(differing == 0, "versions that differ: {differing}; {remedy}");
    Ok(())
}

columns!(LinkDifference: key, version, difference);

impl Render for LinkComparison {
    fn render(&self, out: &mut String) -> fmt::Result {
        table(&self.differences, out)?;
        let verdict = if self.differences.is_empty() { "; both sides are equal" } else { "" };
        writeln!(out, "Compared {} versions{verdict}.", self.compared)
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
            ("bandwidth", cell(&self.bandwidth.map(|limit| format!("{}/s", ByteSize(limit))))),
        ]
    }

    fn warning(&self) -> Option<String> {
        let link = format!("the replication of {} to {}", self.bucket, self.url);
        let failure =
            self.backlog.error.as_ref().map(|cause| format!("{link} fails: {}", cell(cause)));
        failure
            .or_else(|| Some(format!("{link} last gave up {}", cell(self.last_failure.as_ref()?))))
    }
}

impl Render for LinkInfo {
    fn render(&self, out: &mut String) -> fmt::Result {
        table([self], out)?;
        if self.kind == "s3" {
            writeln!(out, "\nThis target makes its own version ids and dates.")?;
        }
        writeln!(out, "\n`undercroft replicate list` shows the progress.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_as_people_save_it() {
        for text in [
            "ID:s/e+c=\n",
            "# west\r\nID s/e+c=\r\n",
            "ID\ns/e+c=",
            "[west]\naws_access_key_id = ID\naws_secret_access_key = s/e+c=\n",
            "export AWS_ACCESS_KEY_ID='ID'\nexport AWS_SECRET_ACCESS_KEY=\"s/e+c=\"",
            r#"{"tenant":"1","access_key_id":"ID","secret_access_key":"s/e+c=","bearer_token":"t"}"#,
            "Tenant:  1\nAccess key:  ID\nSecret access key:  s/e+c=\n\nKeep them now: they cannot be shown again.",
        ] {
            assert_eq!(parse_key(text), Some(("ID".to_owned(), "s/e+c=".to_owned())), "{text}");
        }
        for text in [
            "",
            "ID",
            "aws_access_key_id = ID",
            "accessKey=A\nsecretKey=a\naccessKey=B\nsecretKey=b",
        ] {
            assert_eq!(parse_key(text), None, "{text}");
        }
    }
}
