//! Decides which metadata store a start uses, from what is there and what was asked for. Pure: nothing is opened or
//! changed here.

use std::path::{Path, PathBuf};

use erasure::Geometry;

use super::marker::{Engine, Marker};

/// Most replicas that are kept.
pub(crate) const REPLICAS_MAX: usize = 5;
/// From so many drives on there are replicas.
const REPLICAS_FROM_DRIVES: usize = 3;

/// What is known before any store is opened.
#[derive(Clone, Copy, Debug)]
pub(super) struct Known<'a> {
    /// What the last start wrote down.
    pub(super) marker: Option<&'a Marker>,
    /// Something is in the place of the single store, and was not moved away.
    pub(super) has_single: bool,
    /// Directories of replicas that were found on drives.
    pub(super) replicas: &'a [PathBuf],
    /// A local store that is not among these, because its records were moved away; and where to.
    pub(super) moved: Option<(&'a Path, &'a str)>,
    /// A drive, with its identity, was found.
    pub(super) drive: Option<&'a PathBuf>,
    /// Places of drives: those that are there, and those that this start would make.
    pub(super) drives: usize,
    /// This machine is one of several, and whether it was one before.
    pub(super) node: Option<bool>,
    /// `--metadata-replicas`.
    pub(super) asked: Option<usize>,
    /// `--metadata`, without its password.
    pub(super) url: Option<&'a str>,
}

/// Which store it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    /// The single store, which is made if it is absent.
    Single {
        /// A move to replicas was cut short: what it left is removed before the next attempt.
        has_left: bool,
    },
    /// Replicas are made: this is a first start.
    NewReplicas,
    /// The replicas that were found; `is_sure` unless a first start may have been interrupted while it made them.
    Replicas { is_sure: bool },
    /// A store of somebody else's.
    Outside {
        /// The last start reached it, or another one, by this URL.
        formerly: Option<String>,
    },
}

/// Why no store is opened. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unclear {
    /// Data, and nothing that tells what it is.
    #[error(
        "there is no metadata: neither a store in {meta}, nor a replica on any drive that was found, but {drive} is a \
         drive with data. Starting would make a new, empty cluster and never find that data again. Nothing was \
         changed. If the metadata is elsewhere, name its directory with --meta (or, for dev, the right --dir), or its \
         database with --metadata; if disks are not mounted, mount them; if it is lost, restore it from a backup (undercroft meta restore, or undercroft recover for new machines)"
    )]
    Lost { meta: String, drive: String },
    /// The marker tells of replicas, and there are none.
    #[error(
        "the metadata of this cluster is in replicas on its drives, and none was found. Nothing was changed. Mount or \
         bring back the drives and start again; if they are lost, restore a backup (undercroft meta restore)"
    )]
    NoReplica,
    /// A restore was cut short, or waits for other machines.
    #[error(
        "a restore of the metadata has not come to its end. Nothing was changed. If `undercroft meta restore` or \
         `undercroft recover` was interrupted, run it again; if it succeeded, start the machines of the cluster"
    )]
    BeginningAgain,
    /// The marker tells of the single store, and it is not there.
    #[error(
        "the metadata of this cluster is in a single store in {single}, and nothing is there. Nothing was changed. Mount \
         or bring back what was there and start again; if it is lost, or a restore was cut short, restore a backup \
         (undercroft meta restore)"
    )]
    NoSingle { single: String },
    /// The marker tells of the single store, and there are replicas as well.
    #[error(
        "the metadata of this cluster is in a single store in {single}, and there is a replica in {replica}, which is \
         from before. Nothing was changed. Move meta/replica out of the way on each drive that has one, and start again"
    )]
    OldReplica { single: String, replica: String },
    /// No marker, one store that was moved away, and one of which nothing tells that it was.
    #[error(
        "the metadata in {moved} was moved to {to}, and nothing tells whether {store} is older than that, or was made \
         later. Nothing was changed. If {to} is in use, move {store} out of the way and start with --metadata and that \
         URL; else move {moved} out of the way"
    )]
    Moved { store: String, moved: String, to: String },
    /// A store of somebody else's whose records were moved away.
    #[error(
        "the metadata in {url} was moved to {to}, and is old. Nothing was changed. Start with what is in use now. \
         A machine of a cluster follows by the same `undercroft meta copy`, with --meta if it has no drives"
    )]
    Left { url: String, to: String },
    /// Two stores, and nothing that tells which one counts.
    #[error(
        "there is a single metadata store in {single} and a replica in {replica}, and nothing tells which one is in \
         use. Nothing was changed. Move the one that is old out of the way (most likely {single}, when drives have \
         replicas), and start again"
    )]
    Both { single: String, replica: String },
    /// Another engine than the last time.
    #[error(
        "the metadata of this cluster is {there}, and this start asks for {asked}. Nothing was changed. Start it with \
         that store{how}, or move the metadata first: undercroft meta copy --from {from} --to {to}. After a `meta \
         restore` on another machine, start that machine first, and repeat this start"
    )]
    OtherEngine { there: String, asked: String, how: String, from: String, to: String },
    /// `--metadata-replicas` cannot be met.
    #[error("--metadata-replicas {asked} is refused: {why}. Nothing was changed")]
    Replicas { asked: usize, why: String },
}

/// How many replicas a cluster of so many drives has: `2m + 1`, where `m` is the parity of what is written on so many
/// drives; at most five, an odd number, and no more than drives.
///
/// # Errors
/// When another number was asked for, and cannot be.
pub fn wanted(drives: usize, asked: Option<usize>) -> Result<usize, Unclear> {
    let refuse = |asked, why: String| Err(Unclear::Replicas { asked, why });
    let most = odd_at_most(drives.min(REPLICAS_MAX));
    match asked {
        Some(asked) if asked % 2 == 0 => {
            let why = format!(
                "an even number of replicas tolerates no more failures than the odd number below it; use 1, 3 or {REPLICAS_MAX}"
            );
            refuse(asked, why)
        }
        Some(asked) if asked > REPLICAS_MAX => {
            refuse(asked, format!("more than {REPLICAS_MAX} replicas are not supported"))
        }
        Some(asked) if asked > most => refuse(
            asked,
            format!(
                "each replica needs a drive of its own, so the number of drives ({drives}) allows at most {most}"
            ),
        ),
        Some(asked) => Ok(asked),
        None => Ok(recommended(drives)),
    }
}

/// Without a wish.
pub(super) fn recommended(drives: usize) -> usize {
    if drives < REPLICAS_FROM_DRIVES {
        return 1;
    }
    let bearing = 2 * Geometry::default_for(drives).parity() + 1;
    bearing.min(odd_at_most(drives.min(REPLICAS_MAX)))
}

/// The greatest odd number that is not above `count`; 1 at least.
pub(crate) fn odd_at_most(count: usize) -> usize {
    if count.is_multiple_of(2) { count.saturating_sub(1).max(1) } else { count }
}

/// Which store this start uses.
///
/// # Errors
/// [`Unclear`] when that would be wrong or cannot be told.
pub(super) fn choose(known: &Known<'_>, single: &str) -> Result<Choice, Unclear> {
    let engine = used(known, single)?;
    if let Some(url) = known.url {
        return match &engine {
            Some(Engine::Outside(there)) if there == url => Ok(Choice::Outside { formerly: None }),
            // The server may have another name now; what it holds will tell.
            Some(Engine::Outside(there)) if scheme(there) == scheme(url) => {
                Ok(Choice::Outside { formerly: Some(there.clone()) })
            }
            None if !known.has_single && known.replicas.is_empty() => {
                Ok(Choice::Outside { formerly: None })
            }
            Some(Engine::BeginningAgain) => Err(Unclear::BeginningAgain),
            _ => Err(other_engine(engine.as_ref(), url)),
        };
    }
    match &engine {
        Some(Engine::Outside(there)) => Err(Unclear::OtherEngine {
            there: format!("in {there}"),
            asked: "none outside of its directory".to_owned(),
            how: format!(" (--metadata {there})"),
            from: there.clone(),
            to: "local".to_owned(),
        }),
        Some(Engine::BeginningAgain) => Err(Unclear::BeginningAgain),
        // Those of other machines count as well.
        Some(Engine::Replicas(_)) if known.replicas.is_empty() && known.node != Some(true) => {
            Err(Unclear::NoReplica)
        }
        Some(Engine::Replicas(_)) => Ok(Choice::Replicas { is_sure: true }),
        // Never made again: a start that makes it has no marker yet.
        Some(Engine::Single { .. }) if !known.has_single => {
            Err(Unclear::NoSingle { single: single.to_owned() })
        }
        Some(Engine::Single { moves: true }) => {
            Ok(Choice::Single { has_left: !known.replicas.is_empty() })
        }
        Some(Engine::Single { moves: false }) => match known.replicas.first() {
            None => Ok(Choice::Single { has_left: false }),
            Some(replica) => {
                let (single, replica) = (single.to_owned(), replica.display().to_string());
                Err(Unclear::OldReplica { single, replica })
            }
        },
        None => unmarked(known, single),
    }
}

/// Which engine the last start used, as far as anything tells: the marker, and when it is lost the stores themselves.
fn used(known: &Known<'_>, single: &str) -> Result<Option<Engine>, Unclear> {
    let moved = match (known.marker, known.moved) {
        (Some(marker), _) => return Ok(Some(marker.engine.clone())),
        (None, None) => return Ok(None),
        (None, Some(moved)) => moved,
    };
    let replica = known.replicas.first().map(|replica| replica.display().to_string());
    match replica.or_else(|| known.has_single.then(|| single.to_owned())) {
        None => Ok(Some(Engine::Outside(moved.1.to_owned()))),
        Some(store) => {
            let (moved, to) = (moved.0.display().to_string(), moved.1.to_owned());
            Err(Unclear::Moved { store, moved, to })
        }
    }
}

fn scheme(url: &str) -> &str {
    url.split_once("://").map_or(url, |(scheme, _)| scheme)
}

/// Without a marker: the S3 core wrote none, a first start was cut short, or the directory that it was in is lost.
fn unmarked(known: &Known<'_>, single: &str) -> Result<Choice, Unclear> {
    match (known.has_single, known.replicas.first(), known.drive) {
        (true, None, _) => Ok(Choice::Single { has_left: false }),
        (true, Some(replica), _) => {
            Err(Unclear::Both { single: single.to_owned(), replica: replica.display().to_string() })
        }
        (false, Some(_), drive) => Ok(Choice::Replicas { is_sure: drive.is_some() }),
        (false, None, Some(drive)) => {
            Err(Unclear::Lost { meta: single.to_owned(), drive: drive.display().to_string() })
        }
        // It has joined a cluster whose metadata is somewhere else.
        (false, None, None) if known.node == Some(true) => Err(Unclear::NoReplica),
        (false, None, None) => {
            let wanted = wanted(known.drives, known.asked)?;
            let has_replicas = wanted > 1 || known.node.is_some();
            Ok(if has_replicas { Choice::NewReplicas } else { Choice::Single { has_left: false } })
        }
    }
}

/// The engine that was used last is `there`, and another one is asked for.
pub(crate) fn other_engine(there: Option<&Engine>, url: &str) -> Unclear {
    let (there, how, from) = match there {
        Some(Engine::Outside(there)) => {
            (format!("in {there}"), format!(" (--metadata {there})"), there.clone())
        }
        _ => {
            let there = "in its own directories".to_owned();
            (there, " (without --metadata)".to_owned(), "local".to_owned())
        }
    };
    Unclear::OtherEngine { there, asked: url.to_owned(), how, from, to: url.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "postgres://undercroft@db/undercroft";

    fn marker(engine: Engine) -> Marker {
        Marker::new("c1", engine)
    }

    fn replicated() -> Engine {
        Engine::Replicas("00000000000000ab".parse().expect("is one"))
    }

    fn known<'a>(drives: usize) -> Known<'a> {
        let (marker, drive, asked, url, moved, node) = (None, None, None, None, None, None);
        Known { marker, has_single: false, replicas: &[], moved, drive, drives, node, asked, url }
    }

    fn chosen(known: Known<'_>) -> Result<Choice, Unclear> {
        choose(&known, "DIR/meta/kv")
    }

    #[test]
    fn replicas_bear_as_much_as_the_data() {
        let table = [(1, 1), (2, 1), (3, 3), (4, 3), (5, 5), (6, 5), (9, 5), (64, 5)];
        for (drives, expected) in table {
            assert_eq!(wanted(drives, None), Ok(expected), "{drives}");
            let parity = Geometry::default_for(drives).parity();
            assert!(drives < 3 || expected / 2 >= parity.min(REPLICAS_MAX / 2), "{drives}");
        }
        for (drives, asked) in [(3, 1), (3, 3), (7, 3), (5, 5), (64, 5)] {
            assert_eq!(wanted(drives, Some(asked)), Ok(asked));
        }
        for (drives, asked, says) in [
            (5, 0, "even"),
            (5, 2, "even"),
            (9, 7, "more than 5 replicas"),
            (4, 5, "at most 3"),
            (2, 3, "at most 1"),
        ] {
            let refused = wanted(drives, Some(asked)).expect_err("refused").to_string();
            assert!(refused.contains(says), "{refused}");
            assert!(!refused.contains('\n'));
        }
    }

    #[test]
    fn a_first_start() {
        let single = Ok(Choice::Single { has_left: false });
        for drives in [1, 2] {
            assert_eq!(chosen(known(drives)), single);
        }
        for drives in [3, 5] {
            assert_eq!(chosen(known(drives)), Ok(Choice::NewReplicas));
            assert_eq!(chosen(Known { asked: Some(1), ..known(drives) }), single);
        }
        assert_eq!(chosen(Known { node: Some(false), ..known(1) }), Ok(Choice::NewReplicas));
        let refused = chosen(Known { asked: Some(5), ..known(3) });
        assert!(matches!(refused, Err(Unclear::Replicas { asked: 5, .. })));
        let outside = Ok(Choice::Outside { formerly: None });
        assert_eq!(chosen(Known { url: Some(URL), ..known(5) }), outside);
    }

    #[test]
    fn what_the_last_start_used_is_used_again() {
        let (replicas, drive) = ([PathBuf::from("node-1/meta/replica")], PathBuf::from("node-1"));
        let (single, raft) = (marker(Engine::Single { moves: true }), marker(replicated()));
        let resting = marker(Engine::Single { moves: false });
        let at = |marker, has_single, replicas| Known {
            marker: Some(marker),
            has_single,
            replicas,
            drive: Some(&drive),
            ..known(5)
        };
        assert_eq!(chosen(at(&raft, false, &replicas)), Ok(Choice::Replicas { is_sure: true }));
        // The old copy is kept for a while.
        assert_eq!(chosen(at(&raft, true, &replicas)), Ok(Choice::Replicas { is_sure: true }));
        assert_eq!(chosen(at(&raft, true, &[])), Err(Unclear::NoReplica));
        // The move was interrupted: what it left counts for nothing.
        assert_eq!(chosen(at(&single, true, &replicas)), Ok(Choice::Single { has_left: true }));
        assert_eq!(chosen(at(&single, true, &[])), Ok(Choice::Single { has_left: false }));
        // Nobody has begun to move: the replicas are old.
        assert!(matches!(chosen(at(&resting, true, &replicas)), Err(Unclear::OldReplica { .. })));
        // Never made anew, whatever else is there.
        for marker in [&single, &resting] {
            for drive in [None, Some(&drive)] {
                let refused = chosen(Known { drive, ..at(marker, false, &[]) });
                assert!(matches!(refused, Err(Unclear::NoSingle { .. })), "{refused:?}");
            }
        }
    }

    #[test]
    fn a_store_that_was_moved_away_tells_so_when_the_marker_is_lost() {
        let (replicas, drive) = ([PathBuf::from("node-2/meta/replica")], PathBuf::from("node-1"));
        let moved = Some((Path::new("node-1/meta/replica"), URL));
        let at = |replicas, has_single, url| {
            chosen(Known { replicas, has_single, url, moved, drive: Some(&drive), ..known(5) })
        };
        let refused = at(&[], false, None).expect_err("refused").to_string();
        assert!(refused.contains("--metadata postgres://") && refused.contains("is in postgres"));
        assert_eq!(at(&[], false, Some(URL)), Ok(Choice::Outside { formerly: None }));
        // Of another one nothing tells whether it was away when the records moved, or was made since.
        for url in [None, Some(URL)] {
            assert!(matches!(at(&replicas, false, url), Err(Unclear::Moved { .. })));
            assert!(matches!(at(&[], true, url), Err(Unclear::Moved { .. })));
        }
        // The marker knows better: the records have come back.
        let raft = marker(replicated());
        let back = Known { marker: Some(&raft), replicas: &replicas, moved, ..known(5) };
        assert_eq!(chosen(back), Ok(Choice::Replicas { is_sure: true }));
    }

    #[test]
    fn without_a_marker_nothing_is_guessed() {
        let (replicas, drive) = ([PathBuf::from("node-1/meta/replica")], PathBuf::from("node-1"));
        let at = |has_single, replicas, drive| Known { has_single, replicas, drive, ..known(5) };
        // The S3 core's directory.
        assert_eq!(chosen(at(true, &[], Some(&drive))), Ok(Choice::Single { has_left: false }));
        assert!(matches!(chosen(at(true, &replicas, Some(&drive))), Err(Unclear::Both { .. })));
        assert!(matches!(chosen(at(false, &[], Some(&drive))), Err(Unclear::Lost { .. })));
        // The directory with the marker is lost, and then also every drive but its replica.
        let sure = Choice::Replicas { is_sure: true };
        assert_eq!(chosen(at(false, &replicas, Some(&drive))), Ok(sure));
        let unsure = Choice::Replicas { is_sure: false };
        assert_eq!(chosen(at(false, &replicas, None)), Ok(unsure));
    }

    #[test]
    fn a_new_beginning_that_was_cut_short_is_not_started_on() {
        let (beginning, url) = (marker(Engine::BeginningAgain), "etcd://a");
        let replicas = [PathBuf::from("node-1/meta/replica")];
        for url in [None, Some(url)] {
            let known = Known { marker: Some(&beginning), replicas: &replicas, url, ..known(5) };
            assert_eq!(chosen(known), Err(Unclear::BeginningAgain));
        }
    }

    #[test]
    fn another_engine_by_mistake_is_refused_in_one_line() {
        let (outside, raft) = (marker(Engine::Outside(URL.to_owned())), marker(replicated()));
        let replicas = [PathBuf::from("node-1/meta/replica")];
        let with = |marker, url| Known { marker: Some(marker), url, ..known(5) };
        assert_eq!(chosen(with(&outside, Some(URL))), Ok(Choice::Outside { formerly: None }));
        // A database may move to another server: what it holds tells.
        let elsewhere = "postgres://other@db-2/undercroft";
        let formerly = Some(URL.to_owned());
        assert_eq!(chosen(with(&outside, Some(elsewhere))), Ok(Choice::Outside { formerly }));
        let other = "etcd://10.0.0.1:2379/undercroft";
        for known in [
            with(&outside, None),
            with(&outside, Some(other)),
            Known { replicas: &replicas, ..with(&raft, Some(URL)) },
            Known { has_single: true, url: Some(URL), ..known(5) },
            Known { replicas: &replicas, url: Some(URL), ..known(5) },
        ] {
            let refused = chosen(known).expect_err("refused");
            assert!(matches!(refused, Unclear::OtherEngine { .. }), "{refused}");
            let text = refused.to_string();
            assert!(text.contains("meta copy --from") && !text.contains('\n'), "{text}");
        }
    }
}
