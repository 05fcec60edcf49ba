//! The table that places each test in the core or in one outer group. `groups.txt` describes its own format.
//!
//! A test's *name* is its crate and its path, such as `conformance::tls::acme_by_http`.

use std::path::Path;

use anyhow::{Context as _, bail, ensure};

use crate::setup::ToolNames;

/// Path of the table.
pub(crate) const FILE: &str = "crates/testing/xtask/groups.txt";

/// The group that `make test` runs.
pub(crate) const CORE: &str = "core";

/// Stands for every group.
const ALL: &str = "all";

pub(crate) struct GroupTable {
    pub(crate) groups: Vec<TestGroup>,
}

#[derive(Debug)]
pub(crate) struct TestGroup {
    pub(crate) name: String,
    /// The processor time that its tests may take together.
    pub(crate) budget_s: u64,
    pub(crate) tools: Vec<String>,
    pub(crate) rows: Vec<TestRow>,
    /// Its line in the table, from 1.
    pub(crate) line: usize,
}

/// A crate, a module or a single test.
#[derive(Debug)]
pub(crate) struct TestRow {
    /// The beginning of its tests' names.
    pub(crate) prefix: String,
    /// The approximate duration of its longest test. It only orders the tests.
    pub(crate) expected_s: u64,
    /// Set if its tests share a fixture, and must run in one process.
    pub(crate) is_together: bool,
    /// Set if each of its tests keeps many processes busy, so that fewer tests may run at the same time.
    pub(crate) is_heavy: bool,
    /// Its line in the table, from 1.
    pub(crate) line: usize,
}

/// Where the table puts a test.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TestPlace<'a> {
    pub(crate) group: &'a TestGroup,
    pub(crate) row: &'a TestRow,
}

impl GroupTable {
    pub(crate) fn read(root: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(root.join(FILE)).context(FILE)?;
        Self::parse(&text).context(FILE)
    }

    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        let mut table = Self { groups: Vec::new() };
        for (line, text) in (1..).zip(text.lines()) {
            let content = text.split('#').next().unwrap_or_default();
            let words: Vec<_> = content.split_whitespace().collect();
            table.add_line(line, &words).with_context(|| format!("line {line}"))?;
        }
        Ok(table)
    }

    fn add_line(&mut self, line: usize, words: &[&str]) -> anyhow::Result<()> {
        match words {
            [] => {}
            ["group", name, "budget", seconds] => {
                let is_taken = *name == ALL || self.groups.iter().any(|it| it.name == *name);
                ensure!(!is_taken, "the name `{name}` is taken");
                self.groups.push(TestGroup {
                    name: (*name).to_owned(),
                    budget_s: parse_seconds(seconds)?,
                    tools: Vec::new(),
                    rows: Vec::new(),
                    line,
                });
            }
            ["group", ..] => bail!("write `group NAME budget SECONDS`"),
            ["tools", names @ ..] => {
                self.last_group()?.tools.extend(names.iter().map(|name| (*name).to_owned()));
            }
            [prefix, options @ ..] => {
                if let Some(place) = self.places().find(|place| place.row.prefix == *prefix) {
                    bail!("`{prefix}` already has a place, in line {}", place.row.line);
                }
                self.last_group()?.rows.push(TestRow::parse(prefix, options, line)?);
            }
        }
        Ok(())
    }

    fn last_group(&mut self) -> anyhow::Result<&mut TestGroup> {
        self.groups.last_mut().context("a line `group NAME budget SECONDS` must come first")
    }

    /// Every row, with its group.
    pub(crate) fn places(&self) -> impl Iterator<Item = TestPlace<'_>> {
        let groups = self.groups.iter();
        groups.flat_map(|group| group.rows.iter().map(move |row| TestPlace { group, row }))
    }

    /// The most specific row that covers the test or module.
    pub(crate) fn place(&self, name: &str) -> Option<TestPlace<'_>> {
        let covering = self.places().filter(|place| place.row.covers(name));
        covering.max_by_key(|place| place.row.prefix.len())
    }

    /// The groups with these names, in the order of the table.
    pub(crate) fn select(&self, names: &[String]) -> anyhow::Result<Vec<&TestGroup>> {
        let known: Vec<_> = self.groups.iter().map(|group| group.name.as_str()).collect();
        if let Some(name) = names.iter().find(|it| *it != ALL && !known.contains(&it.as_str())) {
            bail!("there is no group `{name}`; the groups are {}", known.join(", "));
        }
        let is_named = |group: &&TestGroup| names.iter().any(|it| it == ALL || *it == group.name);
        Ok(self.groups.iter().filter(is_named).collect())
    }

    /// The tools that the group's tests may use: its own, and those of the core.
    pub(crate) fn tools_of(&self, group: &TestGroup) -> ToolNames<'_> {
        let groups = self.groups.iter().filter(|it| it.name == CORE || it.name == group.name);
        groups.flat_map(|it| &it.tools).map(String::as_str).collect()
    }
}

impl TestRow {
    fn parse(prefix: &str, options: &[&str], line: usize) -> anyhow::Result<Self> {
        let prefix = prefix.to_owned();
        let mut row = Self { prefix, expected_s: 0, is_together: false, is_heavy: false, line };
        for option in options {
            match *option {
                "heavy" => row.is_heavy = true,
                "together" => row.is_together = true,
                seconds => row.expected_s = parse_seconds(seconds)?,
            }
        }
        Ok(row)
    }

    pub(crate) fn package(&self) -> &str {
        self.prefix.split("::").next().unwrap_or_default()
    }

    pub(crate) fn covers(&self, name: &str) -> bool {
        let rest = name.strip_prefix(&self.prefix);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
    }
}

fn parse_seconds(word: &str) -> anyhow::Result<u64> {
    word.parse().with_context(|| format!("`{word}` is not a number of seconds"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "
        group core budget 9 # a comment
        tools python
        kv
        suite::tls::plain 5
        group outer budget 8
        tools curl
        kv::slow 60 together
        suite::tls";

    #[test]
    fn the_most_specific_row_places_a_test() {
        let table = GroupTable::parse(TABLE).unwrap();
        let group = |name| table.place(name).map(|place| place.group.name.as_str());
        assert_eq!(group("kv::a"), Some("core"));
        assert_eq!(group("kv::slow::a"), Some("outer"));
        assert_eq!(group("kv::slower"), Some("core"));
        assert_eq!(group("suite::tls::plain"), Some("core"));
        assert_eq!(group("suite::tls::plain_too"), Some("outer"));
        assert_eq!(group("kv-raft::a"), None);
        assert_eq!(group("suite::web::a"), None);
    }

    #[test]
    fn a_selection_has_the_named_groups_and_each_gets_the_tools_of_the_core() {
        let table = GroupTable::parse(TABLE).unwrap();
        let tools = |name: &str| -> Vec<_> {
            let groups = table.select(&[name.to_owned()]).unwrap();
            groups.iter().map(|group| Vec::from_iter(table.tools_of(group)).join(" ")).collect()
        };
        assert_eq!(tools("outer"), ["curl python"]);
        assert_eq!(tools("all"), ["python", "curl python"]);
        let error = table.select(&["otter".to_owned()]).unwrap_err();
        assert_eq!(error.to_string(), "there is no group `otter`; the groups are core, outer");
    }

    #[test]
    fn a_wrong_line_is_refused_with_its_number() {
        for (text, expected) in [
            ("kv", "line 1: a line `group"),
            ("group a", "line 1: write `group"),
            ("group a budget 1\ngroup a budget 1", "line 2: the name `a` is taken"),
            ("group a budget 1\nkv 5s", "line 2: `5s` is not a number"),
            ("group a budget 1\nkv\ngroup b budget 1\nkv", "line 4: `kv` already has a place"),
        ] {
            let error = GroupTable::parse(text).err().unwrap();
            assert!(format!("{error:#}").starts_with(expected), "{error:#}");
        }
    }
}
