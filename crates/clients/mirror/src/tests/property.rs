//! Draws stores, contents, flags and failures from a seed. The contents of both stores then judge the run.

use std::sync::Arc;

use super::model::{BUCKETS, Contents, Dice, LATER_MS, Mishap, Version, World, plain};
use crate::run::MirrorOptions;
use crate::stores::NULL_ID;
use crate::stores::StoreKind::{self, Drives, Folder, Minio, S3, Undercroft};

const KINDS: [[StoreKind; 2]; 7] = [
    [Minio, Undercroft],
    [Drives, Undercroft],
    [S3, Undercroft],
    [Undercroft, Undercroft],
    [Undercroft, Minio],
    [Minio, S3],
    [Folder, Undercroft],
];
const LATER_TAG: &str = "later";

struct Scenario {
    seed: u64,
    dice: Dice,
    world: Arc<World>,
    origin: StoreKind,
    has_history: bool,
    keeps_versions: bool,
    options: MirrorOptions,
}

fn versions(contents: &Contents) -> impl Iterator<Item = (&String, &Version)> {
    contents.iter().flat_map(|(path, all)| all.iter().map(move |it| (path, it)))
}

fn find<'a>(contents: &'a Contents, path: &str, id: &str) -> Option<&'a Version> {
    contents.get(path)?.iter().find(|it| it.id == id)
}

impl Scenario {
    fn draw(seed: u64) -> Self {
        let dice = Dice::new(seed);
        let kinds = KINDS[dice.below(KINDS.len() as u64) as usize];
        let has_history = kinds[0] != Folder && dice.one_in(2);
        let keeps_versions = kinds[0] != Folder && kinds[1] != S3;
        let options = MirrorOptions {
            is_dry: dice.one_in(8),
            deletes: !dice.one_in(4),
            allows_empty_source: dice.one_in(2),
            max_removals: dice.one_in(6).then(|| dice.below(4)),
            verifies: dice.one_in(2),
            parallel: 1 + dice.below(4) as usize,
            ..plain()
        };
        let world = World::new(kinds, has_history && keeps_versions);
        let scenario =
            Self { seed, dice, world, origin: kinds[0], has_history, keeps_versions, options };
        // With few differences, a missed one decides the exit code.
        let rarity = 6 + scenario.dice.below(20);
        for bucket in BUCKETS {
            for number in 0..scenario.dice.below(7) {
                scenario.draw_key(&format!("{bucket}/k{number}"), rarity);
            }
        }
        scenario
    }

    fn draw_key(&self, path: &str, rarity: u64) {
        let Self { dice, world, .. } = self;
        let count = if self.has_history { 1 + dice.below(3) } else { 1 };
        for number in 1..=count {
            let mut version = Version::null(i128::from(number) * 10_001, &format!("body {number}"));
            if self.has_history && (number > 1 || dice.one_in(2)) {
                version = version.with_id();
            }
            if self.origin != Folder && dice.one_in(3) {
                version = version.tagged("early");
            }
            if self.has_history && dice.one_in(4) {
                version = version.into_marker();
            }
            if !dice.one_in(rarity / 2) {
                world.source.put(path, version.clone());
            }
            if let Some(copy) = self.draw_copy(version, rarity) {
                world.target.put(path, copy);
            }
        }
    }

    fn draw_copy(&self, mut copy: Version, rarity: u64) -> Option<Version> {
        if !self.keeps_versions {
            copy.body.as_ref()?;
            copy.id = NULL_ID.to_owned();
            copy.date_ms += 5;
        }
        let has_tags = self.origin != Folder && copy.body.is_some();
        match self.dice.below(rarity) {
            0 => None,
            1 if copy.id == NULL_ID => Some(Version::null(1, "former")),
            2 if copy.id == NULL_ID => Some(Version::null(LATER_MS, "latter")),
            2 => Some(Version::null(LATER_MS, "latter").with_id()),
            3 if has_tags => Some(copy.tagged(LATER_TAG)),
            // Only a comparison of bytes can find this one.
            4 if self.keeps_versions && self.options.verifies => Some(copy.scrambled()),
            _ => Some(copy),
        }
    }

    /// Each seed enables other mishaps, so that one kind does not always hide the others.
    fn draw_mishaps(&self) {
        let fate = || {
            let enabled = self.dice.below(1 << 16) & self.dice.below(1 << 16);
            let rarity = 2 + self.dice.below(30);
            let dice = Dice::new(self.dice.below(u64::MAX));
            move |mishap: Mishap| {
                let rarity = if mishap == Mishap::ListingLeavesOrder { 2 } else { rarity };
                enabled & (1 << mishap as u32) != 0 && dice.one_in(rarity)
            }
        };
        let strikes = fate();
        let target = self.world.target.clone();
        self.world.source.set_fate(move |mishap, path| {
            // No client can learn of a key that neither side lists.
            strikes(mishap)
                && (mishap != Mishap::ListingSkipsKey || target.contents.lock().contains_key(path))
        });
        let strikes = fate();
        self.world.target.set_fate(move |mishap, _| {
            strikes(mishap) && !matches!(mishap, Mishap::LosesDrives | Mishap::ListingSkipsKey)
        });
    }

    /// The part of `contents` that this target can keep.
    fn comparable(&self, mut contents: Contents) -> Contents {
        if !self.keeps_versions {
            contents.retain(|_, all| all[0].body.is_some());
            for all in contents.values_mut() {
                *all = vec![Version { id: NULL_ID.to_owned(), date_ms: 0, ..all[0].clone() }];
            }
        }
        contents
    }

    fn check_losses(&self, before: &Contents) {
        let Self { seed, world, options, .. } = self;
        let source = self.comparable(world.source.snapshot());
        let after = world.target.snapshot();
        let mut removed = 0;
        for (path, lost) in world.lost.lock().iter() {
            let original = find(&source, path, &lost.id);
            assert!(
                original.is_none_or(|it| it.body != lost.body),
                "seed {seed}: the source still has {path}, {lost:?}"
            );
            assert!(
                options.deletes || original.is_some_and(|_| lost.date_ms < LATER_MS),
                "seed {seed}: {path} has lost {lost:?} without --delete"
            );
            let bucket = path.split('/').next().unwrap_or_default();
            assert!(
                options.allows_empty_source
                    || world.source.snapshot().keys().any(|it| it.starts_with(bucket)),
                "seed {seed}: {path} was lost to an empty source"
            );
            removed += u64::from(original.is_none() || lost.date_ms == LATER_MS);
        }
        assert!(
            options.max_removals.is_none_or(|it| removed <= it),
            "seed {seed}: {removed} removals"
        );
        assert!(!options.is_dry || after == *before, "seed {seed}: a dry run has written");
        for (path, tagged) in versions(before).filter(|(_, it)| it.tags.contains_key(LATER_TAG)) {
            let now = find(&after, path, &tagged.id).filter(|it| it.body == tagged.body);
            assert!(
                options.deletes || now.is_none_or(|it| it.tags.contains_key(LATER_TAG)),
                "seed {seed}: {path} has lost a tag without --delete"
            );
        }
    }

    fn assert_equal(&self, report: &crate::MirrorReport) {
        let source = self.comparable(self.world.source.snapshot());
        let target = self.comparable(self.world.target.snapshot());
        assert_eq!(source, target, "seed {}: {report}", self.seed);
    }
}

#[tokio::test]
async fn no_failure_removes_what_the_source_has_and_exit_0_means_equal() {
    let rounds = soak::rounds(400, 20_000);
    let mut successes = 0;
    let mut losses = 0;
    for round in 0..rounds {
        let scenario = Scenario::draw(soak::seed().wrapping_add(round));
        let Scenario { seed, world, options, .. } = &scenario;
        let before = world.target.snapshot();
        scenario.draw_mishaps();
        let report = world.run(options.clone()).await;
        scenario.check_losses(&before);
        if report.exit_code == 0 {
            scenario.assert_equal(&report);
            successes += 1;
        }
        losses += u64::from(!world.lost.lock().is_empty());

        // Refusing everything would be safe too. Once the failures end, one run must make the sides equal.
        world.source.set_fate(|_, _| false);
        world.target.set_fate(|_, _| false);
        let all =
            MirrorOptions { deletes: true, allows_empty_source: true, verifies: true, ..plain() };
        let report = world.run(all).await;
        scenario.assert_equal(&report);
        assert_ne!(report.exit_code, 1, "seed {seed}: {report}");
    }
    assert!(successes >= rounds / 20 && losses >= rounds / 20, "{successes}, {losses} of {rounds}");
}
