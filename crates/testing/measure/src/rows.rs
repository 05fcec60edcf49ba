//! The rows of the table: each is a load on servers in one setup.

use clap::ValueEnum;
use clap::builder::PossibleValuesParser;

use super::cluster;
use super::s5cmd::FileTransfer;
use super::servers::ShardGeometry;

/// The drives and the transport of the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ServerSetup {
    /// Six drives.
    #[value(name = "4+2")]
    SixDrives,
    /// One drive.
    #[value(name = "1+0")]
    OneDrive,
    /// The drives of --nodes, five as in `undercroft dev`.
    Dev,
    /// As dev, with TLS and for Undercroft alone.
    Tls,
    /// Three machines with two drives each, in network namespaces. Needs root.
    Cluster,
}

impl ServerSetup {
    pub(super) fn drives(self, nodes: u16) -> u16 {
        match self {
            Self::SixDrives | Self::Cluster => 6,
            Self::OneDrive => 1,
            Self::Dev | Self::Tls => nodes,
        }
    }

    pub(super) fn heading(self, nodes: u16) -> String {
        match self {
            Self::OneDrive => "One machine with one drive".to_owned(),
            Self::SixDrives | Self::Dev => {
                format!("One machine with {} drives", self.drives(nodes))
            }
            Self::Tls => format!("One machine with {nodes} drives and TLS"),
            Self::Cluster => "Three machines".to_owned(),
        }
    }

    pub(super) fn label(self, geometry: ShardGeometry) -> String {
        match self {
            Self::Tls => format!("{geometry}, TLS"),
            Self::Cluster => format!("{geometry}, {} machines", cluster::MACHINES),
            Self::SixDrives | Self::OneDrive | Self::Dev => geometry.to_string(),
        }
    }
}

/// The unit of a row's rate and processor time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RateUnit {
    Bytes,
    Requests,
    Keys,
}

/// The numbers of objects that rows read.
#[derive(Clone, Copy)]
pub(super) struct DatasetSizes {
    pub(super) listed: u64,
    pub(super) small: u64,
    pub(super) large: u64,
}

/// One kind of load.
#[derive(Clone, Copy)]
pub(super) struct LoadSpec {
    /// The name for `--rows`.
    pub(super) name: &'static str,
    title: &'static str,
    /// The arguments of `undercroft bench` without `--size`, or `s5cmd` and a direction. `{n}`, here
    /// and in the title, is the number of objects.
    command: &'static str,
    /// The size of objects or items. Neighbouring rows of one size share their servers.
    size: &'static str,
    pub(super) unit: RateUnit,
    /// Names the objects or the table that the load prepares once and then reuses.
    pub(super) dataset: Option<&'static str>,
    setups: &'static [ServerSetup],
    is_default: bool,
}

const LARGE: LoadSpec = LoadSpec {
    name: "",
    title: "",
    command: "",
    size: "64MiB",
    unit: RateUnit::Bytes,
    dataset: None,
    setups: &[
        ServerSetup::SixDrives,
        ServerSetup::OneDrive,
        ServerSetup::Tls,
        ServerSetup::Cluster,
    ],
    is_default: true,
};
const PARTS: LoadSpec =
    LoadSpec { size: "80MiB", setups: &[ServerSetup::SixDrives, ServerSetup::OneDrive], ..LARGE };
const SMALL: LoadSpec = LoadSpec {
    unit: RateUnit::Requests,
    setups: &[ServerSetup::Dev, ServerSetup::Cluster],
    ..LARGE
};
const TINY: LoadSpec = LoadSpec {
    size: "4KiB",
    setups: &[ServerSetup::Dev, ServerSetup::Tls, ServerSetup::Cluster],
    ..SMALL
};
const EXTRA: LoadSpec = LoadSpec { is_default: false, ..SMALL };
const LIST: LoadSpec = LoadSpec { size: "0", unit: RateUnit::Keys, ..SMALL };
const ITEMS: LoadSpec = LoadSpec { size: "200", ..TINY };
const EXTRA_ITEMS: LoadSpec = LoadSpec { is_default: false, ..ITEMS };
const SMALL_FILES: LoadSpec = LoadSpec { size: "16KiB", ..EXTRA };
const LARGE_FILES: LoadSpec = LoadSpec { size: "256MiB", unit: RateUnit::Bytes, ..EXTRA };

#[rustfmt::skip]
const LOADS: [LoadSpec; 33] = [
    LARGE.row("put-64m", "PUT 64 MiB, 2 streams", "s3 --op put --concurrency 2"),
    LARGE.row("get-64m", "GET 64 MiB of {n} objects, 2 streams", "s3 --op get --concurrency 2 --objects {n}").on("large"),
    LARGE.row("get-hot", "GET 64 MiB of one object, 2 streams", "s3 --op get --concurrency 2 --objects 1").on("hot"),
    PARTS.row("put-parts", "PUT parts of 8 MiB, 10 at a time", "s3 --op put --part-size 8MiB --concurrency 10"),
    PARTS.row("get-parts", "GET ranges of 8 MiB, 10 at a time", "s3 --op get --part-size 8MiB --range-size 8MiB --concurrency 10 --objects 1").on("parts"),
    PARTS.row("get-ranges", "GET ranges of 1 MiB, 10 at a time", "s3 --op get --part-size 8MiB --range-size 1MiB --concurrency 10 --objects 1").on("parts"),
    EXTRA.row("put-1m", "PUT 1 MiB, 8 connections", "s3 --op put --concurrency 8").sized("1MiB"),
    EXTRA.row("get-1m", "GET 1 MiB, 8 connections", "s3 --op get --concurrency 8 --objects 200").sized("1MiB").on("medium"),
    SMALL.row("put-64k", "PUT 64 KiB, 32 connections", "s3 --op put --concurrency 32").sized("64KiB"),
    SMALL.row("get-64k", "GET 64 KiB of {n} objects, 32 connections", "s3 --op get --concurrency 32 --objects {n}").sized("64KiB").on("small"),
    SMALL.row("put-64k-1", "PUT 64 KiB, 1 connection", "s3 --op put --concurrency 1").sized("64KiB"),
    EXTRA.row("put-9k", "PUT 9 KiB, 32 connections", "s3 --op put --concurrency 32").sized("9KiB"),
    EXTRA.row("put-8k", "PUT 8 KiB, 32 connections", "s3 --op put --concurrency 32").sized("8KiB"),
    TINY.row("put-4k", "PUT 4 KiB, 32 connections", "s3 --op put --concurrency 32"),
    TINY.row("get-4k", "GET 4 KiB of {n} objects, 32 connections", "s3 --op get --concurrency 32 --objects {n}").on("tiny"),
    SMALL.row("put-4k-1", "PUT 4 KiB, 1 connection", "s3 --op put --concurrency 1").sized("4KiB"),
    SMALL.row("get-4k-1", "GET 4 KiB of {n} objects, 1 connection", "s3 --op get --concurrency 1 --objects {n}").sized("4KiB").on("tiny"),
    EXTRA.row("mixed-4k", "mixed 4 KiB, 32 connections", "s3 --op mixed --concurrency 32 --objects 5000").sized("4KiB"),
    EXTRA.row("delete-4k", "DELETE 4 KiB, 32 connections", "s3 --op delete --concurrency 32 --objects 30000").sized("4KiB"),
    LIST.row("list", "LIST, 1 stream, {n} keys", "s3 --op list --concurrency 1 --objects {n}").on("list"),
    LoadSpec { is_default: false, ..LIST }.row("list-2", "LIST, 2 streams, {n} keys", "s3 --op list --concurrency 2 --objects {n}").on("list"),
    ITEMS.row("table-put", "PutItem, 32 connections", "tables --op put --concurrency 32").on("written"),
    ITEMS.row("table-get", "GetItem, 32 connections", "tables --op get --concurrency 32 --items 2000").on("read"),
    EXTRA_ITEMS.row("table-query", "Query of 100 items, 32 connections", "tables --op query --concurrency 32 --items 2000").on("queried"),
    EXTRA_ITEMS.row("table-transact", "transaction of 2 items, 32 connections", "tables --op transact --concurrency 32").on("written"),
    EXTRA_ITEMS.row("table-put-1", "PutItem, 1 connection", "tables --op put --concurrency 1").on("written"),
    EXTRA_ITEMS.row("table-get-1", "GetItem, 1 connection", "tables --op get --concurrency 1 --items 2000").on("read"),
    EXTRA_ITEMS.row("table-query-1", "Query of 100 items, 1 connection", "tables --op query --concurrency 1 --items 2000").on("queried"),
    EXTRA_ITEMS.row("table-transact-1", "transaction of 2 items, 1 connection", "tables --op transact --concurrency 1").on("written"),
    SMALL_FILES.row("s5cmd-up-small", "s5cmd uploads {n} files of 16 KiB", "s5cmd up"),
    SMALL_FILES.row("s5cmd-down-small", "s5cmd downloads {n} files of 16 KiB", "s5cmd down"),
    LARGE_FILES.row("s5cmd-up-large", "s5cmd uploads {n} files of 256 MiB", "s5cmd up"),
    LARGE_FILES.row("s5cmd-down-large", "s5cmd downloads {n} files of 256 MiB", "s5cmd down"),
];

/// The loads of `--compare`. Small reads come first, while all servers hold the same objects, and
/// large writes last, because they would push other files out of the page cache.
const COMPARED: [&str; 11] = [
    "get-4k",
    "get-4k-1",
    "list",
    "s5cmd-down-small",
    "put-4k",
    "put-4k-1",
    "s5cmd-up-small",
    "get-64m",
    "s5cmd-down-large",
    "put-64m",
    "s5cmd-up-large",
];
/// Its loads of tables, which run on one drive as their peer does.
const COMPARED_TABLES: [&str; 8] = [
    "table-get",
    "table-get-1",
    "table-query",
    "table-query-1",
    "table-put",
    "table-put-1",
    "table-transact",
    "table-transact-1",
];
/// s5cmd copies at least this many large files, so that it has as many ranges under way as it has for a user.
const LARGE_FILES_MIN: u64 = 4;

impl LoadSpec {
    const fn row(self, name: &'static str, title: &'static str, command: &'static str) -> Self {
        Self { name, title, command, ..self }
    }

    const fn sized(self, size: &'static str) -> Self {
        Self { size, ..self }
    }

    const fn on(self, dataset: &'static str) -> Self {
        Self { dataset: Some(dataset), ..self }
    }
}

/// A load in one setup.
pub(super) struct TableRow {
    pub(super) load: LoadSpec,
    pub(super) setup: ServerSetup,
    pub(super) title: String,
    /// The arguments of `undercroft bench`, unless s5cmd makes the `transfer`.
    pub(super) line: String,
    pub(super) transfer: Option<FileTransfer>,
}

impl TableRow {
    fn new(load: LoadSpec, setup: ServerSetup, sizes: DatasetSizes) -> Self {
        let transfer = load.command.strip_prefix("s5cmd ").map(|direction| {
            let (files, file_bytes) = match load.unit {
                RateUnit::Bytes => (sizes.large.div_ceil(10).max(LARGE_FILES_MIN), 256 << 20),
                RateUnit::Requests | RateUnit::Keys => (sizes.small.div_ceil(4), 16 << 10),
            };
            FileTransfer { is_upload: direction == "up", files, file_bytes }
        });
        let count = match (transfer, load.unit) {
            (Some(transfer), _) => transfer.files,
            (None, RateUnit::Bytes) => sizes.large,
            (None, RateUnit::Requests) => sizes.small,
            (None, RateUnit::Keys) => sizes.listed,
        };
        let [title, command] =
            [load.title, load.command].map(|text| text.replace("{n}", &count.to_string()));
        // A removal would take time, and its collection would disturb the next server's run.
        let mut line = format!("{command} --size {} --keep", load.size);
        match load.dataset {
            Some(name) if line.starts_with("tables") => line += &format!(" --table {name}"),
            Some(name) => line += &format!(" --prefix {name}/"),
            None => {}
        }
        Self { load, setup, title, line, transfer }
    }

    /// The arguments that prepare the row's objects, small ones on many connections, and measure
    /// next to nothing.
    pub(super) fn fill_line(&self) -> String {
        let mut words: Vec<&str> = self.line.split(' ').collect();
        let flag = words.iter().position(|&word| word == "--concurrency");
        if let Some(flag) = flag.filter(|_| self.load.unit != RateUnit::Bytes) {
            words[flag + 1] = "32";
        }
        format!("{} --duration 1ms", words.join(" "))
    }

    pub(super) fn is_for_tables(&self) -> bool {
        self.load.command.starts_with("tables")
    }

    /// Whether two rows run on the same servers. Fresh servers bound the disk space, and keep one
    /// load's memory out of the next.
    pub(super) fn shares_servers(&self, other: &Self) -> bool {
        (self.setup, self.load.size) == (other.setup, other.load.size) && !self.writes_much()
    }

    pub(super) fn writes_much(&self) -> bool {
        self.load.unit == RateUnit::Bytes && self.load.dataset.is_none()
    }

    /// Whether two rows of `--compare` stand in one table.
    pub(super) fn shares_table(&self, other: &Self) -> bool {
        self.setup == other.setup && self.is_for_tables() == other.is_for_tables()
    }
}

/// The values of `--rows`.
pub(super) fn names() -> PossibleValuesParser {
    PossibleValuesParser::new(LOADS.iter().map(|load| load.name).chain(["s5cmd", "all"]))
}

/// The chosen rows in the order of the table. An empty choice means the default.
pub(super) fn select(
    names: &[String],
    setups: &[ServerSetup],
    sizes: DatasetSizes,
) -> Vec<TableRow> {
    let has = |wanted: &str| names.iter().any(|name| name.eq_ignore_ascii_case(wanted));
    let is_chosen = |load: &LoadSpec| {
        let in_group = has("all") || (has("s5cmd") && load.name.starts_with("s5cmd"));
        has(load.name) || in_group || (names.is_empty() && load.is_default)
    };
    let mut rows = Vec::new();
    for setup in ServerSetup::value_variants() {
        if setups.contains(setup) || (setups.is_empty() && *setup != ServerSetup::Cluster) {
            let loads = LOADS.iter().filter(|load| is_chosen(load) && load.setups.contains(setup));
            rows.extend(loads.map(|load| TableRow::new(*load, *setup, sizes)));
        }
    }
    rows
}

/// The rows of `--compare`: objects setup by setup, and then tables.
pub(super) fn comparison(setups: &[ServerSetup], sizes: DatasetSizes) -> Vec<TableRow> {
    // The listing reads the objects of the small GETs, because some peers store them slowly.
    let sizes = DatasetSizes { listed: sizes.small, ..sizes };
    let mut rows = Vec::new();
    let objects = setups.iter().map(|&setup| (setup, &COMPARED[..]));
    let one_drive = setups.iter().filter(|&&setup| setup == ServerSetup::OneDrive);
    for (setup, names) in objects.chain(one_drive.map(|&setup| (setup, &COMPARED_TABLES[..]))) {
        for &name in names {
            let loads = LOADS.iter().filter(|load| load.name == name).map(|load| match load.unit {
                RateUnit::Keys => load.sized(TINY.size).on("tiny"),
                RateUnit::Bytes | RateUnit::Requests => *load,
            });
            rows.extend(loads.map(|load| TableRow::new(load, setup, sizes)));
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZES: DatasetSizes = DatasetSizes { listed: 7, small: 8, large: 9 };

    #[test]
    fn names_and_setups_choose_rows() {
        let chosen = |names: &[&str], setups: &[ServerSetup]| {
            let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
            let rows = select(&names, setups, SIZES);
            rows.iter().map(|row| (row.load.name, row.setup)).collect::<Vec<_>>()
        };
        let (six, one) = (ServerSetup::SixDrives, ServerSetup::OneDrive);
        assert_eq!(chosen(&["PUT-Parts"], &[]), [("put-parts", six), ("put-parts", one)]);
        assert_eq!(chosen(&["list", "get-64m"], &[one]), [("get-64m", one)]);
        let is_listed = |names: &[&str]| chosen(names, &[]).contains(&("put-9k", ServerSetup::Dev));
        assert!(is_listed(&["all"]) && !is_listed(&[]));
        assert_eq!(chosen(&["s5cmd"], &[ServerSetup::Cluster]).len(), 4);
        assert!(chosen(&["all"], &[]).iter().all(|(_, setup)| *setup != ServerSetup::Cluster));
    }

    #[test]
    fn the_comparison_has_each_load_in_each_setup_and_lists_the_objects_that_it_reads() {
        let rows = comparison(&[ServerSetup::OneDrive, ServerSetup::Cluster], SIZES);
        let names: Vec<&str> = rows.iter().map(|row| row.load.name).collect();
        assert_eq!(names, [&COMPARED[..], &COMPARED, &COMPARED_TABLES].concat());
        assert_eq!(rows.chunk_by(TableRow::shares_table).count(), 3);
        let objects = "--objects 8 --size 4KiB --keep --prefix tiny/";
        assert!(rows[..3].iter().all(|row| row.line.ends_with(objects)));
    }

    #[test]
    fn rows_get_their_numbers_and_servers() {
        let names = ["put-64m", "get-64m", "get-hot", "get-4k-1"].map(str::to_owned);
        let rows = select(&names, &[ServerSetup::Cluster], SIZES);
        assert_eq!(rows[1].title, "GET 64 MiB of 9 objects, 2 streams");
        assert_eq!(
            rows[3].fill_line(),
            "s3 --op get --concurrency 32 --objects 8 --size 4KiB --keep --prefix tiny/ --duration 1ms"
        );
        let stages: Vec<usize> = rows.chunk_by(TableRow::shares_servers).map(<[_]>::len).collect();
        assert_eq!(stages, [1, 2, 1]);
    }
}
