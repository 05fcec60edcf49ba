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
    /// The processor's instructions.
    Processor,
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
    /// What the checks did not cover, each with the reason or the remedy.
    pub not_examined: Vec<String>,
}

/// The result of examining one machine.
pub(crate) struct MachineFindings {
    pub(crate) findings: Vec<DoctorFinding>,
    pub(crate) not_examined: Vec<String>,
}

impl From<Vec<DoctorFinding>> for MachineFindings {
    fn from(findings: Vec<DoctorFinding>) -> Self {
        Self { findings, not_examined: Vec::new() }
    }
}

fn push_new<T: PartialEq>(list: &mut Vec<T>, more: Vec<T>) {
    for item in more {
        if !list.contains(&item) {
            list.push(item);
        }
    }
}

impl DoctorReport {
    /// Drops repetitions: directories may share a file system, and machines a process.
    pub(crate) fn new(machines: Vec<MachineFindings>) -> Self {
        let mut findings = Vec::new();
        let mut not_examined = Vec::new();
        for machine in machines {
            push_new(&mut findings, machine.findings);
            push_new(&mut not_examined, machine.not_examined);
        }
        findings.sort_by_key(|finding| finding.topic);
        let level = findings.iter().map(|finding| finding.level).max().unwrap_or(FindingLevel::Ok);
        Self { level, findings, not_examined }
    }

    /// 0 without a fault, 1 with errors, and 3 with warnings alone. 2 stands for a wrong command line.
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
        writeln!(out)?;
        self.not_examined.iter().try_for_each(|gap| writeln!(out, "Not examined: {gap}."))?;
        let count = |level| self.findings.iter().filter(|finding| finding.level == level).count();
        match (count(FindingLevel::Error), count(FindingLevel::Warning)) {
            (0, 0) if self.not_examined.is_empty() => writeln!(out, "Nothing is wrong."),
            (0, 0) => writeln!(out, "The checks that ran found no fault."),
            (errors, warnings) => writeln!(out, "Errors: {errors}. Warnings: {warnings}."),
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
        let codes = [0, 1, 2, 3, 4]
            .map(|count| DoctorReport::new(vec![all[..count].to_vec().into()]).exit_code());
        assert_eq!(codes, [0, 0, 0, 3, 1]);
    }

    #[test]
    fn the_text_has_each_finding_once_with_its_advice() {
        let report = DoctorReport::new(vec![
            vec![Clock.error("late", "set it"), Disks.ok("fine")].into(),
            vec![Disks.ok("fine")].into(),
        ]);
        let lines =
            ["ok       disks     fine", "ERROR    clock     late", "                   -> set it"];
        assert_eq!(report.to_string(), lines.join("\n") + "\n\nErrors: 1. Warnings: 0.\n");
    }

    #[test]
    fn only_a_whole_examination_says_that_nothing_is_wrong() {
        let text = |not_examined| {
            let machine = MachineFindings { findings: Vec::new(), not_examined };
            DoctorReport::new(vec![machine]).to_string()
        };
        assert_eq!(text(Vec::new()), "\nNothing is wrong.\n");
        let partial = "\nNot examined: a drive.\nThe checks that ran found no fault.\n";
        assert_eq!(text(vec!["a drive".to_owned()]), partial);
    }
}
