//! The rows of the table: each is a load on servers in one setup.

use clap::ValueEnum;
use clap::builder::PossibleValuesParser;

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
}

impl ServerSetup {
    pub(super) fn drives(self, nodes: u16) -> u16 {
        match self {
            Self::SixDrives => 6,
            Self::OneDrive => 1,
            Self::Dev | Self::Tls => nodes,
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

/// One kind of load.
#[derive(Clone, Copy)]
pub(super) struct LoadSpec {
    /// The name for `--rows`.
    name: &'static str,
    title: &'static str,
    /// The arguments of `undercroft bench`, without `--size`.
    command: &'static str,
    /// The size of objects or items. Neighbouring rows of one size share their servers.
    pub(super) size: &'static str,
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
    setups: &[ServerSetup::SixDrives, ServerSetup::OneDrive, ServerSetup::Tls],
    is_default: true,
};
const PARTS: LoadSpec =
    LoadSpec { size: "80MiB", setups: &[ServerSetup::SixDrives, ServerSetup::OneDrive], ..LARGE };
const SMALL: LoadSpec = LoadSpec { unit: RateUnit::Requests, setups: &[ServerSetup::Dev], ..LARGE };
const TINY: LoadSpec =
    LoadSpec { size: "4KiB", setups: &[ServerSetup::Dev, ServerSetup::Tls], ..SMALL };
const EXTRA: LoadSpec = LoadSpec { is_default: false, ..SMALL };
const LIST: LoadSpec = LoadSpec { size: "0", unit: RateUnit::Keys, ..SMALL };
const ITEMS: LoadSpec = LoadSpec { size: "200", ..TINY };

#[rustfmt::skip]
const LOADS: [LoadSpec; 19] = [
    LARGE.row("put-64m", "PUT 64 MiB, 2 streams", "s3 --op put --concurrency 2"),
    LARGE.row("get-64m", "GET 64 MiB, 2 streams", "s3 --op get --concurrency 2 --objects 2").on("large"),
    PARTS.row("put-parts", "PUT parts of 8 MiB, 10 at a time", "s3 --op put --part-size 8MiB --concurrency 10"),
    PARTS.row("get-parts", "GET ranges of 8 MiB, 10 at a time", "s3 --op get --part-size 8MiB --range-size 8MiB --concurrency 10 --objects 1").on("parts"),
    PARTS.row("get-ranges", "GET ranges of 1 MiB, 10 at a time", "s3 --op get --part-size 8MiB --range-size 1MiB --concurrency 10 --objects 1").on("parts"),
    EXTRA.row("put-1m", "PUT 1 MiB, 8 connections", "s3 --op put --concurrency 8").sized("1MiB"),
    EXTRA.row("get-1m", "GET 1 MiB, 8 connections", "s3 --op get --concurrency 8 --objects 200").sized("1MiB").on("medium"),
    SMALL.row("put-64k", "PUT 64 KiB, 32 connections", "s3 --op put --concurrency 32").sized("64KiB"),
    SMALL.row("get-64k", "GET 64 KiB, 32 connections", "s3 --op get --concurrency 32 --objects 250").sized("64KiB").on("small"),
    EXTRA.row("put-9k", "PUT 9 KiB (a blob), 32 connections", "s3 --op put --concurrency 32").sized("9KiB"),
    EXTRA.row("put-8k", "PUT 8 KiB (inline), 32 connections", "s3 --op put --concurrency 32").sized("8KiB"),
    TINY.row("put-4k", "PUT 4 KiB, 32 connections", "s3 --op put --concurrency 32"),
    TINY.row("get-4k", "GET 4 KiB, 32 connections", "s3 --op get --concurrency 32 --objects 250").on("tiny"),
    EXTRA.row("mixed-4k", "mixed 4 KiB, 32 connections", "s3 --op mixed --concurrency 32 --objects 5000").sized("4KiB"),
    EXTRA.row("delete-4k", "DELETE 4 KiB, 32 connections", "s3 --op delete --concurrency 32 --objects 30000").sized("4KiB"),
    LIST.row("list", "LIST, 1 stream", "s3 --op list --concurrency 1").on("list"),
    LoadSpec { is_default: false, ..LIST }.row("list-2", "LIST, 2 streams", "s3 --op list --concurrency 2").on("list"),
    ITEMS.row("table-put", "table put, 32 connections", "tables --op put --concurrency 32").on("written"),
    ITEMS.row("table-get", "table get, 32 connections", "tables --op get --concurrency 32 --items 2000").on("read"),
];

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
    /// The arguments of `undercroft bench`.
    pub(super) arguments: Vec<String>,
}

impl TableRow {
    fn new(load: LoadSpec, setup: ServerSetup, list_objects: u64) -> Self {
        let mut title = load.title.to_owned();
        // A removal would take time, and its collection would disturb the next server's run.
        let mut command = format!("{} --size {} --keep", load.command, load.size);
        if load.unit == RateUnit::Keys {
            title += &format!(", {list_objects} keys");
            command += &format!(" --objects {list_objects}");
        }
        match load.dataset {
            Some(name) if command.starts_with("tables") => command += &format!(" --table {name}"),
            Some(name) => command += &format!(" --prefix {name}/"),
            None => {}
        }
        Self { load, setup, title, arguments: command.split(' ').map(str::to_owned).collect() }
    }

    /// The arguments that prepare the row's objects on many connections, and measure next to nothing.
    pub(super) fn fill_arguments(&self) -> Vec<&str> {
        let mut arguments: Vec<&str> = self.arguments.iter().map(String::as_str).collect();
        if let Some(flag) = arguments.iter().position(|&word| word == "--concurrency") {
            arguments[flag + 1] = "32";
        }
        [&arguments[..], &["--duration", "1ms"]].concat()
    }

    pub(super) fn is_for_tables(&self) -> bool {
        self.load.command.starts_with("tables")
    }
}

/// The values of `--rows`.
pub(super) fn names() -> PossibleValuesParser {
    PossibleValuesParser::new(LOADS.iter().map(|load| load.name).chain(["all"]))
}

/// The chosen rows in the order of the table. An empty choice means the default.
pub(super) fn select(names: &[String], setups: &[ServerSetup], list_objects: u64) -> Vec<TableRow> {
    let has = |wanted: &str| names.iter().any(|name| name.eq_ignore_ascii_case(wanted));
    let is_chosen =
        |load: &LoadSpec| has(load.name) || has("all") || (names.is_empty() && load.is_default);
    let mut rows = Vec::new();
    for setup in ServerSetup::value_variants() {
        if setups.is_empty() || setups.contains(setup) {
            let loads = LOADS.iter().filter(|load| is_chosen(load) && load.setups.contains(setup));
            rows.extend(loads.map(|load| TableRow::new(*load, *setup, list_objects)));
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_setups_choose_rows() {
        let chosen = |names: &[&str], setups: &[ServerSetup]| {
            let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
            let rows = select(&names, setups, 7);
            rows.iter().map(|row| (row.load.name, row.setup)).collect::<Vec<_>>()
        };
        let (six, one) = (ServerSetup::SixDrives, ServerSetup::OneDrive);
        assert_eq!(chosen(&["PUT-Parts"], &[]), [("put-parts", six), ("put-parts", one)]);
        assert_eq!(chosen(&["list", "get-64m"], &[one]), [("get-64m", one)]);
        let is_listed = |names: &[&str]| chosen(names, &[]).contains(&("put-9k", ServerSetup::Dev));
        assert!(is_listed(&["all"]) && !is_listed(&[]));
    }
}
