//! The native protocol of journald: one datagram of named fields for each event.
//!
//! A queue holds lines, so [`format_entry`] writes an entry as one line, with [`FIELD_END`] between the fields and [`NEWLINE`] for a line
//! break in a value. [`JournalSocket`] turns each line into a datagram on the log's thread.

use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use tracing::{Event, Level};

use crate::fields::EventFields;

/// The socket of the system's journal.
pub(crate) const SOCKET: &str = "/run/systemd/journal/socket";

const FIELD_END: char = '\x1f';
const NEWLINE: char = '\x1e';
/// Longer values are cut, so that an entry fits into a datagram.
const VALUE_MAX_BYTES: usize = 16 << 10;

/// Writes `event` as a line for [`JournalSocket`].
pub(crate) fn format_entry(event: &Event<'_>, out: &mut impl fmt::Write) -> fmt::Result {
    let fields = EventFields::of(event);
    let target = fields.target.as_deref().unwrap_or(event.metadata().target());
    write!(out, "PRIORITY={}", priority(*event.metadata().level()))?;
    write_field(out, "SYSLOG_IDENTIFIER", "undercroft")?;
    write_field(out, "MESSAGE", &fields.text())?;
    write_field(out, "TARGET", target)?;
    for (name, value) in &fields.others {
        let name = name.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        write_field(out, &format!("UNDERCROFT_{name}"), value)?;
    }
    out.write_char('\n')
}

/// The priorities of syslog.
fn priority(level: Level) -> u8 {
    match level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 6,
        _ => 7,
    }
}

/// Clients choose parts of values, so a value must not be able to end its field.
fn write_field(out: &mut impl fmt::Write, name: &str, value: &str) -> fmt::Result {
    write!(out, "{FIELD_END}{name}=")?;
    let kept = value.char_indices().take_while(|(at, _)| *at < VALUE_MAX_BYTES);
    kept.map(|(_, c)| c).try_for_each(|c| match c {
        '\n' => out.write_char(NEWLINE),
        FIELD_END | NEWLINE => out.write_char(char::REPLACEMENT_CHARACTER),
        _ => out.write_char(c),
    })
}

/// Sends lines of [`format_entry`]. It stays unconnected, so it survives a restart of journald.
pub(crate) struct JournalSocket {
    socket: UnixDatagram,
    path: PathBuf,
}

impl JournalSocket {
    /// Fails when no journal listens at `path`.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        UnixDatagram::unbound()?.connect(path)?;
        Ok(Self { socket: UnixDatagram::unbound()?, path: path.to_owned() })
    }
}

impl io::Write for JournalSocket {
    /// Sends the first line.
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let line = lines.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
        self.socket.send_to(&datagram(&String::from_utf8_lossy(line)), &self.path)?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn datagram(line: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(line.len());
    for field in line.trim_end_matches('\n').split(FIELD_END) {
        match field.split_once('=').filter(|(_, value)| value.contains(NEWLINE)) {
            // A value of several lines follows its length.
            Some((name, value)) => {
                bytes.extend(name.bytes().chain(*b"\n").chain((value.len() as u64).to_le_bytes()));
                bytes.extend(value.replace(NEWLINE, "\n").bytes());
            }
            None => bytes.extend(field.bytes()),
        }
        bytes.push(b'\n');
    }
    bytes
}
