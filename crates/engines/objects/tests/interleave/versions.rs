//! Versions, delete markers and legal holds that meet each other, changes of the bucket, and the background.

use objects::Versioning;

use crate::background::{self, asks, small, works};
use crate::bodies::{blob, inline};
use crate::explore::{exhaust, notices, sample};
use crate::gated::Weakness;
use crate::model::Label::{Nth, Null};
use crate::model::Op;
use crate::play::{Given, Player, Scene};

const ENABLE: Op = Op::SetVersioning(Versioning::Enabled);
const SUSPEND: Op = Op::SetVersioning(Versioning::Suspended);
/// A null version, behind the versions 0 and 1.
const THREE: [Op; 4] =
    [Op::Put("a", blob(1)), ENABLE, Op::Put("a", inline(2)), Op::Put("a", blob(3))];

/// Clients of two engines, in turn.
fn scene(given: &[Op], ops: &[Op]) -> Scene {
    Scene {
        name: format!("{ops:?} after {given:?}"),
        engines: 2,
        given: given.iter().cloned().map(Given::Op).collect(),
        players: (0..).zip(ops).map(|(at, op)| asks(at % 2, op.clone())).collect(),
        faults: 0,
        preemptions: None,
        weakness: Weakness::None,
    }
}

/// `make test` plays 10 random orders of two clients. `make soak` plays all, and adds a fault.
fn race(given: &[Op], one: Op, other: Op) {
    let scene = scene(given, &[one, other]);
    if !soak::is_on() {
        return sample(&scene, 160);
    }
    exhaust(&scene);
    exhaust(&Scene { faults: 1, preemptions: Some(2), ..scene });
}

/// The same for a client and a background worker.
fn play(name: &str, given: &[Given], players: &[Player]) {
    if !soak::is_on() {
        return sample(&background::scene(name, given, players), 320);
    }
    background::play(name, given, players);
}

#[test]
fn a_promotion_meets_changes_of_the_promoted_version() {
    for other in [
        Op::DeleteVersion("a", Nth(0)),
        Op::DeleteVersion("a", Null),
        Op::GetVersion("a", Nth(0)),
        Op::Get("a"),
        Op::Put("a", inline(4)),
        Op::CopyVersion("a", Nth(0), "b"),
    ] {
        race(&THREE, Op::DeleteVersion("a", Nth(1)), other);
    }
}

#[test]
fn an_unversioned_object_becomes_noncurrent() {
    for old in [inline(1), blob(1)] {
        for other in [Op::GetVersion("a", Null), Op::DeleteVersion("a", Null), Op::Copy("a", "b")] {
            race(&[Op::Put("a", old), ENABLE], Op::Delete("a"), other);
        }
    }
}

#[test]
fn the_null_version_is_replaced() {
    let given = [&THREE[..], &[SUSPEND]].concat();
    for other in [Op::GetVersion("a", Null), Op::DeleteVersion("a", Null), Op::Delete("a"), ENABLE]
    {
        race(&given, Op::Put("a", inline(4)), other);
    }
}

#[test]
fn a_bucket_with_a_marker_is_not_deleted() {
    race(&[ENABLE], Op::Delete("a"), Op::DeleteBucket);
    let given = [ENABLE, Op::Put("a", inline(1)), Op::Delete("a")];
    race(&given, Op::DeleteVersion("a", Nth(1)), Op::DeleteBucket);
}

/// The third client sees the old object after versioning was enabled, so the delete must not destroy it afterwards.
#[test]
fn versioning_is_enabled_beside_a_delete() {
    let scene = scene(&[Op::Put("a", inline(1))], &[Op::Delete("a"), ENABLE, Op::Get("a")]);
    exhaust(&scene);
    assert!(notices(&Scene { weakness: Weakness::Revision, ..scene }));
}

#[test]
fn a_legal_hold_meets_deletes() {
    let given = [&THREE[..], &[Op::EnableLock]].concat();
    race(&given, Op::Hold("a", None), Op::DeleteVersion("a", Nth(1)));
    race(&given, Op::Hold("a", None), Op::Delete("a"));
    race(&given, Op::Hold("a", Some(Nth(0))), Op::DeleteVersion("a", Nth(1)));
    race(&[ENABLE], Op::EnableLock, SUSPEND);
    let scene = scene(&given, &[Op::Hold("a", Some(Null)), Op::DeleteVersion("a", Null)]);
    exhaust(&scene);
    assert!(notices(&Scene { weakness: Weakness::Revision, ..scene }));
}

#[test]
fn encoding_again_meets_versions() {
    let after = |ops: &[Op]| [small(), ops.iter().cloned().map(Given::Op).collect()].concat();
    let beside = |op| [works(0, &["repair"]), asks(1, op)];
    play("re-encode x becoming noncurrent", &after(&[ENABLE]), &beside(Op::Delete("a")));
    let noncurrent = after(&[ENABLE, Op::EnableLock, Op::Delete("a")]);
    play("re-encode x promotion", &noncurrent, &beside(Op::DeleteVersion("a", Nth(0))));
    play("re-encode x legal hold", &noncurrent, &beside(Op::Hold("a", Some(Null))));
}

/// The new reference of a demoted object keeps its blob, which the release of the old reference has filed as garbage.
#[test]
fn collection_meets_versions() {
    let demoted = [Op::Put("a", blob(1)), ENABLE, Op::Delete("a")].map(Given::Op);
    let given = [&demoted[..], &[Given::Reports]].concat();
    let players = [works(0, &["collect"]), asks(1, Op::DeleteVersion("a", Null))];
    play("collection x delete of a demoted object", &given, &players);
}

#[test]
fn crowds() {
    let remove = |label| Op::DeleteVersion("a", label);
    for ops in [
        [remove(Nth(1)), remove(Nth(0)), Op::GetVersion("a", Null), Op::Delete("a"), Op::Get("a")],
        [
            SUSPEND,
            Op::Put("a", inline(4)),
            Op::Delete("a"),
            remove(Nth(1)),
            Op::GetVersion("a", Null),
        ],
    ] {
        sample(&Scene { faults: 2, ..scene(&THREE, &ops) }, 400);
    }
}
