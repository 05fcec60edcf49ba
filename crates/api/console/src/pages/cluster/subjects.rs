//! Sorts the problems that health reports by what they concern, so that a headline can name them and link to them.

/// In the order of urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Drive,
    Metadata,
    Standby,
    Replication,
    Events,
    Backups,
    Other,
}

/// The beginnings of sentences. They count before [`PARTS`], because a cause may quote any words.
const BEGINNINGS: [(&str, Subject); 10] = [
    ("drive ", Subject::Drive),
    ("the metadata replica ", Subject::Metadata),
    ("the metadata store ", Subject::Metadata),
    ("metadata has ", Subject::Metadata),
    ("this site", Subject::Standby),
    ("the worker `site` ", Subject::Standby),
    ("the replication of ", Subject::Replication),
    ("`undercroft replicate list`", Subject::Replication),
    ("the events of ", Subject::Events),
    ("`undercroft event list`", Subject::Events),
];
const PARTS: [(&str, Subject); 7] = [
    // The sentences on lost and moved shards mention a backup only as a point in time.
    (" after the backup", Subject::Other),
    (" has lost the events of ", Subject::Events),
    (" takes writes too", Subject::Standby),
    ("the standby", Subject::Standby),
    ("`undercroft site ", Subject::Standby),
    ("`undercroft meta holds`", Subject::Backups),
    ("backup", Subject::Backups),
];

impl Subject {
    pub(super) fn of(problem: &str) -> Self {
        let by_beginning = BEGINNINGS.iter().find(|(words, _)| problem.starts_with(words));
        let found =
            by_beginning.or_else(|| PARTS.iter().find(|(words, _)| problem.contains(words)));
        found.map_or(Self::Other, |(_, subject)| *subject)
    }

    /// Its name in a sentence, in the singular.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Drive => "a drive",
            Self::Metadata => "the metadata",
            Self::Standby => "the standby site",
            Self::Replication => "replication",
            Self::Events => "event delivery",
            Self::Backups => "the backup",
            Self::Other => "the cluster",
        }
    }

    /// The label of a link, and the page below `cluster`.
    pub(super) fn page(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Drive | Self::Metadata => Some(("Show the drives", "machines")),
            Self::Standby => Some(("Show both sites", "site")),
            Self::Replication => Some(("Show the replication", "replication")),
            Self::Events => Some(("Show the event targets", "events")),
            Self::Backups => Some(("Show the backups", "backups")),
            Self::Other => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_sorted_by_its_cause() {
        for (problem, subject) in [
            ("the search for shards that moved after the backup waits for a", Subject::Other),
            ("the scheduled backup into /backups fails: no space", Subject::Backups),
            ("https://b.example takes writes too, until the older primary", Subject::Standby),
            ("this site's role (primary) is not in force yet: no answer", Subject::Standby),
        ] {
            assert_eq!(Subject::of(problem), subject, "{problem}");
        }
    }
}
