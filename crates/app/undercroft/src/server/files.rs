//! Loads the machine's own files, and lends them to TLS.

use std::io;
use std::path::Path;
use std::sync::Arc;

use front::tls::OwnFiles;
use host::home::MachineFiles;
use runtime::disk::Disk;

use crate::config::ServerConfig;

/// Reads the files, and makes those of secrets private.
pub(super) fn load(config: &ServerConfig, disk: &Arc<dyn Disk>) -> anyhow::Result<MachineFiles> {
    runtime::off_the_runtime(|| {
        let files = MachineFiles::load(disk.clone(), config.home_paths()?)?;
        files.tighten()?;
        Ok(files)
    })
}

/// The keys and certificates that TLS makes.
pub(super) struct TlsFiles(pub(super) MachineFiles);

impl TlsFiles {
    fn name<'a>(&self, path: &'a Path) -> io::Result<&'a str> {
        let name = path.strip_prefix(std::path::absolute(&self.0.paths().home)?);
        name.ok().and_then(Path::to_str).ok_or_else(|| io::ErrorKind::InvalidFilename.into())
    }
}

impl OwnFiles for TlsFiles {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let text = self.0.get(self.name(path)?).ok_or(io::ErrorKind::NotFound)?;
        Ok(text.as_bytes().to_vec())
    }

    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let text = std::str::from_utf8(bytes).map_err(io::Error::other)?;
        let written = self.0.put(self.name(path)?, text);
        written.map_err(|error| io::Error::other(error.root_cause().to_string()))
    }
}
