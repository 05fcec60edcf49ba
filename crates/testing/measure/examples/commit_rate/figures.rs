//! What is counted, and how it is shown.

use std::time::Duration;

/// How long each call took.
#[derive(Default)]
pub(crate) struct Latencies {
    all: Vec<Duration>,
}

impl Latencies {
    pub(crate) fn push(&mut self, took: Duration) {
        self.all.push(took);
    }

    pub(crate) fn append(&mut self, mut other: Self) {
        self.all.append(&mut other.all);
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// The time that so many of a hundred calls took at most.
    pub(crate) fn percentile(&mut self, percent: f64) -> Duration {
        self.all.sort_unstable();
        let index = (self.all.len() as f64 * percent / 100.0) as usize;
        self.all.get(index.min(self.all.len().saturating_sub(1))).copied().unwrap_or_default()
    }
}

/// What processes have used so far.
#[derive(Clone, Copy, Default)]
pub(crate) struct Process {
    /// Bytes that they caused to be written to disk.
    pub(crate) written: u64,
    /// Processor time.
    pub(crate) cpu: Duration,
}

impl Process {
    /// This process and these, with the children that they have now.
    pub(crate) fn of(outside: &[u32]) -> Vec<String> {
        let mut all = vec!["self".to_owned()];
        for pid in outside {
            all.push(pid.to_string());
            let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
            all.extend(children.unwrap_or_default().split_whitespace().map(str::to_owned));
        }
        all
    }

    /// What they have used together.
    pub(crate) fn sum(processes: &[String]) -> Self {
        let mut sum = Self::default();
        for process in processes {
            let read = |file: &str| std::fs::read_to_string(format!("/proc/{process}/{file}"));
            let io = read("io").unwrap_or_default();
            let written = io.lines().find_map(|line| line.strip_prefix("write_bytes: "));
            sum.written += written.and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
            let stat = read("stat").unwrap_or_default();
            let behind_name = stat.rsplit(')').next().unwrap_or_default();
            let times = behind_name.split_whitespace().skip(11).take(2);
            let ticks: u64 = times.filter_map(|text| text.parse::<u64>().ok()).sum();
            sum.cpu += Duration::from_millis(10 * ticks);
        }
        sum
    }
}

/// One figure.
pub(crate) struct Row {
    pub(crate) engine: String,
    pub(crate) size: usize,
    pub(crate) clients: usize,
    pub(crate) commits_per_second: f64,
    /// Half of them take at most the first, 99 of a hundred the second.
    pub(crate) commit: [Duration; 2],
    /// The same.
    pub(crate) get: [Duration; 2],
    pub(crate) written_per_byte: f64,
    pub(crate) cpu_us_per_commit: f64,
    /// Whether all that writes was counted.
    pub(crate) counts_all: bool,
}

pub(crate) const HEAD: &str = "| engine | value, B | clients | commits/s | of the loop | commit p50 / p99, ms \
| get p50 / p99, us | written per byte | CPU-us a commit |\n|---|---|---|---|---|---|---|---|---|";

impl Row {
    /// A line of the table.
    pub(crate) fn line(&self, reference: f64) -> String {
        let [commit_half, commit_most] = self.commit.map(|took| took.as_secs_f64() * 1e3);
        let [get_half, get_most] = self.get.map(|took| took.as_secs_f64() * 1e6);
        let counted = |text: String| if self.counts_all { text } else { "–".to_owned() };
        format!(
            "| {} | {} | {} | {:.0} | {:.0} % | {commit_half:.2} / {commit_most:.2} | {get_half:.1} / {get_most:.1} | {} | {} |",
            self.engine,
            self.size,
            self.clients,
            self.commits_per_second,
            100.0 * self.commits_per_second / reference,
            counted(format!("{:.1}", self.written_per_byte)),
            counted(format!("{:.0}", self.cpu_us_per_commit)),
        )
    }
}
