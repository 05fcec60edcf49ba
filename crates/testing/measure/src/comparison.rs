//! `--compare`: the same loads on Undercroft and its peers, summed up in a table for each setup and in a chart.

use std::path::Path;

use anyhow::Context as _;

use super::chart::{self, ChartBar, ChartColumn, ChartPanel};
use super::plan::MeasurePlan;
use super::rows::{RateUnit, TableRow};
use super::servers::ServerProgram;
use super::table::{self, TableCell};
use super::turns::{self, MeasuredRow};

/// Measures the rows, with one start of the servers for each table.
pub(super) fn measure(
    plan: &MeasurePlan<'_>,
    rows: &[TableRow],
    chart_file: &Path,
) -> anyhow::Result<()> {
    let stages: Vec<_> = rows.chunk_by(TableRow::shares_table).collect();
    let measured = turns::measure(plan, &stages)?;
    let mut columns = Vec::new();
    for stage in measured.chunk_by(|one, next| one.row.shares_table(next.row)) {
        let row = stage[0].row;
        let heading = match row.is_for_tables() {
            true => "Tables on one drive".to_owned(),
            false => row.setup.heading(plan.args.nodes),
        };
        let takes_part =
            |&column: &usize| plan.programs[column].runs(row.setup, row.is_for_tables());
        let shown: Vec<usize> = (0..plan.programs.len()).filter(takes_part).collect();
        let names: Vec<String> =
            shown.iter().map(|&column| marked_title(&plan.programs[column])).collect();
        let lines = summary(stage, &shown);
        println!("\n{}", table::head_of([&heading].into_iter().chain(&names)));
        for line in &lines {
            println!("{}", line.markdown());
        }
        let panels = lines.into_iter().map(|line| line.into_panel(&names)).collect();
        columns.push(ChartColumn { heading, panels });
    }
    println!("\n{}", spread(&measured));

    let image = chart::svg("Undercroft beside its peers", &columns, &chart_notes(plan));
    if let Some(folder) = chart_file.parent() {
        std::fs::create_dir_all(folder)?;
    }
    std::fs::write(chart_file, image)
        .with_context(|| format!("cannot write {}", chart_file.display()))?;
    eprintln!("the chart is {}", chart_file.display());
    Ok(())
}

fn skips_syncs(program: &ServerProgram) -> bool {
    matches!(program, ServerProgram::Peer(peer) if !peer.kind.syncs())
}

fn marked_title(program: &ServerProgram) -> String {
    program.title() + if skips_syncs(program) { " †" } else { "" }
}

fn chart_notes(plan: &MeasurePlan<'_>) -> Vec<String> {
    let mut notes =
        vec!["Longer is better, except for memory. Each panel has its own scale.".into()];
    if plan.programs.iter().any(skips_syncs) {
        notes.push("† It does not sync its writes to the disk. The others do.".to_owned());
    }
    notes.push(format!("{}.", table::machine(&plan.dir)));
    notes
}

/// One load, or the memory, with a figure for each program.
struct SummaryLine {
    title: String,
    figures: Vec<SummaryFigure>,
    best: Option<f64>,
}

struct SummaryFigure {
    /// `None` unless every request succeeded.
    value: Option<f64>,
    text: String,
}

impl SummaryLine {
    fn new(title: &str, figures: Vec<SummaryFigure>, better: fn(f64, f64) -> f64) -> Self {
        let best = figures.iter().filter_map(|figure| figure.value).reduce(better);
        Self { title: title.to_owned(), figures, best }
    }

    fn markdown(&self) -> String {
        let cell = |figure: &SummaryFigure| match self.best.is_some() && figure.value == self.best {
            true => format!("**{}**", figure.text),
            false => figure.text.clone(),
        };
        table::line_of([self.title.clone()].into_iter().chain(self.figures.iter().map(cell)))
    }

    fn into_panel(self, names: &[String]) -> ChartPanel {
        let bar = |(figure, name): (SummaryFigure, &String)| ChartBar {
            name: name.clone(),
            value: figure.value,
            text: figure.text,
        };
        ChartPanel {
            title: self.title,
            bars: self.figures.into_iter().zip(names).map(bar).collect(),
        }
    }
}

/// A line for each row of one table, and one for the memory, with the `shown` columns.
fn summary(stage: &[MeasuredRow<'_>], shown: &[usize]) -> Vec<SummaryLine> {
    let mut lines = Vec::new();
    for MeasuredRow { row, cells } in stage {
        let rates = shown.iter().map(|&column| rate(&cells[column], row.load.unit)).collect();
        lines.push(SummaryLine::new(&row.title, rates, f64::max));
    }
    let peaks = shown.iter().map(|&column| peak_memory(stage, column)).collect();
    lines.push(SummaryLine::new("peak memory of all processes", peaks, f64::min));
    lines
}

fn rate(cell: &TableCell, unit: RateUnit) -> SummaryFigure {
    let value = cell.flawless_rates(unit).map(table::median);
    let text = match (value, cell) {
        (Some(rate), _) => table::with_unit(unit, rate),
        (None, TableCell::Absent) => String::new(),
        (None, _) => "failed".to_owned(),
    };
    SummaryFigure { value, text }
}

/// A server that missed a load has no peak, because it might have needed more for that one.
fn peak_memory(stage: &[MeasuredRow<'_>], column: usize) -> SummaryFigure {
    let peaks = stage.iter().map(|measured| measured.cells[column].peak_bytes());
    let peak_bytes = peaks.collect::<Option<Vec<_>>>().and_then(|peaks| peaks.into_iter().max());
    let value = peak_bytes.map(|bytes| bytes as f64 / 1e6);
    let text = value.map(|mb| format!("{} MB", table::grouped(mb))).unwrap_or_default();
    SummaryFigure { value, text }
}

/// Says how far the runs of a cell lie from their median.
fn spread(measured: &[MeasuredRow<'_>]) -> String {
    let mut percents = Vec::new();
    for MeasuredRow { row, cells } in measured {
        for rates in cells.iter().filter_map(|cell| cell.flawless_rates(row.load.unit)) {
            let median = table::median(rates.clone());
            let distances = rates.iter().map(|rate| 100.0 * (rate / median - 1.0).abs());
            percents.push(distances.fold(0.0, f64::max));
        }
    }
    let worst = percents.iter().copied().fold(0.0, f64::max);
    let typical = table::median(percents);
    format!(
        "In half of the cells all runs lie within {typical:.0} % of their median, and in the worst \
         cell within {worst:.0} %."
    )
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::MeasureCommand;
    use crate::load::BenchReport;
    use crate::peers::PeerKind;
    use crate::rows::{self, DatasetSizes, ServerSetup};

    fn cell(rates: &[f64], peak_mb: u64, errors: u64) -> TableCell {
        let report = |&rate| {
            let mut report = BenchReport::default();
            report.total.requests_per_second = rate;
            report.total.errors = errors;
            report.server.rss_peak_bytes = peak_mb * 1_000_000;
            report
        };
        TableCell::Measured(rates.iter().map(report).collect())
    }

    #[test]
    fn only_successes_count_and_the_best_is_bold() {
        let sizes = DatasetSizes { listed: 1, small: 8, large: 9 };
        let rows = rows::comparison(&[ServerSetup::OneDrive], sizes);
        let first = vec![
            cell(&[900.0, 1000.0, 1500.0], 70, 0),
            cell(&[2000.0], 10, 0),
            cell(&[9000.0], 5, 1),
            TableCell::Absent,
        ];
        let second = vec![
            cell(&[30.0, 30.0, 33.0], 40, 0),
            cell(&[20.0], 90, 0),
            TableCell::Failed,
            TableCell::Absent,
        ];
        let stage = [
            MeasuredRow { row: &rows[0], cells: first },
            MeasuredRow { row: &rows[1], cells: second },
        ];
        let lines: Vec<String> =
            summary(&stage, &[0, 1, 2, 3]).iter().map(SummaryLine::markdown).collect();
        let expected = [
            "| GET 4 KiB of 8 objects, 32 connections | 1,000/s | **2,000/s** | failed |  |",
            "| GET 4 KiB of 8 objects, 1 connection | **30/s** | 20/s | failed |  |",
            "| peak memory of all processes | **70 MB** | 90 MB |  |  |",
        ];
        assert_eq!(lines, expected);
        let said = spread(&stage);
        assert!(said.contains("within 5 % of") && said.ends_with("within 50 %."), "{said}");
    }

    #[test]
    fn the_comparison_has_defaults_of_its_own() {
        let parse = |words: &str| MeasureCommand::try_parse_from(words.split(' ')).unwrap().tables;
        let whole = parse("measure --compare");
        assert_eq!(whole.against, PeerKind::ALL);
        assert_eq!(whole.setups, [ServerSetup::OneDrive, ServerSetup::Cluster]);
        assert_eq!(whole.server_flags, ["--object-cache=0"]);

        let narrowed = parse("measure --compare --against garage --setups dev");
        assert_eq!(narrowed.against, [PeerKind::Garage]);
        assert_eq!(narrowed.setups, [ServerSetup::Dev]);

        let plain = parse("measure");
        assert!(plain.against.is_empty() && plain.setups.is_empty());
        assert!(plain.server_flags.is_empty());
    }
}
