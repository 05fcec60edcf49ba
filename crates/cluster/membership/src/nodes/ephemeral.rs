//! Deletes the records of ephemeral gateways that have left.
//!
//! A peer may admit a valid certificate whose node is not recorded as banned or removed. So a record must outlive the
//! last certificate of its node, and these gateways get short certificates. Their ids are random, and never return.

use std::time::Duration;

use kv::{Batch, KvError, Write, control};

use super::{Node, NodeState, key};
use crate::records::Records;

/// A record outlives its node's certificates by this time, for peers whose clocks are behind.
const CLOCK_MARGIN: Duration = Duration::from_secs(86_400);
/// Keeps the batch small enough for every store.
const DELETED_AT_ONCE: usize = 32;

/// Deletes some records of removed ephemeral gateways whose certificates have expired. Returns their number.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn forget_ephemeral(records: &Records) -> Result<usize, KvError> {
    let now = records.runtime().clock.certain();
    let mut due = records.all::<Node>(control::NODE).await?;
    due.retain(|(node, _)| needed_until_ms(node).is_some_and(|until| until < now.0));
    due.truncate(DELETED_AT_ONCE);
    if due.is_empty() {
        return Ok(0);
    }
    let mut batch = Batch::default();
    for (node, revision) in &due {
        batch.unchanged(key(node.id)?, Some(*revision));
        batch.write(Write::Delete(key(node.id)?));
    }
    Ok(if records.commit(batch).await? { due.len() } else { 0 })
}

/// `None` for a record that must stay.
fn needed_until_ms(node: &Node) -> Option<u64> {
    if !node.facts.is_ephemeral || node.state != NodeState::Removed || node.has_retired_secrets() {
        return None;
    }
    // The node may have got a certificate just before its removal, without recording it.
    let unrecorded = node.since.0.saturating_add(node.facts.certificate_life().as_millis() as u64);
    let recorded = node.certificate_ends.map_or(0, |ends| ends.0);
    Some(unrecorded.max(recorded).saturating_add(CLOCK_MARGIN.as_millis() as u64))
}

#[cfg(test)]
mod tests {
    use types::{NodeId, UnixMillis};

    use super::*;
    use crate::bed::{Bed, facts};
    use crate::nodes::{self, NodeError, NodeFacts, Role};

    const HOUR: Duration = Duration::from_secs(3600);

    async fn serve(bed: &Bed, facts: NodeFacts, id: u64) -> NodeId {
        let id = NodeId::new(id);
        nodes::register(&bed.records, id, facts).await.expect("is new");
        nodes::enable(&bed.records, id).await.expect("serves").id
    }

    fn machine() -> NodeFacts {
        facts(NodeId::new(1))
    }

    fn gateway() -> NodeFacts {
        NodeFacts { roles: [Role::Gateway].into(), is_ephemeral: true, ..machine() }
    }

    async fn recorded_after(bed: &Bed, hours: u32) -> Vec<u64> {
        bed.clock.advance(HOUR * hours);
        while forget_ephemeral(&bed.records).await.expect("answers") > 0 {}
        let all = nodes::list(&bed.records).await.expect("answers");
        all.iter().map(|node| node.id.get()).collect()
    }

    #[tokio::test]
    async fn a_hundred_replaced_gateways_leave_no_record_once_their_certificates_have_expired() {
        let bed = Bed::new().await;
        serve(&bed, machine(), 1).await;
        serve(&bed, gateway(), 2).await;
        let mut removed = vec![serve(&bed, machine(), 3).await, serve(&bed, gateway(), 4).await];
        // A machine of an older release signs for longer.
        let ends = UnixMillis(bed.records.now().0 + 100 * 3_600_000);
        nodes::record_certificate(&bed.records, NodeId::new(4), ends).await.expect("recorded");
        for id in 100..200 {
            removed.push(serve(&bed, gateway(), id).await);
        }
        for id in removed {
            nodes::remove(&bed.records, id, false).await.expect("has no drives");
        }
        assert_eq!(recorded_after(&bed, 47).await.len(), 104);
        assert_eq!(recorded_after(&bed, 2).await, [1, 2, 3, 4]);
        assert_eq!(recorded_after(&bed, 100).await, [1, 2, 3]);
    }

    #[tokio::test]
    async fn an_ephemeral_gateway_is_no_substitute_for_a_machine() {
        let bed = Bed::new().await;
        let only = serve(&bed, machine(), 1).await;
        serve(&bed, gateway(), 2).await;
        let refused = nodes::disable(&bed.records, only).await;
        assert!(matches!(refused, Err(NodeError::LastActive(_))), "{refused:?}");
        let with_data = NodeFacts { is_ephemeral: true, ..machine() };
        let refused = nodes::describe(&bed.records, only, with_data).await;
        assert!(matches!(refused, Err(NodeError::Invalid(_))), "{refused:?}");
    }
}
