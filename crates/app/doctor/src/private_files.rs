//! The permissions of the files that hold secrets.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use futures::future::join_all;
use host::places::META_INSIDE;
use host::{home, keyring};
use rustix::fs::Access;

use crate::MachineSetup;
use crate::probe::TimeLimit;
use crate::report::DoctorFinding;
use crate::report::FindingTopic::Secrets;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SecretKind {
    /// The server refuses the file while all users may read it.
    Checked,
    /// The server made the file for itself.
    Own,
    /// A TLS key, which a group of services often shares.
    Shared,
}

pub(crate) struct PrivateFileFacts {
    path: PathBuf,
    kind: SecretKind,
    /// The permission bits, or the reason why this user cannot read the file.
    mode: Result<u32, String>,
}

/// Leaves out absent files, and files on hanging disks, which have a finding already.
pub(crate) async fn gather(
    setup: &MachineSetup,
    drives: &[PathBuf],
    limit: TimeLimit,
) -> Vec<PrivateFileFacts> {
    let copies = |drive: &PathBuf| {
        [home::COPY, home::OLD_KEYS_COPY, keyring::COPY]
            .map(|name| drive.join(META_INSIDE).join(name))
    };
    let in_meta =
        [home::ADMIN_TOKEN, home::CERTIFICATE, "tls/ca-key.pem", "tls/self-signed-key.pem"]
            .map(|name| setup.meta.join(name));
    let own = in_meta.into_iter().chain(drives.iter().flat_map(copies));
    let all = ([&setup.credentials, &setup.keyring].into_iter())
        .map(|path| (path.clone(), SecretKind::Checked))
        .chain(own.map(|path| (path, SecretKind::Own)))
        .chain(setup.certificates.iter().map(|files| (files.key.clone(), SecretKind::Shared)));
    let found = join_all(all.map(|(path, kind)| limit.blocking(move || inspect(path, kind))));
    found.await.into_iter().flatten().flatten().collect()
}

fn inspect(path: PathBuf, kind: SecretKind) -> Option<PrivateFileFacts> {
    let metadata = path.metadata();
    // The directory of the server's own files has a finding if this user cannot enter it.
    if metadata.is_err() && kind == SecretKind::Own {
        return None;
    }
    let mode = metadata.and_then(|metadata| {
        rustix::fs::access(&path, Access::READ_OK)?;
        Ok(metadata.mode() & 0o777)
    });
    match mode {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            None
        }
        mode => {
            Some(PrivateFileFacts { path, kind, mode: mode.map_err(|error| error.to_string()) })
        }
    }
}

pub(crate) fn judge(files: &[PrivateFileFacts]) -> Vec<DoctorFinding> {
    let problems: Vec<_> = files.iter().filter_map(judge_one).collect();
    match problems.is_empty() && !files.is_empty() {
        true => vec![Secrets.ok("the files of secrets are private")],
        false => problems,
    }
}

fn judge_one(file: &PrivateFileFacts) -> Option<DoctorFinding> {
    let path = file.path.display();
    let mode = match &file.mode {
        Ok(mode) => mode,
        Err(reason) => {
            let advice = "run this as the server's user, or give the file to that user (chown)";
            return Some(Secrets.error(format!("{path} cannot be read: {reason}"), advice));
        }
    };
    let message = format!("{path} holds secrets and is open to other users (mode {mode:03o})");
    let remedy = match file.kind {
        // The server may read this file only because all users may.
        SecretKind::Shared => {
            format!("give it to the server's user or group, run `chmod 640 {path}`")
        }
        SecretKind::Checked | SecretKind::Own => format!("run `chmod 600 {path}`"),
    };
    let advice = format!("{remedy}, and replace the secrets if others may have read them");
    match file.kind {
        SecretKind::Checked if mode & 0o007 != 0 => {
            Some(Secrets.error(format!("{message}: the server does not use it"), advice))
        }
        SecretKind::Checked => (mode & 0o020 != 0).then(|| Secrets.warning(message, advice)),
        SecretKind::Own => (mode & 0o077 != 0).then(|| Secrets.warning(message, advice)),
        SecretKind::Shared => (mode & 0o007 != 0).then(|| Secrets.warning(message, advice)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FindingLevel as Level;

    #[test]
    fn open_files_weigh_by_their_kind() {
        for (kind, mode, level, words) in [
            (SecretKind::Checked, Ok(0o600), Level::Ok, "private"),
            (SecretKind::Checked, Ok(0o440), Level::Ok, "private"),
            (SecretKind::Checked, Ok(0o660), Level::Warning, "mode 660"),
            (SecretKind::Checked, Ok(0o644), Level::Error, "chmod 600 /k"),
            (SecretKind::Own, Ok(0o640), Level::Warning, "mode 640"),
            (SecretKind::Shared, Ok(0o640), Level::Ok, "private"),
            (SecretKind::Shared, Ok(0o644), Level::Warning, "or group, run `chmod 640 /k`"),
            (SecretKind::Own, Err("denied".to_owned()), Level::Error, "denied"),
        ] {
            judge(&[PrivateFileFacts { path: "/k".into(), kind, mode }])[0].assert_is(level, words);
        }
        assert_eq!(judge(&[]), []);
    }
}
