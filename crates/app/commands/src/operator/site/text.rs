//! The status of a pair in words, and the consequences that each order names before it asks.

use std::fmt::{self, Write as _};

use anyhow::{bail, ensure};
use control::site::{
    CopyProgress, CopyStateName, CopyStatus, KeptCause, KeptInfo, KeptList, OrderRefusal,
    PairStatus, PartStatus, RoleName, Shortfall, SiteStatus,
};
use types::units::TimeSpan;

use crate::operator::tables::{Row, columns, readable, table};
use crate::output::{Render, cell, printable};

pub(super) const NOT_PAIRED: &str =
    "this site is not paired: `undercroft site add` gives it a standby";

/// The lines that an operator reads before an order, and the question.
pub(super) struct OrderQuestion {
    pub(super) consequences: Vec<String>,
    pub(super) question: &'static str,
}

fn role_text(role: RoleName) -> &'static str {
    match role {
        RoleName::Primary => "the primary",
        RoleName::HandingOver => "handing over",
        RoleName::Standby => "the standby",
        RoleName::TakingOver => "taking over",
        RoleName::Replaced => "replaced",
    }
}

/// Never less than `ms`, unlike the usual text of a time.
fn loss_text(ms: u64) -> String {
    let seconds = ms.div_ceil(1000).max(1);
    match seconds {
        1 => "1 second".to_owned(),
        ..600 => format!("{seconds} seconds"),
        600..36_000 => format!("{} minutes", seconds.div_ceil(60)),
        _ => format!("{} hours", seconds.div_ceil(3600)),
    }
}

fn list(heading: &str, entries: &[Shortfall]) -> Vec<String> {
    let heading = entries.first().map(|_| heading.to_owned());
    heading.into_iter().chain(entries.iter().map(|entry| format!("  * {entry}"))).collect()
}

/// Whether every part has arrived once. The loss is unknown all the same while the copy is not readable.
fn has_arrived(pair: &PairStatus) -> bool {
    pair.parts.iter().all(|part| part.loss_ms.is_some())
}

fn copy_text(CopyStatus { state, evidence, age_ms }: &CopyStatus) -> String {
    let age = loss_text(*age_ms);
    match state {
        CopyStateName::Readable => {
            format!("The standby's objects are readable: {evidence}, at most {age} ago.")
        }
        CopyStateName::Lost => format!("Objects of the standby cannot be read: {evidence}."),
        CopyStateName::Unknown => {
            format!("Whether the standby can read its objects is unknown: {evidence}.")
        }
    }
}

fn leads(role: RoleName) -> bool {
    !matches!(role, RoleName::Standby | RoleName::Replaced)
}

pub(super) fn before_switchover(pair: &PairStatus) -> anyhow::Result<OrderQuestion> {
    ensure!(leads(pair.role), OrderRefusal::NotPrimary);
    let url = &pair.other.url;
    let mut consequences = vec![format!(
        "Writes pause until {url} has everything. That site then takes them, and this one serves only reads."
    )];
    consequences.extend(list("These stay at this site, and are kept:", &pair.left_behind));
    consequences.extend(list("These wait at the other site:", &pair.waiting_at_standby));
    consequences.push("Temporary keys and sign-ins of this site do not work there.".to_owned());
    Ok(OrderQuestion { consequences, question: "Exchange the roles?" })
}

pub(super) fn before_promotion(
    pair: &PairStatus,
    accepts_incomplete: bool,
) -> anyhow::Result<OrderQuestion> {
    let url = &pair.other.url;
    if matches!(pair.role, RoleName::Primary | RoleName::HandingOver) {
        bail!(OrderRefusal::AlreadyPrimary);
    }
    ensure!(
        !pair.other.role.is_some_and(leads) || pair.refuses_primary,
        OrderRefusal::PrimaryAnswers
    );
    let mut consequences = vec![match (pair.loss_ms, pair.role) {
        (_, RoleName::Replaced) => {
            format!("This gives up all that {url} has taken since it replaced this site.")
        }
        _ if pair.refuses_primary => {
            format!(
                "This keeps this site's data, and gives up all that {url} has taken since it went back."
            )
        }
        (Some(ms), _) => format!(
            "This gives up at most the writes that {url} has taken in the last {}.",
            loss_text(ms)
        ),
        (None, RoleName::Standby) if has_arrived(pair) => {
            let oldest_ms = pair.parts.iter().filter_map(|part| part.loss_ms).max().unwrap_or(0);
            format!(
                "This gives up the writes that {url} has taken in the last {}, and may give up older ones.",
                loss_text(oldest_ms)
            )
        }
        (None, RoleName::Standby) if !accepts_incomplete => bail!(
            "this site has no whole copy, so what it lacks is unknown; --accept-incomplete promotes it all the same"
        ),
        (None, _) => {
            "This site may have no whole copy: any bucket, table or key may be missing.".to_owned()
        }
    }];
    if pair.role == RoleName::Standby && pair.copy.state != CopyStateName::Readable {
        consequences.push(copy_text(&pair.copy));
    }
    consequences.extend(list("This site also lacks:", &pair.missing));
    if pair.role == RoleName::Standby {
        consequences.extend(list("These exist only at the other site:", &pair.left_behind));
    }
    if let Some(error) = &pair.other.error {
        consequences.push(format!(
            "WARNING: {url} may only be cut off ({error}). It then goes on taking writes until it reaches this site, \
             and those are set aside. Stop it, or keep its clients away."
        ));
    }
    Ok(OrderQuestion { consequences, question: "Make this site the primary?" })
}

pub(super) fn before_rejoin(pair: &PairStatus) -> anyhow::Result<OrderQuestion> {
    ensure!(!leads(pair.role), OrderRefusal::IsPrimary);
    let follows = pair.role == RoleName::Standby && !pair.refuses_primary;
    ensure!(!follows || !pair.other.role.is_some_and(leads), OrderRefusal::Follows);
    let mut consequences = vec![
        format!("This site becomes a copy of {}.", pair.other.url),
        "Objects, items and queues that only this site has are set aside: `undercroft site kept` lists them.".to_owned(),
        "Tenants, identities and settings take the state of the other site, so a key that was revoked only here works again."
            .to_owned(),
    ];
    if pair.role == RoleName::Replaced {
        consequences.extend(list("These have not reached the other site:", &pair.left_behind));
    }
    Ok(OrderQuestion { consequences, question: "Rejoin?" })
}

pub(super) fn before_removal(pair: &PairStatus) -> anyhow::Result<OrderQuestion> {
    let url = &pair.other.url;
    let mut consequences = vec![if leads(pair.role) {
        format!(
            "This site loses its standby. {url} keeps its copy and today's keys, and learns of no later revocation."
        )
    } else {
        format!(
            "This site stops following {url}, learns of no later revocation, and takes writes by itself."
        )
    }];
    if !leads(pair.role) && pair.loss_ms.is_none() {
        consequences.push("Its copy is not whole.".to_owned());
    }
    consequences
        .push("All that `undercroft site kept` lists stays until you discard it.".to_owned());
    consequences
        .push("The two cannot be paired again, because a new standby must be empty.".to_owned());
    Ok(OrderQuestion { consequences, question: "End the pair?" })
}

pub(super) fn before_discarding(kept: &KeptInfo) -> String {
    let KeptInfo { kind, name, account, .. } = kept;
    let cause = match kept.cause {
        KeptCause::Deleted => "was deleted at the primary",
        KeptCause::Unsent => "has changes or bytes that the other site lacks",
        KeptCause::Removed => {
            return format!(
                "These versions were removed from the bucket {name} of tenant {account} lately. If that bucket is \
                 deleted next, `undercroft site recover` cannot bring them back."
            );
        }
    };
    format!("The {kind} {name} of tenant {account} {cause}. This is its only copy.")
}

impl Render for SiteStatus {
    fn render(&self, out: &mut String) -> fmt::Result {
        let Some(pair) = &self.pair else { return writeln!(out, "This site is not paired.") };
        let url = &pair.other.url;
        let mut lines =
            vec![format!("This site is {} (epoch {}).", role_text(pair.role), pair.epoch)];
        lines.push(match (pair.other.role, &pair.other.error) {
            (Some(role), _) => format!("{url} is {}.", role_text(role)),
            (None, error) => format!(
                "The role of {url} is unknown: {}.",
                error.as_deref().unwrap_or("no answer")
            ),
        });
        lines.push(match pair.loss_ms {
            Some(ms) => {
                format!("A failover would lose at most the writes of the last {}.", loss_text(ms))
            }
            None if has_arrived(pair) => "The loss of a failover is unknown.".to_owned(),
            None => "No standby has a whole copy, so the loss of a failover is unknown.".to_owned(),
        });
        lines.extend(pair.parts.iter().map(part_line));
        lines.extend(has_arrived(pair).then(|| copy_text(&pair.copy)));
        lines.extend(list("The standby lacks:", &pair.missing));
        lines.extend(list("These stay where they are:", &pair.left_behind));
        lines.extend(list("These wait at the standby:", &pair.waiting_at_standby));
        let keep_deleted = TimeSpan::from_secs(pair.keep_deleted_secs);
        lines.push(format!("The standby keeps deleted buckets and tables for {keep_deleted}."));
        lines.extend(pair.problems.iter().map(|problem| format!("Problem: {problem}.")));
        lines.iter().try_for_each(|line| writeln!(out, "{}", printable(line)))
    }
}

fn part_line(PartStatus { name, loss_ms, copying, error }: &PartStatus) -> String {
    let behind = loss_ms.map(|ms| format!("at most {} behind", loss_text(ms)));
    let copying = copying.as_ref().map(|CopyProgress { unit, done, total }| match total {
        Some(total) => format!("copying, {done} of {total} {unit}"),
        None => format!("copying, {done} {unit}"),
    });
    let state = (behind.is_none() && copying.is_none()).then(|| "not copied yet".to_owned());
    let facts = Vec::from_iter([behind, copying, state, error.clone()].into_iter().flatten());
    format!("  {name:8} {}", facts.join("; "))
}

columns!(KeptInfo: id, kind, name, account, cause, size_bytes, kept_at_ms, expires_at_ms);

impl Render for KeptList {
    fn render(&self, out: &mut String) -> fmt::Result {
        if self.kept.is_empty() {
            return writeln!(out, "This site has set nothing aside.");
        }
        table(&self.kept, out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_loss_rounds_up() {
        let texts = [0, 1001, 599_000, 600_001, 36_000_001].map(loss_text);
        assert_eq!(texts, ["1 second", "2 seconds", "599 seconds", "11 minutes", "11 hours"]);
    }
}
