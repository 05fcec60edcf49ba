//! The geometry of a chart. A step is 10 units wide and the plot 1,000 high; the template stretches both to the page.

use std::fmt::Write as _;

use serde::Serialize;
use types::units::ByteSize;

const HEIGHT: u64 = 1000;
const STEP_WIDTH: usize = 10;
/// The most intervals of the value axis.
const INTERVALS_MAX: u64 = 4;
/// A value above zero stays visible next to a large one.
const BAR_MIN_HEIGHT: u64 = 6;

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ChartUnit {
    Bytes,
    Count,
}

/// The value of each step, or `None` where the history has none.
pub(super) type SeriesValues = Vec<Option<u64>>;

#[derive(Serialize)]
pub(super) struct TimeChart {
    unit: ChartUnit,
    /// The labels of the value axis, at even distances from the bottom to the top.
    ticks: Vec<String>,
    series: Vec<ChartSeries>,
    is_empty: bool,
}

#[derive(Serialize)]
struct ChartSeries {
    name: &'static str,
    values: SeriesValues,
    /// The SVG path of the bars, or of the area under the line.
    shape: String,
    line: Option<String>,
}

impl TimeChart {
    /// Stacks the series, the first at the bottom.
    pub(super) fn bars(unit: ChartUnit, named: Vec<(&'static str, SeriesValues)>) -> Self {
        let steps = named.first().map_or(0, |(_, values)| values.len());
        let sum = |step: usize| {
            named.iter().filter_map(|(_, values)| values[step]).fold(0, u64::saturating_add)
        };
        let (mut chart, top) = Self::with_axis(unit, (0..steps).map(sum).max().unwrap_or(0));
        let mut floors = vec![HEIGHT; steps];
        for (name, values) in named {
            let mut shape = String::new();
            for ((step, value), floor) in values.iter().enumerate().zip(&mut floors) {
                let Some(value @ 1..) = *value else { continue };
                let height = scaled(value, top).max(BAR_MIN_HEIGHT).min(*floor);
                write!(shape, "M{} {floor}v-{height}h8v{height}z", step * STEP_WIDTH + 1).ok();
                *floor -= height;
            }
            chart.series.push(ChartSeries { name, values, shape, line: None });
        }
        chart
    }

    /// A line through the middles of the steps that have a value. It spans its first and last step, so one value is a line too.
    pub(super) fn area(unit: ChartUnit, name: &'static str, values: SeriesValues) -> Self {
        let (mut chart, top) =
            Self::with_axis(unit, values.iter().flatten().fold(0, |a, b| a.max(*b)));
        let known = values.iter().enumerate().filter_map(|(step, value)| {
            Some((step * STEP_WIDTH + STEP_WIDTH / 2, HEIGHT - scaled((*value)?, top)))
        });
        let (points, mut line, mut shape) = (Vec::from_iter(known), String::new(), String::new());
        if let Some((&(first, y), &(last, _))) = points.first().zip(points.last()) {
            let (start, end) = (first - STEP_WIDTH / 2, last + STEP_WIDTH / 2);
            let middle = String::from_iter(points.iter().map(|(x, y)| format!("L{x} {y}")));
            line = format!("M{start} {y}{middle}H{end}");
            shape = format!("{line}V{HEIGHT}H{start}z");
        }
        chart.series.push(ChartSeries { name, values, shape, line: Some(line) });
        chart
    }

    /// A chart without series, and the value at the top of its axis.
    fn with_axis(unit: ChartUnit, largest: u64) -> (Self, u64) {
        let interval = unit.round_up(largest.div_ceil(INTERVALS_MAX));
        let count = largest.div_ceil(interval).max(1);
        let ticks = (0..=count).map(|tick| unit.label(interval.saturating_mul(tick))).collect();
        let chart = Self { unit, ticks, series: Vec::new(), is_empty: largest == 0 };
        (chart, interval.saturating_mul(count))
    }
}

fn scaled(value: u64, top: u64) -> u64 {
    (u128::from(value) * u128::from(HEIGHT) / u128::from(top)) as u64
}

impl ChartUnit {
    /// The smallest round interval that is at least `least`: a power of two for bytes, and 1, 2 or 5 with zeros for counts.
    fn round_up(self, least: u64) -> u64 {
        match self {
            Self::Bytes => least.next_power_of_two(),
            Self::Count => {
                let power = 10_u64.pow(least.max(1).ilog10());
                let mut round = [1, 2, 5, 10].into_iter().map(|digit| power.saturating_mul(digit));
                round.find(|round| *round >= least).unwrap_or(least)
            }
        }
    }

    fn label(self, value: u64) -> String {
        match self {
            _ if value == 0 => "0".to_owned(),
            Self::Bytes => ByteSize(value).to_string().replace(".0 ", " "),
            Self::Count => {
                let thousands = (value.ilog10() / 3).min(4);
                let tenths = u128::from(value) * 10 / 1000_u128.pow(thousands);
                let number = format!("{}.{}", tenths / 10, tenths % 10);
                let suffix = ["", "k", "M", "G", "T"][thousands as usize];
                format!("{}{suffix}", number.strip_suffix(".0").unwrap_or(&number))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_has_round_values_and_covers_the_largest() {
        for (unit, largest, ticks) in [
            (ChartUnit::Count, 0, "0|1"),
            (ChartUnit::Count, 3, "0|1|2|3"),
            (ChartUnit::Count, 1234, "0|500|1k|1.5k"),
            (ChartUnit::Count, 8_000_000, "0|2M|4M|6M|8M"),
            (ChartUnit::Bytes, 1300 << 20, "0|512 MiB|1 GiB|1.5 GiB"),
        ] {
            assert_eq!(TimeChart::with_axis(unit, largest).0.ticks.join("|"), ticks);
        }
        for unit in [ChartUnit::Bytes, ChartUnit::Count] {
            assert_eq!(TimeChart::with_axis(unit, u64::MAX).1, u64::MAX);
        }
    }

    #[test]
    fn bars_are_stacked_and_a_small_one_stays_visible() {
        let named = vec![("a", vec![None, Some(2000)]), ("b", vec![Some(1), Some(2000)])];
        let chart = TimeChart::bars(ChartUnit::Count, named);
        assert_eq!(chart.series[0].shape, "M11 1000v-500h8v500z");
        assert_eq!(chart.series[1].shape, "M1 1000v-6h8v6zM11 500v-500h8v500z");
    }

    #[test]
    fn a_line_begins_with_the_history() {
        let chart = TimeChart::area(ChartUnit::Count, "a", vec![None, Some(1), Some(4)]);
        assert_eq!(chart.series[0].shape, "M10 750L15 750L25 0H30V1000H10z");
    }
}
