//! `undercroft site`.

mod text;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use control::site::{
    AddSite, ChangeSite, DiscardKept, GetSiteStatus, KeptCause, ListKept, PairStatus, PromoteSite,
    RecoverKept, RejoinSite, RemoveSite, ReplaceSiteSecret, SiteStatus, SwitchOver,
};
use control::{Operation, SecretUrl};

use super::remote_keys::RemoteKey;
use super::{CallArgs, document};
use crate::meta::confirmed;
use crate::output::{self, WithText, printable};
use crate::values;

/// `site`.
#[derive(Debug, Subcommand)]
pub enum SiteCommand {
    /// Make an empty cluster the standby of this one.
    ///
    /// Tenants, identities, buckets, tables and the definitions of queues then follow to it, and its own access keys stop
    /// working. The command returns when the copy has begun, and can be repeated. See docs/operate/standby.md.
    Add(Box<AddSiteArgs>),
    /// Show the roles, and what a failover would lose.
    Status(CallArgs),
    /// Change the other site's address, or the time to keep deletions.
    Set(SetSiteArgs),
    /// Replace the secret of the pair after a theft.
    ///
    /// Run it at both sites with the same file. The standby does not follow in between, and then catches up.
    Rekey {
        /// File with a secret from `openssl rand -hex 32`, or - for standard input.
        file: PathBuf,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Exchange the roles of two living sites, without a loss.
    ///
    /// Run it at the primary. Writes pause until the standby has everything, and the command returns when that site
    /// takes them.
    Switchover(SwitchoverArgs),
    /// Make this standby the primary, after the loss of the other.
    ///
    /// It refuses while the primary answers. A primary that is only cut off goes on taking writes until it reaches this
    /// site.
    Promote(PromoteArgs),
    /// Make this site a copy of the primary again.
    ///
    /// Run it at a site that was replaced, or at a standby that refuses a restored primary. Objects and items that only
    /// this site has are set aside: see `site kept`.
    Rejoin(AskingArgs),
    /// End the pair at this site, which keeps its data.
    ///
    /// Run it at both sites. Each then takes writes by itself.
    Remove(AskingArgs),
    /// List the buckets, tables, backups and queues that were set aside.
    Kept(CallArgs),
    /// Give a kept bucket, table, backup or queue to its tenant.
    ///
    /// That is the tenant that has its account number, even if it is a new one.
    Recover(RecoverKeptArgs),
    /// Delete a kept bucket, table, backup or queue.
    Discard(DiscardArgs),
}

/// `site add`.
#[derive(Debug, Args)]
pub struct AddSiteArgs {
    /// S3 address of the empty cluster: `https://HOST[:PORT]`.
    #[arg(long, value_name = "URL")]
    to: String,
    /// File with a root key of that cluster, or - for standard input.
    ///
    /// It may hold ID:SECRET, or the output of `key create`. The key is used once, and not stored.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
    /// S3 address at which that cluster reaches this one. [default: this machine's listener]
    #[arg(long, value_name = "URL")]
    own_url: Option<String>,
    /// Time for which the standby keeps a deleted bucket or table. [default: 7d]
    #[arg(long, value_name = "TIME", value_parser = values::long_time)]
    keep_deleted: Option<Duration>,
    #[command(flatten)]
    call: CallArgs,
}

/// `site set`.
#[derive(Debug, Args)]
pub struct SetSiteArgs {
    /// New S3 address of the other site, which must answer there.
    #[arg(long, value_name = "URL", required_unless_present = "keep_deleted")]
    to: Option<String>,
    /// Time for which the standby keeps a deleted bucket or table. Give it at the primary.
    #[arg(long, value_name = "TIME", value_parser = values::long_time)]
    keep_deleted: Option<Duration>,
    #[command(flatten)]
    call: CallArgs,
}

/// A command that says what it gives up, and asks.
#[derive(Debug, Args)]
pub struct AskingArgs {
    /// Do not ask.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    call: CallArgs,
}

/// `site switchover`.
#[derive(Debug, Args)]
pub struct SwitchoverArgs {
    /// Longest pause of writes, after which this site takes them again. [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = values::run_time)]
    timeout: Option<Duration>,
    #[command(flatten)]
    asking: AskingArgs,
}

/// `site promote`.
#[derive(Debug, Args)]
pub struct PromoteArgs {
    /// Promote even a standby whose copy is unfinished, or not known to be readable.
    #[arg(long)]
    accept_incomplete: bool,
    #[command(flatten)]
    asking: AskingArgs,
}

/// `site recover`.
#[derive(Debug, Args)]
pub struct RecoverKeptArgs {
    /// Its id in `site kept`, or its former name.
    id: String,
    /// Its new name. [default: its former one]
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    call: CallArgs,
}

/// `site discard`.
#[derive(Debug, Args)]
pub struct DiscardArgs {
    /// Its id in `site kept`, or its former name.
    id: String,
    #[command(flatten)]
    asking: AskingArgs,
}

impl SiteCommand {
    /// Sends the request to the running server and prints its reply.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let seconds = |time: Option<Duration>| time.map(|time| time.as_secs());
        match self {
            Self::Add(args) => args.run(),
            Self::Status(call) => call.run(GetSiteStatus),
            Self::Set(SetSiteArgs { to, keep_deleted, call }) => call.run(ChangeSite {
                to: to.map(SecretUrl),
                keep_deleted_secs: seconds(keep_deleted),
            }),
            Self::Rekey { file, call } => call
                .run(ReplaceSiteSecret { secret: SecretUrl(document::read_as("secret", &file)?) }),
            Self::Switchover(SwitchoverArgs { timeout, asking }) => {
                let timeout_secs = seconds(timeout).map(|seconds| seconds.max(1));
                asking.run(SwitchOver { timeout_secs }, text::before_switchover)
            }
            Self::Promote(PromoteArgs { accept_incomplete, asking }) => asking
                .run(PromoteSite { accept_incomplete }, |pair| {
                    text::before_promotion(pair, accept_incomplete)
                }),
            Self::Rejoin(asking) => asking.run(RejoinSite, text::before_rejoin),
            Self::Remove(asking) => asking.run(RemoveSite, text::before_removal),
            Self::Kept(call) => call.run(ListKept),
            Self::Recover(RecoverKeptArgs { id, name, call }) => {
                let reply = &call.ask(&RecoverKept { id, name })?;
                let text = format!("Recovered the {} as {}.\n", reply.kind, printable(&reply.name));
                output::print(&WithText { reply, text }, call.json)
            }
            Self::Discard(args) => args.run(),
        }
    }
}

impl AddSiteArgs {
    fn run(self) -> anyhow::Result<()> {
        let key = RemoteKey::of_file(&self.key_file)?.credentials;
        ensure!(key.session_token.is_none(), "give a root key, not a temporary one");
        self.call.run(AddSite {
            to: SecretUrl(self.to),
            own_url: self.own_url.map(SecretUrl),
            access_key: key.access_key_id,
            secret_key: key.secret_access_key,
            keep_deleted_secs: self.keep_deleted.map(|time| time.as_secs()),
        })?;
        output::progress(
            "The other cluster gets the access keys of this one. Its own keys stop working for good, also those of its \
             credentials.json and its settings.",
        );
        Ok(())
    }
}

impl AskingArgs {
    /// `question` refuses an order that the server would refuse, so that no operator agrees in vain.
    fn run(
        self,
        request: impl Operation<Reply = SiteStatus>,
        question: impl Fn(&PairStatus) -> anyhow::Result<text::OrderQuestion>,
    ) -> anyhow::Result<()> {
        let pair = self.call.ask(&GetSiteStatus)?.pair.context(text::NOT_PAIRED)?;
        let text::OrderQuestion { consequences, question } = question(&pair)?;
        consequences.iter().for_each(|line| output::progress(&printable(line)));
        self.require_consent(question)?;
        self.call.run(request)
    }

    fn require_consent(&self, question: &str) -> anyhow::Result<()> {
        ensure!(self.yes || confirmed(question)?, "nothing was changed");
        Ok(())
    }
}

impl DiscardArgs {
    fn run(self) -> anyhow::Result<()> {
        let Self { id, asking } = self;
        let all = asking.call.ask(&ListKept)?.kept;
        let mut named: Vec<_> =
            all.iter().filter(|kept| kept.id == id || kept.name == id).collect();
        if named.iter().any(|kept| kept.cause != KeptCause::Removed) {
            named.retain(|kept| kept.cause != KeptCause::Removed);
        }
        ensure!(!named.is_empty(), "nothing named {id:?} is kept here: see `undercroft site kept`");
        let found = named.iter().find(|kept| kept.id == id || named.len() == 1);
        let found = found.with_context(|| {
            format!("several things named {id:?} are kept: give an id from `undercroft site kept`")
        })?;
        output::progress(&printable(&text::before_discarding(found)));
        asking.require_consent("Delete it?")?;
        let reply = &asking.call.ask(&DiscardKept { id: found.id.clone() })?;
        let text = format!("Discarded the {} {}.\n", reply.kind, printable(&reply.name));
        output::print(&WithText { reply, text }, asking.call.json)
    }
}
