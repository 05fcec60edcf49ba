//! `undercroft access`.

use std::fmt::{self, Write as _};

use clap::{Args, Subcommand};
use control::accounting::access::{
    AccessFilter, AdviceReport, GetTierAdvice, IdlePrefix, IdleReport, ListIdlePrefixes,
    ListTopObjects, PrefixMove, ReadObject, TopReport,
};
use types::units::ByteSize;

use super::CallArgs;
use super::tables::{Row, columns, readable};
use crate::output::{Render, cell, printable};

/// `access`.
#[derive(Debug, Subcommand)]
pub enum AccessCommand {
    /// List the most read objects.
    Top(AccessArgs),
    /// List the largest prefixes without recent reads.
    Idle(IdleArgs),
    /// Print lifecycle rules that make idle prefixes cheaper.
    Advice {
        /// Target storage class. [default: the cheapest that has drives and needs no restore]
        #[arg(long, value_name = "CLASS")]
        class: Option<String>,
        #[command(flatten)]
        idle: IdleArgs,
    },
}

/// The prefixes that count as idle.
#[derive(Debug, Args)]
pub struct IdleArgs {
    /// Days without a read. [default: 30]
    #[arg(long, value_name = "N")]
    days: Option<u16>,
    #[command(flatten)]
    buckets: AccessArgs,
}

/// The buckets that a command covers.
#[derive(Debug, Args)]
pub struct AccessArgs {
    /// Tenant name or account id. [default: all tenants]
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    /// Show only this bucket.
    #[arg(long, value_name = "BUCKET")]
    bucket: Option<String>,
    /// Show at most this many entries. [default: 20]
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    #[command(flatten)]
    call: CallArgs,
}

impl AccessArgs {
    fn run<O>(self, request: impl FnOnce(AccessFilter) -> O) -> anyhow::Result<()>
    where
        O: control::Operation<Reply: Render>,
    {
        let Self { tenant, bucket, limit, call } = self;
        call.run(request(AccessFilter { tenant, bucket, limit }))
    }
}

impl AccessCommand {
    /// Sends the request to the running server and prints its reply.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Top(buckets) => buckets.run(|filter| ListTopObjects { filter }),
            Self::Idle(IdleArgs { days, buckets }) => {
                buckets.run(|filter| ListIdlePrefixes { filter, days })
            }
            Self::Advice { class, idle: IdleArgs { days, buckets } } => {
                buckets.run(|filter| GetTierAdvice { filter, days, class })
            }
        }
    }
}

columns!(ReadObject: reads, reads_max, bucket, key);
columns!(IdlePrefix: size_bytes, objects, idle_days, last_write_ms, bucket, prefix);

impl Render for TopReport {
    fn render(&self, out: &mut String) -> fmt::Result {
        self.objects.render(out)?;
        match self.objects.is_empty() {
            true => writeln!(out, "No object was read often enough to be listed.")?,
            false => writeln!(
                out,
                "\nEach count lies between READS and READS_MAX, and halves once a day."
            )?,
        }
        write_notes(&self.notes, out)
    }
}

impl Render for IdleReport {
    fn render(&self, out: &mut String) -> fmt::Result {
        self.prefixes.render(out)?;
        if self.prefixes.is_empty() {
            writeln!(out, "No prefix is known to be idle.")?;
        }
        write_notes(&self.notes, out)
    }
}

impl Render for AdviceReport {
    fn render(&self, out: &mut String) -> fmt::Result {
        let Self { class, tier, currency, .. } = self;
        if self.buckets.is_empty() {
            writeln!(out, "No idle prefix needs a rule that moves it to {class}.")?;
            return write_notes(&self.notes, out);
        }
        if self.needs_restore {
            writeln!(
                out,
                "Warning: {class} is an archive. Reads of a moved object fail until a client restores it.\n"
            )?;
        }
        let saves = if self.setup.is_some() { "would save" } else { "saves" };
        for advice in &self.buckets {
            for PrefixMove { prefix, idle_days, objects, size_bytes, monthly_saving } in
                &advice.moves
            {
                let (bucket, prefix, size) =
                    (&advice.bucket, printable(prefix), ByteSize(*size_bytes));
                writeln!(
                    out,
                    "Moving {bucket}/{prefix} to {tier} ({class}) {saves} {monthly_saving} {currency} a month."
                )?;
                writeln!(
                    out,
                    "  size: {size}, objects: {objects}, days without a read: {idle_days}"
                )?;
            }
            if let Some(command) = &advice.command {
                writeln!(
                    out,
                    "Run this with a key of the bucket's owner. It includes the bucket's present rules.\n\n{command}"
                )?;
            }
            writeln!(out)?;
        }
        write_notes(self.setup.iter().chain(&self.notes), out)
    }
}

fn write_notes<'a>(notes: impl IntoIterator<Item = &'a String>, out: &mut String) -> fmt::Result {
    notes.into_iter().try_for_each(|note| writeln!(out, "{note}"))
}
