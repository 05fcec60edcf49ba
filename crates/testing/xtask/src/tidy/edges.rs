//! Which crate may know which: the map of `ARCHITECTURE.md`, enforced.

use super::Violation;
use super::workspace::Workspace;

/// Name, level, and the crates that it may depend on. Bottom-up, the list is the architecture. Crates of one level
/// never import each other, except that `runtime` uses `types`.
const CRATES: &[(&str, u32, &str)] = &[
    ("types", 0, ""),
    ("runtime", 0, "types"),
    ("soak", 0, ""),
    ("settings", 0, ""),
    ("md5-lanes", 0, ""),
    ("saved-files", 0, ""),
    ("select", 1, "saved-files"),
    ("servers", 1, "soak"),
    ("outbound", 1, "runtime"),
    ("systemd", 1, "types runtime"),
    ("keys", 1, "types runtime"),
    ("erasure", 1, "types runtime"),
    ("placement", 1, "types runtime"),
    ("lifecycle", 1, "types"),
    ("bucket-web", 1, "types"),
    ("bucket-rules", 1, "types"),
    ("minio-forms", 1, "types"),
    ("shards", 1, "types runtime"),
    ("kv", 1, "types runtime"),
    ("container", 2, "settings runtime outbound minio-forms"),
    ("otlp", 2, "types runtime outbound"),
    ("net", 2, "types runtime outbound shards"),
    ("feed", 2, "types runtime kv"),
    ("s3-client", 2, "types runtime outbound md5-lanes"),
    ("minio-drives", 2, "types runtime erasure minio-forms"),
    ("kv-fjall", 2, "types runtime kv"),
    ("kv-postgres", 2, "types runtime outbound kv"),
    ("kv-etcd", 2, "types runtime kv"),
    ("kv-mongodb", 2, "types runtime kv"),
    ("mirror", 3, "types runtime outbound s3-client md5-lanes minio-forms minio-drives"),
    ("init-client", 3, "types runtime outbound s3-client md5-lanes minio-forms"),
    ("logging", 3, "runtime otlp"),
    ("kv-local", 3, "types runtime kv kv-fjall"),
    ("kv-raft", 3, "types runtime kv kv-fjall"),
    ("kv-testing", 4, "types runtime soak kv"),
    ("tenancy", 4, "types runtime keys kv"),
    ("federation", 5, "types runtime outbound tenancy"),
    ("blobs", 5, "types runtime keys md5-lanes erasure placement net"),
    ("iam", 8, "types runtime kv tenancy federation"),
    ("jobs", 5, "types runtime kv tenancy"),
    ("audit", 5, "types runtime outbound logging tenancy"),
    ("bucket-keys", 5, "types runtime keys kv tenancy"),
    ("object-functions", 5, "types runtime outbound kv tenancy"),
    (
        "object-records",
        6,
        "types keys erasure placement lifecycle bucket-web bucket-rules net kv feed tenancy blobs",
    ),
    (
        "object-check",
        7,
        "types keys erasure lifecycle bucket-web bucket-rules net kv tenancy object-records",
    ),
    (
        "objects",
        8,
        "types runtime keys erasure placement lifecycle bucket-web net kv tenancy blobs bucket-keys \
         bucket-rules feed object-check object-records",
    ),
    ("vault", 8, "runtime outbound bucket-keys"),
    ("membership", 8, "types runtime placement net kv tenancy"),
    ("tables", 8, "types runtime keys kv tenancy"),
    ("front", 8, "types runtime outbound tenancy"),
    ("events", 9, "types runtime outbound bucket-rules kv feed tenancy object-records"),
    (
        "replication",
        9,
        "types runtime outbound bucket-rules kv feed s3-client tenancy object-records objects",
    ),
    ("bucket-logs", 9, "types runtime tenancy objects"),
    ("inventory", 9, "types runtime kv tenancy jobs objects"),
    ("table-backups", 9, "types runtime saved-files kv tenancy jobs objects tables"),
    (
        "host",
        9,
        "types runtime keys erasure placement shards net kv kv-local kv-raft kv-postgres \
         kv-etcd kv-mongodb tenancy bucket-keys objects membership settings object-records",
    ),
    ("usage", 9, "types runtime placement kv tenancy jobs objects tables"),
    ("costs", 10, "types runtime placement kv tenancy usage"),
    ("quotas", 10, "types runtime kv tenancy usage"),
    (
        "access-patterns",
        11,
        "types runtime placement lifecycle kv tenancy jobs objects usage costs",
    ),
    ("reports", 11, "types runtime outbound kv tenancy objects usage costs"),
    (
        "control",
        12,
        "types runtime keys erasure placement shards net kv tenancy bucket-keys objects membership \
         tables iam host logging outbound object-check object-records \
         jobs usage costs quotas access-patterns reports bucket-rules feed events replication \
         inventory object-functions table-backups",
    ),
    (
        "commands",
        13,
        "types runtime settings logging net tenancy membership host control usage costs container outbound s3-client mirror minio-forms",
    ),
    ("doctor", 13, "types runtime outbound shards net membership front host control"),
    (
        "api-s3",
        13,
        "types runtime bucket-logs lifecycle bucket-web front tenancy bucket-keys objects bucket-rules events replication \
         minio-forms saved-files select inventory object-functions",
    ),
    ("api-events", 13, "types runtime md5-lanes bucket-rules front tenancy events"),
    ("api-usage", 13, "types runtime kv front tenancy usage costs access-patterns"),
    ("api-iam", 13, "types runtime front tenancy iam"),
    ("api-minio", 13, "types runtime front tenancy iam control minio-forms"),
    ("api-dynamodb", 13, "types runtime front tenancy tables table-backups"),
    ("api-documents", 13, "types runtime front tenancy tables membership control"),
    ("api-admin", 13, "types runtime front membership control"),
    ("console", 13, "types runtime front tenancy federation iam usage costs control"),
    ("bench", 13, "types runtime outbound s3-client"),
    (
        "undercroft",
        14,
        "types runtime outbound audit bucket-logs otlp logging systemd keys erasure shards net kv tenancy objects membership tables \
         bucket-keys vault front federation host iam control commands doctor api-s3 api-dynamodb api-documents api-iam api-admin bench settings container \
         jobs usage costs quotas access-patterns reports api-usage console feed events replication api-events \
         api-minio init-client minio-forms object-functions table-backups",
    ),
    (
        "sim",
        14,
        "types runtime erasure placement shards net kv tenancy objects object-check object-records",
    ),
    ("xtask", 14, ""),
    (
        "conformance",
        15,
        "types runtime soak servers shards kv kv-raft tenancy tables api-s3 api-dynamodb sim \
         object-records minio-drives saved-files select",
    ),
];

/// The suite that every engine runs in its own tests; its tests run the engines in turn.
const KV_SUITE: &str = "kv-testing";

/// Normal dependencies stay within the table; those of tests, within the levels below.
pub(super) fn check(workspace: &Workspace) -> Vec<Violation> {
    let mut violations = Vec::new();
    for package in &workspace.packages {
        let manifest = format!("crates/{}/Cargo.toml", package.name);
        let Some((_, level, allowed)) = find(&package.name) else {
            let message =
                "this crate is not in the table of crates/testing/xtask/src/tidy/edges.rs";
            violations.push(Violation::new(manifest, 0, message));
            continue;
        };
        for dependency in package.dependencies.iter().filter(|d| d.is_ours()) {
            let below = find(&dependency.name).is_some_and(|(_, other, _)| other < level);
            let for_tests = dependency.is_dev() && (below || dependency.name == KV_SUITE);
            let fine = for_tests || allowed.split_whitespace().any(|name| name == dependency.name);
            if !fine {
                let message = format!("`{}` may not know `{}`", package.name, dependency.name);
                violations.push(Violation::new(manifest.clone(), 0, message));
            }
        }
    }
    violations
}

fn find(name: &str) -> Option<&'static (&'static str, u32, &'static str)> {
    CRATES.iter().find(|(known, _, _)| *known == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_no_edge_upwards() {
        for (name, level, allowed) in CRATES {
            for other in allowed.split_whitespace() {
                let (_, other_level, _) = find(other).expect("every edge ends in the table");
                let vocabulary = (*name, other) == ("runtime", "types");
                assert!(other_level < level || vocabulary, "{name} -> {other}");
            }
        }
    }
}
