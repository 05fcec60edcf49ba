//! The copying machine's part in the move of a running cluster. [`host::metadata::cluster_move`] has the protocol.

use host::metadata::MetadataUrl;
use host::metadata::cluster_move::{ClusterMove, MoveStep, give_up};
use host::metadata::outside::Outside;
use kv::KvError;
use kv::transfer::{Copied, Copy, TransferError};
use membership::nodes;

use super::live_move::{CHANGES_WAIT, check_target, copy_progress};
use crate::handles::{Control, Membership};
use crate::operation::{Progress, Refusal};

pub(super) async fn move_cluster(
    control: &Control,
    membership: &Membership,
    copy: &Copy,
    (target, url): (&Outside, &MetadataUrl),
    record: &ClusterMove,
    progress: &Progress,
) -> Result<Copied, TransferError> {
    let (mover, source) = (&control.node_status.mover, &**copy.from.store());
    let session = mover.begin(copy.from.store(), control.owner).await?;
    let mut others = Vec::new();
    let copied = async {
        // A machine that starts from here on ends the session, so the list is complete.
        let nodes = nodes::list(&membership.records).await?.into_iter();
        others.extend(
            nodes
                .filter(|node| node.state.is_trusted() && node.id != membership.id)
                .map(|node| node.id),
        );
        let order = async |step| match membership.node.order_step(&others, step, CHANGES_WAIT).await
        {
            failures if failures.is_empty() => Ok(()),
            failures => Err(KvError::Unavailable(format!(
                "a move needs every machine: {}",
                failures.join("; ")
            ))
            .into()),
        };
        order(MoveStep::Prepare(session, url.whole().to_owned())).await?;
        let commit = async {
            let checked = check_target(source, url).await;
            checked.map_err(|error| TransferError::Remember(Refusal::from(error).message))?;
            match mover.commit(source, session, record).await {
                Ok(true) => mover.arrive(target, url.shown(), session, record).await,
                Ok(false) => {
                    return Err(TransferError::Remember(
                        "a machine has started, or has waited too long".to_owned(),
                    ));
                }
                Err(error) => return Err(TransferError::Undecided(error.to_string())),
            }
            Ok(())
        };
        copy.run_with_others(
            order(MoveStep::Hold(session)),
            commit,
            &mut copy_progress(&control.runtime, progress),
        )
        .await
    }
    .await;
    let late = membership.node.order_step(&others, MoveStep::End(session), CHANGES_WAIT).await;
    match &copied {
        Ok(_) => late.iter().for_each(|late| {
            progress(&format!("{late}: if it does not follow, stop it and run this command there"))
        }),
        Err(_) => give_up(copy.from.store(), session, &control.runtime).await,
    }
    copied
}
