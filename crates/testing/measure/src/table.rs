//! Turns reports into the Markdown table, and describes the machine and the peers below it.

use std::path::Path;
use std::process::Command;

use super::load::BenchReport;
use super::peers::PeerKind;
use super::plan::MeasurePlan;
use super::process::output;
use super::rows::{RateUnit, TableRow};
use super::servers::{ServerProgram, ShardGeometry};

/// From this load on, the client takes enough of a small machine to limit the rate.
const BUSY_CLIENT_CORES: f64 = 0.25;

/// The runs of one server in one row.
pub(super) enum TableCell {
    Absent,
    Failed,
    Measured(Vec<BenchReport>),
}

impl TableCell {
    /// Adds a run; `None` is a run that gave no report.
    pub(super) fn add(&mut self, report: Option<BenchReport>) {
        match (&mut *self, report) {
            (Self::Absent, Some(report)) => *self = Self::Measured(vec![report]),
            (Self::Measured(reports), Some(report)) => reports.push(report),
            (Self::Failed, _) | (_, None) => *self = Self::Failed,
        }
    }

    /// The medians of the rate and of the processor time.
    fn medians(&self, unit: RateUnit) -> Option<[f64; 2]> {
        let Self::Measured(reports) = self else { return None };
        Some(
            [rate, cpu].map(|figure| median(reports.iter().map(|one| figure(unit, one)).collect())),
        )
    }

    /// The rate of each run, if every request succeeded.
    pub(super) fn flawless_rates(&self, unit: RateUnit) -> Option<Vec<f64>> {
        let Self::Measured(reports) = self else { return None };
        reports
            .iter()
            .map(|report| (report.total.errors == 0).then(|| rate(unit, report)))
            .collect()
    }

    /// The servers' peak resident memory over all runs.
    pub(super) fn peak_bytes(&self) -> Option<u64> {
        let Self::Measured(reports) = self else { return None };
        reports.iter().map(|report| report.server.rss_peak_bytes).max()
    }

    pub(super) fn text(&self, unit: RateUnit) -> String {
        let (Self::Measured(reports), Some([rate, cpu])) = (self, self.medians(unit)) else {
            return if matches!(self, Self::Failed) { "failed" } else { "" }.to_owned();
        };
        let cpu = match unit {
            RateUnit::Bytes => format!("{cpu:.2} s/GiB"),
            RateUnit::Requests | RateUnit::Keys => format!("{cpu:.3} ms"),
        };
        let rate = with_unit(unit, rate);
        let peak_mb = self.peak_bytes().unwrap_or(0) / 1_000_000;
        let mut text = format!("**{rate}**, {cpu}");
        let p99 = median(reports.iter().map(|report| report.total.latency_ms.p99).collect());
        if p99 > 0.0 {
            text += &format!(", p99 {p99:.*} ms", usize::from(p99 < 10.0));
        }
        text += &format!(", {peak_mb} MB");
        let client_cores = median(reports.iter().map(|report| report.client_cores).collect());
        if client_cores >= BUSY_CLIENT_CORES {
            text += &format!(", client {client_cores:.1} cores");
        }
        match reports.iter().map(|report| report.total.errors).sum() {
            0u64 => text,
            errors => format!("{text}, {errors} errors"),
        }
    }
}

fn rate(unit: RateUnit, report: &BenchReport) -> f64 {
    match unit {
        RateUnit::Bytes => report.total.mb_per_second,
        RateUnit::Requests => report.total.requests_per_second,
        RateUnit::Keys => report.keys_listed.unwrap_or(0) as f64 / report.seconds,
    }
}

fn cpu(unit: RateUnit, report: &BenchReport) -> f64 {
    match unit {
        RateUnit::Bytes => report.server.cpu_seconds_per_gib.unwrap_or(f64::NAN),
        RateUnit::Requests | RateUnit::Keys => report.server.cpu_ms_per_request,
    }
}

/// The rate of one run, with its unit.
pub(super) fn rate_text(unit: RateUnit, report: &BenchReport) -> String {
    with_unit(unit, rate(unit, report))
}

/// A whole number with commas between its thousands.
pub(super) fn grouped(number: f64) -> String {
    let mut digits = format!("{:.0}", number.max(0.0).abs());
    for place in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(place, ',');
    }
    digits
}

pub(super) fn with_unit(unit: RateUnit, rate: f64) -> String {
    grouped(rate)
        + match unit {
            RateUnit::Bytes => " MB/s",
            RateUnit::Requests => "/s",
            RateUnit::Keys => " keys/s",
        }
}

/// The middle figure, or the mean of the middle two.
pub(super) fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    let at = |index: usize| figures.get(index).copied().unwrap_or(f64::NAN);
    f64::midpoint(at(figures.len().saturating_sub(1) / 2), at(figures.len() / 2))
}

/// A line of any Markdown table.
pub(super) fn line_of(cells: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    cells.into_iter().fold("|".to_owned(), |line, cell| format!("{line} {} |", cell.as_ref()))
}

/// The first two lines of any Markdown table.
pub(super) fn head_of(titles: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let titles: Vec<_> = titles.into_iter().collect();
    let rule = "|---".repeat(titles.len());
    format!("{}\n{rule}|", line_of(titles))
}

/// The columns that Undercroft's figures are divided by: the first former build, MinIO and Dynoxide.
fn baselines(programs: &[ServerProgram]) -> impl Iterator<Item = usize> {
    let former = programs.iter().position(|program| matches!(program, ServerProgram::Former(_)));
    let peers = [PeerKind::Minio, PeerKind::Dynoxide];
    let peers = peers.map(|kind| programs.iter().position(|program| program.is(kind)));
    former.into_iter().chain(peers.into_iter().flatten())
}

/// The first two lines of the table of rows.
pub(super) fn head(programs: &[ServerProgram]) -> String {
    let mut titles = vec!["request".to_owned(), "drives".to_owned()];
    titles.extend(programs.iter().map(ServerProgram::title));
    for column in baselines(programs) {
        titles.extend(["rate", "CPU"].map(|name| format!("{name} ÷ {}", programs[column].title())));
    }
    head_of(titles)
}

/// One line of that table; `cells` has one cell for each program.
pub(super) fn line(
    row: &TableRow,
    geometry: ShardGeometry,
    programs: &[ServerProgram],
    cells: &[TableCell],
    remark: &str,
) -> String {
    let mut texts = vec![format!("{}{remark}", row.title), row.setup.label(geometry)];
    texts.extend(cells.iter().map(|cell| cell.text(row.load.unit)));
    for column in baselines(programs) {
        texts.extend(ratios(row.load.unit, &cells[0], &cells[column]));
    }
    line_of(texts)
}

fn ratios(unit: RateUnit, ours: &TableCell, theirs: &TableCell) -> [String; 2] {
    match (ours.medians(unit), theirs.medians(unit)) {
        (Some(ours), Some(theirs)) => [0, 1].map(|at| format!("{:.2}", ours[at] / theirs[at])),
        _ => Default::default(),
    }
}

/// The list below a table, with the `method` of its measurement.
pub(super) fn notes(plan: &MeasurePlan<'_>, method: &str) -> String {
    let settings = match plan.flags(&plan.programs[0]).join(" ").as_str() {
        "" => "has its default settings, and so encrypts every object".to_owned(),
        flags => format!("runs with `{flags}`"),
    };
    let keys = if plan.args.ascending_keys { "ascend" } else { "are random" };
    let mut notes = vec![
        format!("* Machine: {}. All drives and the load generator share it.", machine(&plan.dir)),
        format!("* Undercroft {settings}. Keys {keys}."),
        format!("* {method}"),
    ];
    for program in &plan.programs {
        if let ServerProgram::Peer(peer) = program {
            notes.push(format!("* {} {} {}", program.title(), peer.version, peer.kind.note()));
        }
    }
    notes.join("\n")
}

/// The processor, the memory, the file system of `dir` and the kernel.
pub(super) fn machine(dir: &Path) -> String {
    let field = |file: &str, name: &str| {
        let text = std::fs::read_to_string(file).ok()?;
        let line = text.lines().find(|line| line.starts_with(name))?;
        Some(line.split_once(':')?.1.trim().to_owned())
    };
    let processor = field("/proc/cpuinfo", "model name");
    let cores = std::thread::available_parallelism().map(|cores| format!("{cores} cores"));
    let memory_kib = field("/proc/meminfo", "MemTotal")
        .and_then(|text| text.trim_end_matches(" kB").parse::<f64>().ok());
    let memory = memory_kib.map(|kib| format!("{:.0} GiB", kib / f64::from(1 << 20)));
    let existing = dir.ancestors().find(|path| path.exists()).unwrap_or(dir);
    let listed = output(Command::new("df").arg("--output=fstype").arg(existing)).ok();
    let file_system = listed.and_then(|text| Some(format!("one {} disk", text.lines().nth(1)?)));
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease");
    let kernel = release.map(|release| format!("Linux {}", release.trim()));
    let facts = [processor, cores.ok(), memory, file_system, kernel.ok()];
    facts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cell(runs: &[(f64, f64, u64)]) -> TableCell {
        let mut cell = TableCell::Absent;
        for &(rate, cpu, errors) in runs {
            let mut report = BenchReport::default();
            (report.total.mb_per_second, report.total.errors) = (rate, errors);
            report.server.cpu_seconds_per_gib = Some(cpu);
            report.server.rss_peak_bytes = rate as u64 * 10_000;
            cell.add(Some(report));
        }
        cell
    }

    #[test]
    fn cells_show_medians_peaks_and_failures() {
        let unit = RateUnit::Bytes;
        let ours = cell(&[(9000.0, 0.1, 0), (1000.0, 0.5, 0), (1500.0, 0.9, 0)]);
        assert_eq!(ours.text(unit), "**1,500 MB/s**, 0.50 s/GiB, 90 MB");
        let mut theirs = cell(&[(400.0, 1.0, 2), (600.0, 3.0, 1)]);
        assert_eq!(theirs.text(unit), "**500 MB/s**, 2.00 s/GiB, 6 MB, 3 errors");
        assert_eq!(ratios(unit, &ours, &theirs), ["3.00", "0.25"]);
        theirs.add(None);
        theirs.add(Some(BenchReport::default()));
        assert_eq!([theirs.text(unit), cell(&[]).text(unit)], ["failed", ""]);
        assert_eq!(ratios(unit, &ours, &theirs), ["", ""]);
        assert_eq!(with_unit(RateUnit::Keys, 1_234_567.0), "1,234,567 keys/s");
    }

    #[test]
    fn cells_show_the_latency_and_a_busy_client() {
        let text = |p99, client_cores| {
            let mut report = BenchReport { client_cores, ..BenchReport::default() };
            report.total.latency_ms.p99 = p99;
            TableCell::Measured(vec![report]).text(RateUnit::Requests)
        };
        assert_eq!(text(2.34, 0.1), "**0/s**, 0.000 ms, p99 2.3 ms, 0 MB");
        assert_eq!(text(61.2, 0.62), "**0/s**, 0.000 ms, p99 61 ms, 0 MB, client 0.6 cores");
    }
}
