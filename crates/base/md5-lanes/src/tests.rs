//! Every kernel of this processor against RFC 1321 and an independent implementation.

use md5::Digest as _;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::kernels::PAIR;
use super::*;

/// Each kernel alone, and the mixtures that processors get.
fn all_kernels() -> Vec<KernelSet> {
    let kernels = [SINGLE, PAIR];
    #[cfg(target_arch = "x86_64")]
    let kernels: Vec<_> = kernels.into_iter().chain(x86::avx2()).chain(x86::avx512()).collect();
    let alone = kernels.iter().map(|kernel| KernelSet([*kernel; 3]));
    let mixed = kernels.iter().skip(1).map(|kernel| KernelSet([SINGLE, PAIR, *kernel]));
    alone.chain(mixed).collect()
}

fn oracle(bytes: &[u8]) -> [u8; 16] {
    md5::Md5::digest(bytes).into()
}

#[test]
fn digests_match_rfc_1321() {
    let digits = "1234567890".repeat(8);
    for (text, digest) in [
        ("", 0xd41d8cd98f00b204e9800998ecf8427e_u128),
        ("abc", 0x900150983cd24fb0d6963f7d28e17f72),
        ("message digest", 0xf96b697d7cb7938d525a2f31aaf161d0),
        (&digits, 0x57edf4a22be3c955ac49da2e2107b67a),
    ] {
        assert_eq!(Md5State::digest(text.as_bytes()), digest.to_be_bytes(), "{text}");
    }
}

#[test]
fn padding_is_right_for_every_length() {
    let bytes: Vec<u8> = (0..=255).collect();
    for len in 0..=bytes.len() {
        assert_eq!(Md5State::digest(&bytes[..len]), oracle(&bytes[..len]), "{len}");
    }
}

/// Parts reach 5 GiB, so the length needs more than 32 bits.
#[test]
fn padding_holds_the_whole_length() {
    let long = Md5State { len_bytes: 5 << 30, ..Md5State::default() };
    let mut padding = [0; BLOCK_BYTES];
    padding[0] = 0x80;
    padding[56..].copy_from_slice(&(40_u64 << 30).to_le_bytes());
    let mut padded = long.clone();
    padded.update(&padding);
    assert_eq!(long.finish(), padded.state.map(u32::to_le_bytes).as_flattened());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(1321), ..Default::default() })]

    #[test]
    fn streams_together_have_the_digests_of_their_bytes(
        streams in vec(vec(vec(any::<u8>(), 0..300), 0..5), 0..20),
        cut in 0..5_usize,
    ) {
        for (number, kernels) in all_kernels().iter().enumerate() {
            let mut digests = vec![Md5State::default(); streams.len()];
            let halves = streams.iter().map(|pieces| pieces.split_at(cut.min(pieces.len())));
            update_with(kernels, digests.iter_mut().zip(halves.clone().map(|(first, _)| first)));
            update_with(kernels, digests.iter_mut().zip(halves.map(|(_, second)| second)));
            for (md5, pieces) in digests.into_iter().zip(&streams) {
                prop_assert_eq!(md5.finish(), oracle(&pieces.concat()), "kernels {}", number);
            }
        }
    }
}
