//! Default geometries and placements against the loss of each machine and zone.

use std::collections::{BTreeMap, BTreeSet};

use erasure::Geometry;
use placement::{DomainKind, Drive, DriveDomains, DriveRole, DriveTier, Layout, Override};
use runtime::{Entropy as _, SimEntropy};
use types::{DriveId, NodeId};

use crate::{BlobSpec, Topology, default_geometry};

/// Each machine is its zone and its number of drives.
fn topology(machines: impl IntoIterator<Item = (u64, u64)>) -> Topology {
    let mut layout = Layout::empty();
    for (node, (zone, drives)) in (1..).zip(machines) {
        layout.drives.extend((0..drives).map(|drive| Drive {
            id: DriveId::new(node * 100 + drive),
            node: NodeId::new(node),
            zone: zone.to_string(),
            tier: DriveTier::ALL[(node * drive % 3) as usize],
            capacity_bytes: (1 + (node + drive) % 7) << 40,
            state: DriveRole::Active,
            path_hint: String::new(),
        }));
    }
    let geometry = default_geometry(&layout);
    Topology::new(layout, geometry)
}

/// The drives of each domain.
fn domains(layout: &Layout, name: fn(&Drive) -> String) -> Vec<Vec<DriveId>> {
    let mut all: BTreeMap<String, Vec<DriveId>> = BTreeMap::new();
    layout.drives.iter().for_each(|drive| all.entry(name(drive)).or_default().push(drive.id));
    all.into_values().collect()
}

fn survives(geometry: Geometry, drives: &[DriveId], domains: &[Vec<DriveId>]) -> bool {
    let left = |lost: &Vec<DriveId>| drives.iter().filter(|drive| !lost.contains(drive)).count();
    drives.len() == geometry.total() && domains.iter().all(|lost| left(lost) >= geometry.data())
}

#[test]
fn the_default_geometry_follows_the_machines() {
    for (machines, expected) in [
        (&[12][..], "8+2"),
        (&[4, 4], "6+2"),
        (&[1, 1, 1], "2+1"),
        (&[2, 1, 1], "2+1"),
        (&[2, 2, 2], "4+2"),
        (&[3, 3, 3], "6+3"),
        (&[4, 4, 4], "6+3"),
        (&[6, 1, 1], "2+2"),
        (&[4, 4, 4, 4], "6+2"),
        (&[6, 6, 6, 6, 6], "8+2"),
    ] {
        let found = topology(machines.iter().map(|drives| (0, *drives))).geometry;
        assert_eq!(found.to_string(), expected, "{machines:?}");
    }
}

#[test]
fn a_machine_that_joins_while_another_is_down_widens_the_geometry_only_after_its_return() {
    let five = topology([(0, 1); 5]).layout;
    let offline = NodeId::new(2);
    let replaced = five.with_stand_in(NodeId::new(5), &[offline].into()).expect("a change");
    assert_eq!(default_geometry(&replaced).to_string(), "3+1");
    let returned = replaced.with_stand_in(offline, &BTreeSet::new()).expect("a change");
    assert_eq!(default_geometry(&returned).to_string(), "3+2");
}

#[test]
fn every_write_survives_a_machine_and_a_zone_even_while_another_is_offline() {
    for seed in 0..soak::size(200, 5000) {
        let entropy = SimEntropy::new(seed);
        let below = |end: u64| entropy.nonzero_u64() % end;
        let zones = 1 + below(5);
        let topology = topology((0..3 + below(7)).map(|_| (below(zones), 1 + below(6))));
        let mut all = domains(&topology.layout, |drive| drive.zone.clone());
        if all.len() < 3 {
            all.clear();
        }
        all.extend(domains(&topology.layout, |drive| drive.node.to_string()));
        let asked = BlobSpec::default();
        assert_eq!(topology.writable(asked, |_| true), Some(topology.geometry), "seed {seed}");
        for offline in all.iter().chain([&Vec::new()]) {
            let up = |drive| !offline.contains(&drive);
            let geometry = topology.writable(asked, up).expect("writes go on");
            let drives = topology.place(below(1000) as u32, geometry, asked.tier, up);
            assert!(survives(geometry, &drives, &all), "seed {seed}: {geometry} on {drives:?}");
            assert!(!topology.is_exposed(asked, geometry, &drives), "seed {seed}");
            // Only a narrower blob gets a repair task.
            assert!(geometry == topology.geometry || geometry.total() < topology.geometry.total());
        }
    }
}

#[test]
fn a_chosen_geometry_that_cannot_survive_a_zone_stays_and_survives_a_machine() {
    let topology = topology([(0, 1); 8].into_iter().chain([(1, 4), (2, 4)]));
    let geometry: Geometry = "8+2".parse().expect("a geometry");
    let asked = BlobSpec { geometry: Some(geometry), ..BlobSpec::default() };
    assert_eq!(topology.writable(asked, |_| true), Some(geometry));
    assert_eq!(topology.fatal_domain(geometry), Some(DomainKind::Zone));
    let drives = topology.place(0, geometry, asked.tier, |_| true);
    assert!(survives(geometry, &drives, &domains(&topology.layout, |it| it.node.to_string())));
    assert!(!topology.is_exposed(asked, geometry, &drives));
    assert!(topology.is_exposed(BlobSpec::default(), geometry, &drives));
}

/// Whether the cover of `geometry` says that every new blob survives the loss of `machine`.
fn permits_loss(topology: &Topology, geometry: Geometry, machine: u64) -> bool {
    let drives = topology.layout.drives.iter().filter(|drive| drive.node.get() == machine);
    let lost: BTreeSet<DriveId> = drives.map(|drive| drive.id).collect();
    let domains = DriveDomains::of(&topology.layout);
    let cover = topology.cover(geometry, DriveTier::Hot, |_| true);
    cover.iter().all(|group| domains.spare(group, &lost).is_some())
}

#[test]
fn the_cover_includes_a_machine_that_rarely_gets_the_extra_shard() {
    let mut topology = topology([(0, 3), (0, 1), (0, 3)]);
    topology.layout.drives.iter_mut().for_each(|drive| drive.tier = DriveTier::Hot);
    topology.layout.drives[6].capacity_bytes = 1 << 34;
    let geometry: Geometry = "4+2".parse().expect("a geometry");
    let machines = domains(&topology.layout, |drive| drive.node.to_string());
    let needs_the_third = |group: &u32| {
        let drives = topology.place(*group, geometry, DriveTier::Hot, |_| true);
        !survives(geometry, &drives, &machines[2..])
    };
    let groups = topology.layout.groups;
    let needing = (0..groups).filter(needs_the_third).count() as u32;
    assert!((1..groups / 50).contains(&needing), "{needing} of {groups}");
    let permitted = [1, 2, 3].map(|machine| permits_loss(&topology, geometry, machine));
    assert_eq!(permitted, [false, true, false]);
}

#[test]
fn the_cover_includes_an_override_that_crowds_a_machine() {
    let mut topology = topology([(0, 2); 3]);
    topology.layout.drives.iter_mut().for_each(|drive| drive.tier = DriveTier::Hot);
    let geometry: Geometry = "2+1".parse().expect("a geometry");
    assert!(permits_loss(&topology, geometry, 1));
    let mut placed = topology.place(7, geometry, DriveTier::Hot, |_| true);
    placed.sort_unstable();
    let other_of_the_first = DriveId::new(placed[0].get() ^ 1);
    topology.layout.overrides.push(Override { group: 7, from: placed[1], to: other_of_the_first });
    assert!(!permits_loss(&topology, geometry, 1));
}

#[test]
fn every_placement_group_has_the_spread_and_the_drives_of_the_cover() {
    for seed in 0..soak::size(500, 20_000) {
        let entropy = SimEntropy::new(seed);
        let below = |end: u64| entropy.nonzero_u64() % end;
        let zones = 1 + below(5);
        let topology = topology((0..1 + below(9)).map(|_| (below(zones), 1 + below(6))));
        let drives = topology.layout.drives.iter().map(|drive| drive.id);
        let offline: Vec<DriveId> = drives.filter(|_| below(4) == 0).collect();
        let up = |drive| !offline.contains(&drive);
        let chosen = Geometry::new(1 + below(8) as u8, 1 + below(4) as u8).expect("a geometry");
        let asked = BlobSpec {
            geometry: (below(3) > 0).then_some(chosen),
            tier: DriveTier::ALL[below(3) as usize],
        };
        let Some(geometry) = topology.writable(asked, up) else { continue };
        let cover = topology.cover(geometry, asked.tier, up);
        let [cover] = &cover[..] else { panic!("seed {seed}: {cover:?}") };
        assert!(offline.iter().all(|drive| !cover.drives.contains(drive)), "seed {seed}");
        let domains = DriveDomains::of(&topology.layout);
        for group in 0..40 {
            let drives = topology.place(group, geometry, asked.tier, up);
            let placed = domains.group(geometry.data(), drives);
            assert_eq!(placed.spread, cover.spread, "seed {seed}, group {group}");
            assert!(placed.drives.is_subset(&cover.drives), "seed {seed}, group {group}");
        }
    }
}
