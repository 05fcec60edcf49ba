//! The findings, their text and the exit code.

use std::fmt;

use serde::Serialize;

/// The weight of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingLevel {
    /// The check passed.
    Ok,
    /// A fact that needs no action in most installations.
    Note,
    /// The server runs, but with a risk or below its capacity.
    Warning,
    /// The server cannot start, refuses work or may lose data.
    Error,
}

/// The subject of a finding. The report lists the topics in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingTopic {
    /// The configuration.
    Settings,
    /// The running server and its health.
    Server,
    /// The drives and the metadata directory.
    Disks,
    /// Their file systems and mount options.
    Mounts,
    /// Their free bytes and inodes.
    Room,
    /// The permissions of private files.
    Secrets,
    /// The limit of open files.
    Limits,
    /// The memory limit.
    Memory,
    /// The clock.
    Clock,
    /// The addresses to listen at.
    Ports,
    /// The other nodes.
    Nodes,
    /// The TLS certificates.
    Tls,
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DoctorFinding {
    /// Its weight.
    pub level: FindingLevel,
    /// Its subject.
    pub topic: FindingTopic,
    /// The fact.
    pub message: String,
    /// The remedy; `None` only for a check that passed.
    pub advice: Option<String>,
}

impl FindingTopic {
    pub(crate) fn ok(self, message: impl Into<String>) -> DoctorFinding {
        DoctorFinding {
            level: FindingLevel::Ok,
            topic: self,
            message: message.into(),
            advice: None,
        }
    }

    pub(crate) fn note(
        self,
        message: impl Into<String>,
        advice: impl Into<String>,
    ) -> DoctorFinding {
        DoctorFinding { level: FindingLevel::Note, advice: Some(advice.into()), ..self.ok(message) }
    }

    pub(crate) fn warning(
        self,
        message: impl Into<String>,
        advice: impl Into<String>,
    ) -> DoctorFinding {
        DoctorFinding { level: FindingLevel::Warning, ..self.note(message, advice) }
    }

    pub(crate) fn error(
        self,
        message: impl Into<String>,
        advice: impl Into<String>,
    ) -> DoctorFinding {
        DoctorFinding { level: FindingLevel::Error, ..self.note(message, advice) }
    }
}

/// All findings about a machine. `Display` gives the text for people.
#[derive(Debug, Serialize)]
pub struct DoctorReport {
    /// The weight of the heaviest finding.
    pub level: FindingLevel,
    /// The findings, by topic.
    pub findings: Vec<DoctorFinding>,
}

impl DoctorReport {
    /// Drops repetitions: directories may share a file system, and machines a process.
    pub(crate) fn new(all: Vec<DoctorFinding>) -> Self {
        let mut findings = Vec::with_capacity(all.len());
        for finding in all {
            if !findings.contains(&finding) {
                findings.push(finding);
            }
        }
        findings.sort_by_key(|finding| finding.topic);
        let level = findings.iter().map(|finding| finding.level).max().unwrap_or(FindingLevel::Ok);
        Self { level, findings }
    }

    /// 0 when nothing is wrong, 1 with errors, and 3 with warnings alone. 2 stands for a wrong command line.
    pub fn exit_code(&self) -> u8 {
        match self.level {
            FindingLevel::Ok | FindingLevel::Note => 0,
            FindingLevel::Warning => 3,
            FindingLevel::Error => 1,
        }
    }
}

impl fmt::Display for DoctorReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for DoctorFinding { level, topic, message, advice } in &self.findings {
            let level = match level {
                FindingLevel::Ok => "ok",
                FindingLevel::Note => "note",
                FindingLevel::Warning => "WARNING",
                FindingLevel::Error => "ERROR",
            };
            writeln!(out, "{level:8} {:9} {message}", format!("{topic:?}").to_lowercase())?;
            advice.iter().try_for_each(|advice| writeln!(out, "{:18} -> {advice}", ""))?;
        }
        let count = |level| self.findings.iter().filter(|finding| finding.level == level).count();
        match (count(FindingLevel::Error), count(FindingLevel::Warning)) {
            (0, 0) => writeln!(out, "\nNothing is wrong."),
            (errors, warnings) => writeln!(out, "\nErrors: {errors}. Warnings: {warnings}."),
        }
    }
}

#[cfg(test)]
impl DoctorFinding {
    /// Asserts the level, and that the message or the advice has `words`.
    #[track_caller]
    pub(crate) fn assert_is(&self, level: FindingLevel, words: &str) {
        let text = format!("{} -> {}", self.message, self.advice.as_deref().unwrap_or_default());
        assert!(self.level == level && text.contains(words), "{self:?}");
    }
}

#[cfg(test)]
mod tests {
    use super::FindingTopic::{Clock, Disks};
    use super::*;

    #[test]
    fn the_heaviest_finding_decides_the_exit_code() {
        let all =
            [Disks.ok("a"), Clock.note("b", "x"), Clock.warning("c", "x"), Disks.error("d", "x")];
        let codes =
            [0, 1, 2, 3, 4].map(|count| DoctorReport::new(all[..count].to_vec()).exit_code());
        assert_eq!(codes, [0, 0, 0, 3, 1]);
    }

    #[test]
    fn the_text_has_each_finding_once_with_its_advice() {
        let report = DoctorReport::new(vec![
            Clock.error("late", "set it"),
            Disks.ok("fine"),
            Disks.ok("fine"),
        ]);
        let lines =
            ["ok       disks     fine", "ERROR    clock     late", "                   -> set it"];
        assert_eq!(report.to_string(), lines.join("\n") + "\n\nErrors: 1. Warnings: 0.\n");
    }
}
