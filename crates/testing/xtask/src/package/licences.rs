//! Finds the licence texts of libraries, and joins them into one file.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::bail;

use super::components::ThirdParty;
use super::{tools, tree};

/// Beginnings of the names of licence files, in upper case.
const FILE_NAMES: [&str; 6] = ["LICENSE", "LICENCE", "UNLICENSE", "COPYING", "COPYRIGHT", "NOTICE"];

const MIT: &str = include_str!("../../../../../packaging/MIT.txt");

/// The licence files of a crate, including those of the code that it bundles.
pub(super) fn of_crate(
    folder: &Path,
    licence: &str,
    authors: &[String],
) -> anyhow::Result<Vec<String>> {
    let mut files = tree::files_below(folder)?;
    files.retain(|file| {
        let name = file.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
        FILE_NAMES.iter().any(|start| name.starts_with(start)) && !name.ends_with(".RS")
    });
    if files.is_empty() {
        return standard_texts(licence, authors);
    }
    files.iter().map(|file| tools::read(file)).collect()
}

/// The texts for a library that names its licence and ships no file of it.
pub(super) fn standard_texts(licence: &str, authors: &[String]) -> anyhow::Result<Vec<String>> {
    let offers = |name| licence.split(" OR ").any(|choice| choice == name);
    let text = if offers("Apache-2.0") {
        common_text("Apache-2.0")?
    } else if offers("MIT") {
        MIT.to_owned()
    } else if offers("0BSD") {
        "The Zero-Clause BSD licence (0BSD) requires no notice.".to_owned()
    } else {
        bail!("the library has no licence file, and no standard text is known for {licence}");
    };
    let holders = (!authors.is_empty()).then(|| format!("Copyright (c) {}", authors.join(", ")));
    Ok(holders.into_iter().chain([text]).collect())
}

/// One of the texts that every Debian system has.
pub(super) fn common_text(name: &str) -> anyhow::Result<String> {
    tools::read(&Path::new("/usr/share/common-licenses").join(name))
}

/// An index of the components, then each distinct text once.
pub(super) fn render(components: &[&ThirdParty]) -> String {
    let mut index = "Undercroft contains the following work of others. The numbers refer to the texts below.\n\n".to_owned();
    let (mut texts, mut numbers) = (String::new(), BTreeMap::new());
    for ThirdParty { name, version, licence, texts: own, .. } in components {
        index += &format!("{name} {version}: {licence}");
        for text in own {
            let next = numbers.len() + 1;
            let number = *numbers.entry(text.trim()).or_insert(next);
            if number == next {
                texts += &format!("\n{0} [{number}] {0}\n\n{1}\n", "=".repeat(36), text.trim_end());
            }
            index += &format!(" [{number}]");
        }
        index.push('\n');
    }
    index + &texts
}
