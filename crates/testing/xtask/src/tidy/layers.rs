//! The folders below `crates/` are layers, and no dependency points to a higher one.

use super::Violation;
use super::workspace::{CratePlace, Workspace};

/// From the bottom up. Cargo itself refuses a circle within a layer.
pub(super) const LAYERS: [&str; 11] = [
    "base", "data", "metadata", "access", "engines", "clients", "services", "cluster", "api",
    "app", TESTING,
];

/// The tests of every crate may use this layer.
const TESTING: &str = "testing";

/// Dependencies that the order of layers allows and the architecture does not. Each name is a layer or a crate.
struct LayerFence {
    users: &'static [&'static str],
    forbidden: &'static [&'static str],
    /// The fence does not bind these crates, on either side.
    exempt: &'static [&'static str],
    reason: &'static str,
}

const FENCES: [LayerFence; 7] = [
    LayerFence {
        users: &["api"],
        forbidden: &["data", "metadata"],
        exempt: &[],
        reason: "a face reaches drives and records through an engine or a service",
    },
    LayerFence {
        users: &["api"],
        forbidden: &["api"],
        exempt: &["front"],
        reason: "faces share only `front`",
    },
    LayerFence {
        users: &["clients"],
        forbidden: &["metadata", "access", "engines"],
        exempt: &[],
        reason: "a client reaches a server over HTTP",
    },
    LayerFence {
        users: &["objects", "tables"],
        forbidden: &["objects", "tables"],
        exempt: &[],
        reason: "work on both engines belongs in a service",
    },
    LayerFence {
        users: &["access", "engines", "services", "cluster", "app"],
        forbidden: &["metadata"],
        exempt: &["kv", "feed", "host"],
        reason: "only `host` chooses the store behind the trait `Kv`",
    },
    LayerFence {
        users: &["blobs", "access", "engines", "services"],
        forbidden: &["shards"],
        exempt: &[],
        reason: "a drive may be on another machine, so use `net`",
    },
    LayerFence {
        users: &["erasure", "placement", "lifecycle", "bucket-web", "bucket-rules"],
        forbidden: &LAYERS,
        exempt: &["types"],
        reason: "a pure crate gives the same answer on every machine",
    },
];

/// Checks the folder and the dependencies of every crate.
pub(super) fn check(workspace: &Workspace) -> Vec<Violation> {
    let mut violations = Vec::new();
    for package in &workspace.packages {
        let user = package.place();
        if !LAYERS.contains(&user.layer) || user.name != package.name {
            let message = format!("move it to crates/LAYER/{}: {LAYERS:?}", package.name);
            violations.push(Violation::new(package.manifest(), 0, message));
            continue;
        }
        for dependency in &package.dependencies {
            let Some(used) = dependency.place() else { continue };
            let judge = if dependency.is_dev() { objection_in_tests } else { objection };
            if let Some(reason) = judge(user, used) {
                let message = format!("`{}` may not use `{}`: {reason}", user.name, used.name);
                violations.push(Violation::new(package.manifest(), 0, message));
            }
        }
    }
    violations
}

fn objection(user: CratePlace<'_>, used: CratePlace<'_>) -> Option<&'static str> {
    let fence = FENCES.iter().find(|fence| fence.separates(user, used));
    objection_to_direction(user, used).or(fence.map(|fence| fence.reason))
}

fn objection_in_tests(user: CratePlace<'_>, used: CratePlace<'_>) -> Option<&'static str> {
    if used.layer == TESTING { None } else { objection_to_direction(user, used) }
}

fn objection_to_direction(user: CratePlace<'_>, used: CratePlace<'_>) -> Option<&'static str> {
    let height = |layer: &str| LAYERS.iter().position(|known| *known == layer);
    (height(used.layer) > height(user.layer)).then_some("it lies in a higher layer")
}

impl LayerFence {
    fn separates(&self, user: CratePlace<'_>, used: CratePlace<'_>) -> bool {
        let is_exempt = is_among(user, self.exempt) || is_among(used, self.exempt);
        is_among(user, self.users) && is_among(used, self.forbidden) && !is_exempt
    }
}

fn is_among(place: CratePlace<'_>, names: &[&str]) -> bool {
    names.contains(&place.layer) || names.contains(&place.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dependencies_point_down_and_respect_the_fences() {
        // User, used, allowed in the product, allowed in tests.
        let cases = [
            ("services/usage", "engines/objects", true, true),
            ("services/costs", "services/usage", true, true),
            ("engines/objects", "services/jobs", false, false),
            ("base/runtime", "testing/soak", false, true),
            ("api/api-s3", "api/front", true, true),
            ("api/api-s3", "api/api-iam", false, true),
            ("api/api-s3", "metadata/kv", false, true),
            ("cluster/host", "metadata/kv-raft", true, true),
            ("cluster/control", "metadata/kv-raft", false, true),
            ("engines/lifecycle", "base/runtime", false, true),
        ];
        for (user, used, in_product, in_tests) in cases {
            let from = CratePlace::of(user);
            let to = CratePlace::of(used);
            assert_eq!(objection(from, to).is_none(), in_product, "{user} -> {used}");
            assert_eq!(objection_in_tests(from, to).is_none(), in_tests, "{user} -> {used}");
        }
    }
}
