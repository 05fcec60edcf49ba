//! Good files, and the line that each mistake names.

use proptest::prelude::*;

use super::*;

const GOOD: &str = r#"region = "eu-central-1"
metadata = "postgres://me:hunter2@db/undercroft"

[rs]
data = 2
parity = 1

[[nodes]]
id = 1
host = "0.0.0.0"
port = 9991
path = "nodes/node-1/"
zone = "rack-1"
tier = "ssd"

[[nodes]]
id = 2
host = "fd00::2"
port = 9991
drives = ["/mnt/a", "b"]
roles = ["data", "metadata"]

[[nodes]]
id = 3
host = "0.0.0.0"
port = 9993
roles = ["gateway"]
"#;

fn parse(text: &str) -> Result<ClusterFile, FileError> {
    ClusterFile::parse(text, Path::new("/etc/uc"))
}

#[test]
fn a_good_file_is_understood() {
    let file = parse(GOOD).expect("is fine");
    assert_eq!(file.rs, Some(ReedSolomon { data: 2, parity: 1 }));
    assert_eq!(file.region.as_deref(), Some("eu-central-1"));
    assert!(!format!("{file:?}").contains("hunter2"));
    let url = file.metadata.expect("is there");
    assert_eq!(url.expose(), "postgres://me:hunter2@db/undercroft");
    let [first, second, third] = file.nodes.as_slice() else { panic!("{:?}", file.nodes) };
    assert_eq!(first.drives, [Path::new("/etc/uc/nodes/node-1")]);
    assert_eq!((first.id, first.port, first.roles.len()), (NodeId::new(1), 9991, 4));
    assert_eq!((&*first.zone, &*first.tier, &*second.zone), ("rack-1", "ssd", ""));
    assert_eq!(second.drives, [Path::new("/mnt/a"), Path::new("/etc/uc/b")]);
    assert_eq!(second.roles, BTreeSet::from([Role::Data, Role::Metadata]));
    assert_eq!((&*second.host, third.drives.len()), ("fd00::2", 0));
}

#[test]
fn each_mistake_has_one_clear_line() {
    let said = |from: &str, to: &str| {
        let text = GOOD.replacen(from, to, 1);
        assert_ne!(text, GOOD, "{from}");
        parse(&text).expect_err(to).to_string()
    };
    for (from, to, expected) in [
        (
            "region = ",
            "regoin = ",
            "line 1: `regoin` is not known in the file; the nearest is `region`, and known are rs, nodes, metadata, region",
        ),
        (
            "postgres://",
            "mysql://",
            "line 2: `metadata` must be a URL that begins with postgres://, postgresql://, mongodb:// or etcd://",
        ),
        (
            "data = 2",
            "data = 3",
            "line 5: data and parity need 4 drives, and the nodes with role data have 3",
        ),
        (
            "data = 2",
            "data = 32",
            "line 5: data and parity are 33 shards, and a blob has at most 32",
        ),
        ("port = 9991", "Port = 0", "line 11: `port` must be a number from 1 to 65535"),
        ("port = 9991", "PORT = 9991\nport = 9991", "line 11: `port` is set twice"),
        ("parity = 1\n", "", "line 4: [rs] needs `parity`"),
        ("id = 2", "id = 1", "line 17: id 1 belongs to another node, or stands there twice"),
        (
            "port = 9993",
            "port = 9991",
            "line 26: port 9991 of 0.0.0.0 belongs to another node, or stands there twice",
        ),
        (
            "\"b\"]",
            "\n\"/mnt/a/\"]",
            "line 21: /mnt/a on fd00::2 belongs to another node, or stands there twice",
        ),
        ("port = 9991", "port = 99910", "line 11: `port` must be a number from 1 to 65535"),
        (
            "tier = ",
            "drives = ",
            "line 14: `drives` must be a list of directories, at least one: [\"/mnt/a\", \"/mnt/b\"]",
        ),
        (
            "tier = \"ssd\"",
            "drives = [\"c\"]",
            "line 14: a node has `path` for one drive or `drives` for several, not both",
        ),
        ("path = \"nodes/node-1/\"\n", "", "line 8: [[nodes]] needs `path`"),
        (
            "\"metadata\"]",
            "\"metdata\"]",
            "line 21: `roles` must be a list of gateway, data, control and metadata, at least one of them",
        ),
        ("[[nodes]]", "[nodes]", "line 16: this cannot be read: duplicate key"),
        (
            "port = 9991",
            "port 9991",
            "line 11: this cannot be read: key with no value, expected `=`",
        ),
        ("port = 9991", "port = 9991\nport = 9992", "line 12: this cannot be read: duplicate key"),
    ] {
        assert_eq!(said(from, to), expected);
    }
    let error = parse("region = \"a\"").expect_err("has no nodes").to_string();
    assert_eq!(error, "line 1: the file needs `nodes`");
}

proptest! {
    /// Wherever the line stands, whatever is around it.
    #[test]
    fn a_mistake_names_its_line(
        line in 0..GOOD.lines().count(),
        wrong_key: bool,
        above in prop::collection::vec(0..GOOD.lines().count(), 0..5),
    ) {
        let mut lines: Vec<String> = GOOD.lines().map(str::to_owned).collect();
        let Some((key, value)) = GOOD.lines().nth(line).and_then(|line| line.split_once(" = ")) else {
            return Ok(());
        };
        lines[line] = if wrong_key { format!("{key}_ = {value}") } else { format!("{key} = false") };
        for &above in &above {
            lines[above].insert_str(0, "# 1 = [\n\n");
        }
        let expected = 1 + line + 2 * above.iter().filter(|above| **above <= line).count();
        let error = parse(&lines.join("\n")).expect_err("is wrong");
        prop_assert_eq!(error.line, expected, "{}", error);
        prop_assert!(!error.to_string().contains('\n'));
    }

    #[test]
    fn any_text_is_read_without_a_panic(text in "\\PC*|([a-z]+ = |[\\[\\]\"#\n0-9])*") {
        let _ = parse(&text);
    }
}
