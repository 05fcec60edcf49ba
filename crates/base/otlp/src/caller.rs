//! The caller's place in a trace: the header `traceparent` of the W3C's Trace Context, level 1.

/// What a caller says of its trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    /// The trace; not 0.
    pub(crate) trace: u128,
    /// The caller's own span; not 0.
    pub(crate) span: u64,
    /// Whether the caller records the trace.
    pub(crate) is_sampled: bool,
}

impl Caller {
    /// `None` for whatever the standard says to ignore.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split('-');
        let (version, trace, span, flags) =
            (fields.next()?, fields.next()?, fields.next()?, fields.next()?);
        let version = hex(version, 2)?;
        // Later versions may have more fields, and none of them is 255.
        if version == 0xff || (version == 0 && fields.next().is_some()) {
            return None;
        }
        let caller = Self {
            trace: hex(trace, 32)?,
            span: hex(span, 16)? as u64,
            is_sampled: hex(flags, 2)? & 1 == 1,
        };
        (caller.trace != 0 && caller.span != 0).then_some(caller)
    }
}

/// A number of exactly so many lower-case digits.
fn hex(text: &str, digits: usize) -> Option<u128> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let fits = text.len() == digits && text.bytes().all(is_digit);
    fits.then(|| u128::from_str_radix(text, 16).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
    const SPAN: &str = "b7ad6b7169203331";

    #[test]
    fn callers_are_believed_only_word_for_word() {
        let parse = |text: String| Caller::parse(&text);
        let sampled = Caller {
            trace: 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c,
            span: 0xb7ad_6b71_6920_3331,
            is_sampled: true,
        };
        assert_eq!(parse(format!("00-{TRACE}-{SPAN}-01")), Some(sampled));
        assert_eq!(parse(format!("cc-{TRACE}-{SPAN}-03-later")), Some(sampled));
        let not = Caller { is_sampled: false, ..sampled };
        assert_eq!(parse(format!("00-{TRACE}-{SPAN}-00")), Some(not));
        let zeros = "0".repeat(32);
        for wrong in [
            String::new(),
            format!("00-{TRACE}-{SPAN}"),
            format!("00-{TRACE}-{SPAN}-01-"),
            format!("00-{TRACE}-{SPAN}-1"),
            format!("ff-{TRACE}-{SPAN}-01"),
            format!("00-{zeros}-{SPAN}-01"),
            format!("00-{TRACE}-{}-01", &zeros[..16]),
            format!("00-{}-{SPAN}-01", TRACE.to_uppercase()),
            format!("00-{TRACE}-+{}-01", &SPAN[1..]),
            format!("00-{}é-{SPAN}-01", &TRACE[2..]),
        ] {
            assert_eq!(parse(wrong.clone()), None, "{wrong}");
        }
    }
}
