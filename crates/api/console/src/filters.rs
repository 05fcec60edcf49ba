//! The functions that templates call: links, sizes, numbers and times.

use std::time::Duration;

use minijinja::value::{Kwargs, Rest, Value, ValueOrKwargs, from_args};
use minijinja::{Environment, Error, State};
use types::units::{ByteSize, TimeSpan};
use types::{UnixMillis, percent};

use crate::reply::Link;

pub(crate) fn register(environment: &mut Environment<'static>) {
    environment.add_function("url", url);
    environment.add_filter("size", |bytes: u64| ByteSize(bytes).to_string());
    environment.add_filter("number", number);
    environment.add_filter("counted", counted);
    environment.add_filter("span", |seconds: u64| TimeSpan(rounded(seconds)).to_string());
    environment.add_filter("period", period);
    environment.add_filter("rfc3339", rfc3339);
    environment.add_filter("sentence", sentence);
    environment
        .add_filter("encoded", |text: &str| percent::encode(text, percent::PATH).to_string());
}

/// `url("buckets", name, prefix=prefix)` links to a page. It leaves out parameters that are empty or none.
fn url(state: &State<'_, '_>, arguments: Rest<ValueOrKwargs>) -> Result<String, Error> {
    let arguments = arguments.into_values();
    let (segments, query): (&[Value], Kwargs) = from_args(&arguments)?;
    let mut link = Link::to(segments.iter().map(ToString::to_string));
    for name in query.args() {
        let value: Option<Value> = query.get(name)?;
        link = link.with(name, &value.map(|value| value.to_string()).unwrap_or_default());
    }
    Ok(format!("{}{}", state.lookup("root").unwrap_or_default(), link.as_str()))
}

/// `1,234,567`.
fn number(count: u64) -> String {
    match count {
        ..1000 => count.to_string(),
        _ => format!("{},{:03}", number(count / 1000), count % 1000),
    }
}

/// `3|counted("drive")` gives `3 drives`. An irregular plural is the second argument.
fn counted(count: u64, noun: &str, plural: Option<&str>) -> String {
    match (count, plural) {
        (1, _) => format!("1 {noun}"),
        (_, Some(plural)) => format!("{} {plural}", number(count)),
        (_, None) => format!("{} {noun}s", number(count)),
    }
}

/// Rounds to the largest unit of which there are two.
fn rounded(seconds: u64) -> Duration {
    let unit = [86_400, 3600, 60].into_iter().find(|unit| seconds >= 2 * unit).unwrap_or(1);
    Duration::from_secs(seconds.saturating_add(unit / 2) / unit * unit)
}

/// A setting in seconds, in the largest unit that shows it exactly.
fn period(seconds: u64) -> String {
    let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
    let exact = units.into_iter().find(|(unit, _)| seconds > 0 && seconds.is_multiple_of(*unit));
    let (unit, noun) = exact.unwrap_or((1, "second"));
    counted(seconds / unit, noun, None)
}

/// Takes Unix milliseconds, or a text that has this form already.
fn rfc3339(moment: &Value) -> String {
    let from_millis = |millis: i64| UnixMillis(millis.try_into().ok()?).to_rfc3339_seconds();
    moment.as_i64().and_then(from_millis).unwrap_or_else(|| moment.to_string())
}

/// Gives a message of the engines a capital and a full stop. A first word that may be a name keeps its case.
fn sentence(text: &str) -> String {
    let mut sentence = text.trim().to_owned();
    let first_word = sentence.split(' ').next().unwrap_or_default();
    if first_word.bytes().all(|byte| byte.is_ascii_lowercase())
        && let Some(initial) = sentence.get_mut(..1)
    {
        initial.make_ascii_uppercase();
    }
    if !sentence.is_empty() && !sentence.ends_with(['.', '?', '!']) {
        sentence.push('.');
    }
    sentence
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_printed_for_people() {
        let mut environment = Environment::new();
        register(&mut environment);
        for (expression, text) in [
            (r#"url("a", "b/?", key="x/&y", nothing=none, empty="")"#, "../a/b%2F%3F?key=x/%26y"),
            ("1002003|number", "1,002,003"),
            (r#"1|counted("key") ~ 0|counted("policy", "policies")"#, "1 key0 policies"),
            (
                "0|period ~ 3600|period ~ 5400|period ~ 121|period",
                "0 seconds1 hour90 minutes121 seconds",
            ),
            ("86400000|rfc3339", "1970-01-02T00:00:00Z"),
            (r#""it is full"|sentence ~ "s3:x is none."|sentence"#, "It is full.s3:x is none."),
        ] {
            let context = minijinja::context! { root => "../" };
            let printed = environment.render_str(&format!("{{{{ {expression} }}}}"), context);
            assert_eq!(printed.expect("valid"), text);
        }
    }
}
