//! The phases of a request, and the `Server-Timing` header that reports them.

use std::time::Duration;

use bytes::Bytes;
use http::HeaderValue;

/// When a request passed each step, measured from its beginning.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Marks {
    pub(super) checked: Option<Duration>,
    pub(super) authenticated: Option<Duration>,
    pub(super) admitted: Option<Duration>,
}

/// How long each phase took until the reply could begin.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Phases {
    pub(super) gate: Duration,
    pub(super) auth: Duration,
    pub(super) wait: Duration,
    pub(super) work: Duration,
    pub(super) total: Duration,
}

impl Marks {
    /// The phases of a request that was answered or abandoned after `total`. The phase in which it ended gets the remaining time.
    pub(super) fn phases(self, total: Duration, is_refused: bool) -> Phases {
        let is_public = self.checked.is_none() && self.authenticated.is_none() && !is_refused;
        if is_public {
            return Phases { work: total, total, ..Phases::default() };
        }
        let checked = self.checked.or(self.authenticated.map(|_| Duration::ZERO));
        let [checked, authenticated, admitted] =
            [checked, self.authenticated, self.admitted].map(|mark| mark.unwrap_or(total));
        Phases {
            gate: checked,
            auth: authenticated.saturating_sub(checked),
            wait: admitted.saturating_sub(authenticated),
            work: total.saturating_sub(admitted),
            total,
        }
    }
}

impl Phases {
    /// The value of `Server-Timing`, in milliseconds.
    pub(super) fn to_header(self) -> HeaderValue {
        let mut text = Vec::with_capacity(96);
        for (name, duration) in [
            ("gate;dur=", self.gate),
            (", auth;dur=", self.auth),
            (", wait;dur=", self.wait),
            (", work;dur=", self.work),
            (", total;dur=", self.total),
        ] {
            text.extend_from_slice(name.as_bytes());
            push_milliseconds(&mut text, duration);
        }
        HeaderValue::from_maybe_shared(Bytes::from(text)).unwrap_or(HeaderValue::from_static(""))
    }
}

/// Appends three decimals without `fmt`: formatting five floats would dominate the pipeline's cost.
fn push_milliseconds(text: &mut Vec<u8>, duration: Duration) {
    let (start, mut rest) = (text.len(), duration.as_micros() as u64);
    while rest > 0 || text.len() < start + 4 {
        if text.len() == start + 3 {
            text.push(b'.');
        }
        text.push(b'0' + (rest % 10) as u8);
        rest /= 10;
    }
    text[start..].reverse();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_phase_gets_the_remaining_time() {
        let header = |[checked, authenticated, admitted]: [Option<u64>; 3], is_refused| {
            let at = |mark: Option<u64>| mark.map(Duration::from_micros);
            let marks = Marks {
                checked: at(checked),
                authenticated: at(authenticated),
                admitted: at(admitted),
            };
            marks.phases(Duration::from_millis(12), is_refused).to_header()
        };
        let expected = |[gate, auth, wait, work]: [&str; 4]| {
            format!(
                "gate;dur={gate}, auth;dur={auth}, wait;dur={wait}, work;dur={work}, total;dur=12.000"
            )
        };
        let (none, all) = ("0.000", "12.000");
        let passed = [Some(31), Some(1000), Some(2000)];
        assert_eq!(header(passed, false), expected(["0.031", "0.969", "1.000", "10.000"]));
        assert_eq!(header([None; 3], true), expected([all, none, none, none]));
        assert_eq!(header([Some(0), None, None], true), expected([none, all, none, none]));
        assert_eq!(header([None, Some(0), None], true), expected([none, none, all, none]));
        assert_eq!(header([None; 3], false), expected([none, none, none, all]));
    }
}
