//! The layer of the settings file: a flat TOML table.

use std::ffi::OsString;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use toml::de::{DeTable, DeValue};

use crate::catalog::{SettingSpec, SettingsCatalog};
use crate::environment::EnvironmentVariables;
use crate::nearest::nearest;
use crate::refusal;
use crate::resolved::ValueOrigin;
use crate::text::{is_invisible, line_at, toml_text};
use crate::value::{GivenValue, Layer, split_list};

const FILE_MAX_BYTES: u64 = 1 << 20;

/// The user's file if it exists, else the one under `system_dir` if that may exist.
pub(crate) fn default_path(
    program: &str,
    environment: &EnvironmentVariables,
    system_dir: &Path,
) -> Option<PathBuf> {
    let file = |dir: &Path| dir.join(program).join(format!("{program}.toml"));
    let absolute = |name| environment.get(name).map(PathBuf::from).filter(|dir| dir.is_absolute());
    let user_dir = absolute("XDG_CONFIG_HOME").or_else(|| Some(absolute("HOME")?.join(".config")));
    // Under `sudo -u` the home may be another user's, and closed. A closed system file is an error.
    let of_user = user_dir.map(|dir| file(&dir)).filter(|path| path.exists());
    of_user.or_else(|| Some(file(system_dir)).filter(|path| path.try_exists().unwrap_or(true)))
}

#[allow(clippy::disallowed_methods, reason = "the configuration is read before the runtime exists")]
pub(crate) fn read_small(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_MAX_BYTES + 1).read_to_end(&mut bytes)?;
    match bytes.len() as u64 > FILE_MAX_BYTES {
        true => Err(io::Error::other("it is larger than 1 MiB")),
        false => Ok(bytes),
    }
}

/// Reads the file at `path`. `~/` in a path is `home`.
pub(crate) fn layer(
    catalog: &SettingsCatalog,
    path: &Path,
    home: Option<&Path>,
) -> Result<Layer, clap::Error> {
    let shown = path.display();
    let bytes = read_small(path).map_err(|error| {
        refusal(format!(
            "cannot read the settings file {shown}: {error}. Name another with --settings, or none with --settings ''"
        ))
    })?;
    let text = toml_text(&bytes).map_err(|error| refusal(format!("{shown}, {error}")))?;
    let origin = |offset| ValueOrigin::File(path.to_owned(), line_at(text.as_bytes(), offset));
    let table = DeTable::parse(&text).map_err(|error| {
        let origin = origin(error.span().map_or(0, |span| span.start));
        let cause = error.message();
        refusal(format!("{origin}: {cause}. Write each setting once, as name = \"value\""))
    })?;
    let mut entries: Vec<_> = table.get_ref().iter().collect();
    entries.sort_by_key(|(key, _)| key.span().start);
    let mut layer = Layer::new();
    for (key, value) in entries {
        let origin = origin(key.span().start);
        let refuse = |reason: String| refusal(format!("{origin}: {reason}"));
        let setting = setting_of(catalog, key.get_ref(), value.get_ref()).map_err(refuse)?;
        let name = &setting.name;
        let mut items =
            items(setting, value.get_ref()).map_err(|why| refuse(format!("`{name}` {why}")))?;
        if setting.is_path() {
            items.iter_mut().for_each(|item| *item = anchored(item, path, home));
        }
        if let Some(first) = layer.get(name) {
            return Err(refuse(format!("`{name}` is already set in {}", first.origin)));
        }
        layer.insert(name.clone(), GivenValue { items, origin });
    }
    Ok(layer)
}

/// A warning if all users can read a secret in the file.
pub(crate) fn exposed_secret(
    catalog: &SettingsCatalog,
    path: &Path,
    layer: &Layer,
) -> Option<String> {
    let name = layer.keys().find(|name| catalog.find(name).is_some_and(SettingSpec::is_secret))?;
    let is_open = path.metadata().is_ok_and(|file| file.is_file() && file.mode() & 0o004 != 0);
    let path = path.display();
    is_open.then(|| format!("all users can read `{name}` in {path}; run: chmod o-r {path}"))
}

fn setting_of<'a>(
    catalog: &'a SettingsCatalog,
    key: &str,
    value: &DeValue<'_>,
) -> Result<&'a SettingSpec, String> {
    let first_item = value.as_array().and_then(|items| items.first());
    if value.is_table() || first_item.is_some_and(|item| item.get_ref().is_table()) {
        let key = key.escape_debug();
        return Err(format!(
            "`{key}` begins a section, and a settings file has none: write each setting as name = \"value\""
        ));
    }
    let name = catalog.normalize(key);
    catalog.find(&name).ok_or_else(|| {
        let nearest = nearest(&name, catalog.visible().map(|setting| setting.name.as_str()));
        format!(
            "`{}` is no setting; the nearest is `{}`",
            key.escape_debug(),
            nearest.unwrap_or_default()
        )
    })
}

fn items(setting: &SettingSpec, value: &DeValue<'_>) -> Result<Vec<OsString>, String> {
    match (value.as_array(), setting.is_list()) {
        (Some(items), true) => items.iter().map(|item| scalar(item.get_ref())).collect(),
        (Some(_), false) => Err("takes one value, not a list".to_owned()),
        (None, true) => Ok(split_list(&scalar(value)?)),
        (None, false) => Ok(vec![scalar(value)?]),
    }
}

fn scalar(value: &DeValue<'_>) -> Result<OsString, String> {
    let text = match value {
        DeValue::String(text) => text.to_string(),
        DeValue::Integer(number) => number.to_string(),
        DeValue::Float(number) => number.to_string(),
        DeValue::Boolean(is_on) => is_on.to_string(),
        _ => return Err("takes text in quotes, a number, true or false".to_owned()),
    };
    match text.chars().find(|character| is_invisible(*character)).map(u32::from) {
        Some(code) => Err(format!(
            "contains a no-break space or another invisible character (U+{code:04X}); type the value again"
        )),
        None => Ok(text.into()),
    }
}

/// Makes a path in `file` independent of the working directory.
fn anchored(item: &OsString, file: &Path, home: Option<&Path>) -> OsString {
    let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    match (Path::new(item).strip_prefix("~"), home) {
        _ if item.is_empty() => item.clone(),
        (Ok(rest), Some(home)) => home.join(rest).into(),
        _ => file.parent().unwrap_or(&file).join(item).into(),
    }
}
