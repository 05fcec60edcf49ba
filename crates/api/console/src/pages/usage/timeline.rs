//! The steps of a chart's time axis, in UTC. A history lacks the steps before its beginning, and the axis has them all.

use std::ops::Range;

use costs::Month;
use serde::Serialize;
use time::OffsetDateTime;
use usage::{Hour, Step, UsagePoint};

/// A range that the page offers.
pub(super) struct TimeRange {
    pub(super) name: &'static str,
    pub(super) step: Step,
    /// `None` for the default period of the step.
    pub(super) period: Option<&'static str>,
    /// The steps from one label of the axis to the next, chosen so that the labels fit a phone.
    label_every: usize,
}

/// The first is the default.
pub(super) const RANGES: [TimeRange; 4] = [
    TimeRange { name: "24h", step: Step::Hour, period: None, label_every: 6 },
    TimeRange { name: "7d", step: Step::Hour, period: Some("7d"), label_every: 48 },
    TimeRange { name: "30d", step: Step::Day, period: None, label_every: 7 },
    TimeRange { name: "13m", step: Step::Month, period: None, label_every: 3 },
];

/// One step of the axis.
#[derive(Serialize)]
pub(super) struct TimeSlot<'a> {
    pub(super) title: String,
    /// Its label on the axis.
    pub(super) label: Option<String>,
    #[serde(skip)]
    pub(super) point: Option<&'a UsagePoint>,
}

impl TimeRange {
    pub(super) fn slots<'a>(
        &self,
        hours: Range<Hour>,
        history: &'a [UsagePoint],
    ) -> Vec<TimeSlot<'a>> {
        let next = |hour: &Hour| match self.step {
            Step::Hour => Hour(hour.0 + 1),
            Step::Day => Hour(hour.0 + 24),
            Step::Month => Month::of(*hour).hours().end,
        };
        let starts = std::iter::successors(Some(hours.start), |hour| Some(next(hour)));
        let starts = Vec::from_iter(starts.take_while(|start| *start < hours.end));
        let slots = starts.iter().enumerate().map(|(index, start)| {
            // RFC 3339 sorts as time does. The first point may begin in the middle of its step.
            let texts = start.to_string()..next(start).to_string();
            let point = history.iter().find(|point| texts.contains(&point.from));
            let position = match self.step {
                Step::Hour => start.0 as usize,
                Step::Day | Step::Month => starts.len() - 1 - index,
            };
            let (title, label) = self.names(*start);
            let label = position.is_multiple_of(self.label_every).then_some(label);
            TimeSlot { title, label, point }
        });
        slots.collect()
    }

    /// The full name of a step, and its name on the axis.
    fn names(&self, start: Hour) -> (String, String) {
        let time = start.start().to_date_time().unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let month = format!("{:.3}", time.month().to_string());
        let (day, clock) = (format!("{} {month}", time.day()), format!("{:02}:00", time.hour()));
        match self.step {
            Step::Hour => (format!("{day}, {clock}"), if time.hour() == 0 { day } else { clock }),
            Step::Day => (format!("{day} {}", time.year()), day),
            Step::Month => {
                let year = time.year();
                (format!("{} {year}", time.month()), format!("{month} ’{:02}", year % 100))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use usage::{Traffic, parse_period};

    use super::*;

    fn labels(slots: &[TimeSlot<'_>]) -> String {
        Vec::from_iter(slots.iter().filter_map(|slot| slot.label.clone())).join("|")
    }

    #[test]
    fn hours_are_labelled_at_round_times() {
        let hours = parse_period("2028-02-28T14..2028-02-29T13", Hour(0)).expect("valid");
        let slots = RANGES[0].slots(hours, &[]);
        assert_eq!((slots.len(), &*labels(&slots)), (24, "18:00|29 Feb|06:00|12:00"));
    }

    #[test]
    fn a_history_that_begins_late_keeps_its_place() {
        let history = [UsagePoint {
            from: "2028-02-29T23:00:00Z".to_owned(),
            average_bytes: None,
            average_objects: None,
            traffic: Traffic::default(),
        }];
        let slots =
            RANGES[3].slots(parse_period("2027-03..2028-03", Hour(0)).expect("valid"), &history);
        let filled = slots.iter().filter(|slot| slot.point.is_some()).map(|slot| &*slot.title);
        assert_eq!(Vec::from_iter(filled), ["February 2028"]);
        assert_eq!(labels(&slots), "Mar ’27|Jun ’27|Sep ’27|Dec ’27|Mar ’28");
    }
}
