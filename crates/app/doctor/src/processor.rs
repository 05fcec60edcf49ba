//! Whether the processor has the instructions that encryption needs to be fast.

use crate::report::DoctorFinding;
use crate::report::FindingTopic::Processor;

/// `None` for a processor that has them.
pub(crate) fn judge(has_aes_instructions: bool) -> Option<DoctorFinding> {
    let fact = "the processor has no AES instructions, so objects are encrypted several times more slowly; traffic between \
                machines uses ChaCha20 instead";
    let advice =
        "on a virtual machine, choose a processor type that passes AES through, such as `host`";
    (!has_aes_instructions).then(|| Processor.note(fact, advice))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FindingLevel;

    #[test]
    fn only_a_processor_without_aes_is_named() {
        assert_eq!(judge(true), None);
        judge(false).expect("a finding").assert_is(FindingLevel::Note, "no AES instructions");
    }
}
