//! AWS's two files of profiles.

use std::io;
use std::path::{Path, PathBuf};

use aws_config::profile::Profile;
use aws_runtime::env_config::file::{EnvConfigFileKind, EnvConfigFiles};
use aws_types::os_shim_internal::{Env, Fs};

use crate::{KeySearchError, Variables};

/// The texts of both files. A file that cannot be read is an error only if the search reaches it.
pub(crate) struct ProfileFiles {
    pub(crate) config: Result<String, String>,
    pub(crate) credentials: Result<String, String>,
}

/// One profile, as each file has it. The three parts of a key never come from different files.
pub(crate) struct SplitProfile {
    pub(crate) in_config: Option<Profile>,
    pub(crate) in_credentials: Option<Profile>,
}

impl ProfileFiles {
    /// Blocks.
    pub(crate) fn read(variable: Variables<'_>) -> Self {
        Self {
            config: read_file("AWS_CONFIG_FILE", "config", variable),
            credentials: read_file("AWS_SHARED_CREDENTIALS_FILE", "credentials", variable),
        }
    }

    /// Both files, and then `overlay`, whose settings take the place of theirs.
    pub(crate) fn with(&self, overlay: &str) -> Result<EnvConfigFiles, KeySearchError> {
        let files = EnvConfigFiles::builder()
            .with_contents(EnvConfigFileKind::Config, text_of(&self.config)?)
            .with_contents(EnvConfigFileKind::Credentials, text_of(&self.credentials)?)
            .with_contents(EnvConfigFileKind::Credentials, overlay);
        Ok(files.build())
    }

    pub(crate) async fn profile(&self, name: &str) -> Result<SplitProfile, KeySearchError> {
        let config = text_of(&self.config)?;
        let credentials = text_of(&self.credentials)?;
        Ok(SplitProfile {
            in_config: parse(EnvConfigFileKind::Config, config, name).await?,
            in_credentials: parse(EnvConfigFileKind::Credentials, credentials, name).await?,
        })
    }
}

impl SplitProfile {
    pub(crate) fn setting(&self, name: &str) -> Option<&str> {
        let mut files = self.in_credentials.iter().chain(&self.in_config);
        files.find_map(|profile| profile.get(name).filter(|value| !value.is_empty()))
    }
}

/// Editors on Windows begin a file with a byte order mark.
fn text_of(file: &Result<String, String>) -> Result<&str, KeySearchError> {
    let text = file.as_ref().map_err(|cause| KeySearchError::Files(cause.clone()))?;
    Ok(text.trim_start_matches('\u{feff}'))
}

/// A missing file is empty.
fn read_file(setting: &str, name: &str, variable: Variables<'_>) -> Result<String, String> {
    let usual = || Some(Path::new(&variable("HOME")?).join(".aws").join(name));
    // A unit or a pod expands no tilde.
    let expanded = |path: String| match path.strip_prefix("~/").zip(variable("HOME")) {
        Some((rest, home)) => Path::new(&home).join(rest),
        None => PathBuf::from(path),
    };
    let Some(path) = variable(setting).map(expanded).or_else(usual) else {
        return Ok(String::new());
    };
    match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        read => read.map_err(|error| format!("cannot read {}: {error}", path.display())),
    }
}

async fn parse(
    kind: EnvConfigFileKind,
    text: &str,
    name: &str,
) -> Result<Option<Profile>, KeySearchError> {
    let file = EnvConfigFiles::builder().with_contents(kind, text).build();
    let no_files = Fs::from_slice(&[]);
    let no_variables = Env::from_slice(&[]);
    match aws_config::profile::load(&no_files, &no_variables, &file, None).await {
        Ok(profiles) => Ok(profiles.get_profile(name).cloned()),
        Err(error) => Err(KeySearchError::Files(crate::renewal::with_causes(&error))),
    }
}
