//! A script that takes one key through versions, delete markers and a legal hold. After a power cut the key has the
//! history of the last acknowledged step, or that of the step in progress.

use objects::{
    DeleteConditions, DeleteRequest, Failure, GetError, PutError, VersionName, VersionProof,
    VersioningError,
};
use tenancy::action::VersionedAction;

use crate::bodies::{Content, blob, inline};
use crate::deeds::{Outcome, told};
use crate::world::World;

use Entry::{Held, Marker, Named, Null};

pub const KEY: &str = "versioned";

/// A version of [`KEY`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    Null(Content),
    Named(Content),
    /// With an id and a legal hold.
    Held(Content),
    Marker,
}

/// The versions of [`KEY`], the newest first.
pub type History = &'static [Entry];

#[derive(Clone, Copy, Debug)]
enum Step {
    Enable,
    Suspend,
    EnableLock,
    Put(Content),
    Delete,
    /// Removes the version at this place in the history.
    Remove(usize),
    /// Puts a legal hold on the version at this place.
    Hold(usize),
}

const FIRST: Content = inline(20);
const SECOND: Content = blob(21);
const THIRD: Content = inline(22);

/// Each step, and the history after it.
const SCRIPT: [(Step, History); 10] = [
    (Step::Enable, &[Null(FIRST)]),
    (Step::Put(SECOND), &[Named(SECOND), Null(FIRST)]),
    (Step::Delete, &[Marker, Named(SECOND), Null(FIRST)]),
    (Step::Remove(0), &[Named(SECOND), Null(FIRST)]),
    (Step::Suspend, &[Named(SECOND), Null(FIRST)]),
    (Step::Put(THIRD), &[Null(THIRD), Named(SECOND)]),
    (Step::Enable, &[Null(THIRD), Named(SECOND)]),
    (Step::EnableLock, &[Null(THIRD), Named(SECOND)]),
    (Step::Hold(1), &[Null(THIRD), Held(SECOND)]),
    (Step::Remove(0), &[Held(SECOND)]),
];

/// Prepares the script.
pub async fn set_unversioned(world: &World) -> History {
    const HISTORY: History = &[Null(FIRST)];
    world.put(KEY, FIRST).await.expect("a put");
    HISTORY
}

/// Leaves two noncurrent blobs for the background: a former unversioned object, and a version with a legal hold.
pub async fn set_noncurrent(world: &World) -> History {
    const HISTORY: History = &[Marker, Held(SECOND), Null(blob(23))];
    for step in [
        Step::Put(blob(23)),
        Step::Enable,
        Step::EnableLock,
        Step::Put(SECOND),
        Step::Hold(0),
        Step::Delete,
    ] {
        perform(world, step).await.expect("a step");
    }
    HISTORY
}

/// Runs the script up to its first failure.
pub async fn act(world: &World, allowed: &mut Vec<History>) -> Outcome {
    for (step, after) in SCRIPT {
        let outcome = told(perform(world, step).await);
        match outcome {
            Outcome::Done => *allowed = vec![after],
            Outcome::Unknown => allowed.push(after),
            Outcome::Refused => {}
        }
        if outcome != Outcome::Done {
            return outcome;
        }
    }
    Outcome::Done
}

async fn perform(world: &World, step: Step) -> Result<(), Failure> {
    let engine = &world.engine;
    match step {
        Step::Enable | Step::Suspend => {
            let result =
                engine.put_versioning(world.on_bucket().await, matches!(step, Step::Enable)).await;
            result.map_err(|error| match error {
                VersioningError::Failure(failure) => failure,
                VersioningError::Locked | VersioningError::Replicated => panic!("{error}"),
            })
        }
        Step::EnableLock => engine.put_lock_configuration(world.on_bucket().await, None).await,
        Step::Put(content) => world.put(KEY, content).await.map_err(|error| match error {
            PutError::Failure(failure) => failure,
            other => panic!("{other}"),
        }),
        Step::Delete => world.delete(KEY).await.map(drop),
        Step::Remove(at) => {
            let proof = on_version(world, at).await;
            let request = DeleteRequest {
                proof,
                conditions: DeleteConditions::default(),
                bypass: None,
                reader: None,
            };
            engine.delete_object(request).await.map(drop)
        }
        Step::Hold(at) => {
            engine.put_legal_hold(on_version(world, at).await, true).await.map_err(|error| {
                match error {
                    GetError::Failure(failure) => failure,
                    other => panic!("{other}"),
                }
            })
        }
    }
}

async fn on_version<A: VersionedAction>(world: &World, at: usize) -> VersionProof<A> {
    VersionProof::Named(world.on(KEY).await, world.versions(KEY).await[at].name())
}

/// Asserts that the key has one of the `allowed` histories, that all its bytes can be read, and that a legal hold
/// refuses the delete. Returns whether the key has a current object.
pub async fn check(world: &World, allowed: &[History]) -> bool {
    let mut found = Vec::new();
    for (at, version) in world.versions(KEY).await.iter().enumerate() {
        let Some(object) = version.object() else {
            found.push(Marker);
            continue;
        };
        assert!(object.seal.is_some(), "a new cluster seals");
        let bytes = world.read(on_version(world, at).await).await.expect("a read");
        let is_read = |content: &Content| bytes.as_deref() == Some(&content.bytes()[..]);
        let content =
            [FIRST, SECOND, THIRD, blob(23)].into_iter().find(is_read).expect("known bytes");
        found.push(match version.name() {
            VersionName::Null => Null(content),
            VersionName::Uuid(_) => panic!("the bucket has no replicas"),
            VersionName::Id(_) if object.lock.legal_hold == Some(true) => {
                let refused = perform(world, Step::Remove(at)).await;
                assert!(matches!(refused, Err(Failure::Lock(_))), "{refused:?}");
                Held(content)
            }
            VersionName::Id(_) => Named(content),
        });
    }
    assert!(allowed.iter().any(|history| *history == found), "{found:?} is none of {allowed:?}");
    found.first().is_some_and(|head| *head != Marker)
}
