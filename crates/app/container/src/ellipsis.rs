//! MinIO's notation for several drives: `/data{1...4}`.

/// More directories than any machine has drives.
const EXPANSION_MAX: usize = 1024;

/// Expands each `{FIRST...LAST}`. A leading zero pads the numbers.
///
/// # Errors
/// A malformed or huge range.
pub fn expand(text: &str) -> Result<Vec<String>, String> {
    let parts = text.split_once('{').and_then(|(head, rest)| Some((head, rest.split_once('}')?)));
    let Some((head, (range, tail))) = parts.filter(|_| text.contains("..") || text.contains('…'))
    else {
        return Ok(vec![text.to_owned()]);
    };
    let bounds = range.split_once("...").and_then(|(first, last)| {
        let width = if first.starts_with('0') { first.len() } else { 0 };
        Some((first.parse::<usize>().ok()?, last.parse::<usize>().ok()?, width))
    });
    let (first, last, width) =
        bounds.filter(|(first, last, _)| first <= last).ok_or_else(|| {
            format!(
                "{{{range}}} is no range; write two rising numbers with three dots, as in {{1...4}}"
            )
        })?;
    let tails = expand(tail)?;
    if (last - first).saturating_add(1).saturating_mul(tails.len()) > EXPANSION_MAX {
        return Err(format!("it names more than {EXPANSION_MAX} directories"));
    }
    let paths = |number| tails.iter().map(move |tail| format!("{head}{number:0width$}{tail}"));
    Ok((first..=last).flat_map(paths).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_expand() {
        for (text, paths) in [
            ("/data", "/data"),
            ("/{odd}", "/{odd}"),
            ("/d{1...3}/x", "/d1/x /d2/x /d3/x"),
            ("/d{09...10}", "/d09 /d10"),
            ("/{1...2}-{1...2}", "/1-1 /1-2 /2-1 /2-2"),
        ] {
            assert_eq!(expand(text).map(|paths| paths.join(" ")).as_deref(), Ok(paths));
        }
        for text in ["/{1..4}", "/{1…4}", "/{4...1}", "/{a...d}", "/{0...18446744073709551615}"] {
            assert!(expand(text).is_err(), "{text}");
        }
    }
}
