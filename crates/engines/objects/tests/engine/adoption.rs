//! Records that went back in time find their shards again.

use net::{Frame, ShardHeader, ShardId, ShardTransport as _};
use object_records::CopyPlace;
use object_records::repair::Fault;
use objects::Orphan;
use types::{CopyId, DriveId};

use crate::collect::{judge_all, the_blob};
use crate::scrub::tasks;
use crate::support::*;

#[derive(Clone, Copy, PartialEq)]
enum Transfer {
    Copy,
    Move,
    /// A copy whose frames do not verify.
    Spoil,
}

/// Writes the shard at `from` to `drive` under a new copy id, and leaves the record as it is.
async fn transfer(world: &World, from: CopyPlace, drive: DriveId, how: Transfer) -> CopyPlace {
    let old =
        ShardId { blob: the_blob(world).await.1.location.id, index: from.index, copy: from.copy };
    let id = ShardId { copy: CopyId::new(from.copy.get() ^ 1), ..old };
    let header = world.carrier.header(from.drive, old).await.expect("a header");
    let frames =
        world.carrier.read(from.drive, old, 0, header.frames() as u32).await.expect("frames");
    let numbered = frames.into_iter().zip(u64::from(how == Transfer::Spoil)..);
    let frames = numbered.map(|(frame, number)| Frame::seal(&id, number, frame.payload)).collect();
    let mut writer =
        world.carrier.create(drive, ShardHeader { id, ..header }).await.expect("begun");
    writer.write(frames).await.expect("written");
    writer.commit().await.expect("durable");
    if how == Transfer::Move {
        assert!(world.carrier.delete(from.drive, old).await.expect("deleted"));
    }
    CopyPlace { drive, copy: id.copy, ..from }
}

async fn copies(world: &World) -> Vec<CopyPlace> {
    the_blob(world).await.1.location.copies
}

/// Searches all drives, and returns the number of changes.
async fn adopt(world: &World) -> u64 {
    let mut adopted = 0;
    for drive in world.engine.layout().drives {
        let mut after = None;
        loop {
            let page = world.engine.adopt_page(drive.id, after).await.expect("a page");
            (adopted, after) = (adopted + page.adopted, page.next);
            if after.is_none() {
                break;
            }
        }
    }
    adopted
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_shards_are_kept_read_and_adopted() {
    let (world, content) = (World::new().await, bytes(LARGE, 1));
    world.put("a", &content).await;
    let (before, mut moved) = (copies(&world).await, Vec::new());
    for (from, to) in before.iter().zip(before.iter().cycle().skip(1)) {
        moved.push(transfer(&world, *from, to.drive, Transfer::Move).await);
    }
    assert_eq!(judge_all(&world, &world.engine).await, [Orphan::Kept; 5]);
    let strays = world.engine.audit(&mut |_| {}).await.expect("an audit").strays;
    assert_eq!((strays.usable.shards, strays.collectable.shards), (5, 0));
    world.engine.set_adopting(true);
    assert_eq!(world.get("a").await.as_ref(), Some(&content));
    adopt(&world).await;
    world.engine.set_adopting(false);
    assert_eq!(copies(&world).await, moved);
    assert_eq!(world.get("a").await, Some(content));
    assert_eq!(adopt(&world).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn adoption_keeps_one_shard_on_each_drive_and_takes_no_damaged_or_spare_copy() {
    let world = World::new().await;
    world.put("a", &bytes(LARGE, 1)).await;
    let mut wanted = copies(&world).await;
    let before = wanted.clone();
    // Shard 1 must give up its whole copy, because shard 0 exists only on the same drive.
    wanted[0] = transfer(&world, before[0], before[1].drive, Transfer::Move).await;
    wanted[1] = transfer(&world, before[1], before[0].drive, Transfer::Copy).await;
    transfer(&world, before[2], before[2].drive, Transfer::Spoil).await;
    transfer(&world, before[3], before[3].drive, Transfer::Copy).await;
    adopt(&world).await;
    assert_eq!(copies(&world).await, wanted);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_copy_of_a_shard_is_adopted_for_repair_even_if_it_does_not_verify() {
    let world = World::new().await;
    world.put("a", &bytes(LARGE, 1)).await;
    let blob = the_blob(&world).await.1.location.id;
    let mut wanted = copies(&world).await;
    let CopyPlace { index, drive, copy } = wanted[2];
    wanted[2] = transfer(&world, wanted[2], drive, Transfer::Spoil).await;
    assert!(world.carrier.delete(drive, ShardId { blob, index, copy }).await.expect("deleted"));
    adopt(&world).await;
    assert_eq!(copies(&world).await, wanted);
    assert_eq!(tasks(&world).await, [((blob, index), Fault::Corrupt)].into());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_good_copy_is_kept_while_the_record_names_a_damaged_one() {
    let world = World::new().await;
    world.put("a", &bytes(LARGE, 1)).await;
    let blob = the_blob(&world).await.1.location.id;
    let before = copies(&world).await;
    let CopyPlace { index, drive, copy } = before[2];
    transfer(&world, before[2], drive, Transfer::Spoil).await;
    // The good copy lies on a drive that the search has not reached.
    transfer(&world, before[2], before[3].drive, Transfer::Move).await;
    assert!(world.carrier.header(drive, ShardId { blob, index, copy }).await.is_err());
    assert_eq!(world.engine.adopt_page(drive, None).await.expect("a page").adopted, 1);
    assert_eq!(judge_all(&world, &world.engine).await, [Orphan::Kept]);
}
