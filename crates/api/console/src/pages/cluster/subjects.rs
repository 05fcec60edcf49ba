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
const BEGINNINGS: [(&str, Subject); 8] = [
    ("drive ", Subject::Drive),
    ("the metadata replica ", Subject::Metadata),
    ("the metadata store ", Subject::Metadata),
    ("metadata has ", Subject::Metadata),
    ("the replication of ", Subject::Replication),
    ("`undercroft replicate list`", Subject::Replication),
    ("the events of ", Subject::Events),
    ("`undercroft event list`", Subject::Events),
];
const PARTS: [(&str, Subject); 5] = [
    (" has lost the events of ", Subject::Events),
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
