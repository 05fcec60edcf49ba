//! The instructions of this processor that decide between ciphers, and between their libraries.

/// Whether this processor computes AES-GCM in hardware. Without that, ChaCha20 is several times as fast.
pub fn has_aes_instructions() -> bool {
    cfg_select! {
        target_arch = "x86_64" => {
            is_x86_feature_detected!("aes") && is_x86_feature_detected!("pclmulqdq")
        }
        // This feature includes the carry-less multiplication.
        target_arch = "aarch64" => std::arch::is_aarch64_feature_detected!("aes"),
        _ => false,
    }
}

/// Whether `ring` computes AES-GCM in half the time of AWS-LC, which uses the vector AES instructions only together with
/// AVX-512. That holds for AMD's Zen 3, and for Intel's desktop processors since Alder Lake.
pub fn has_vaes_without_avx512() -> bool {
    cfg_select! {
        target_arch = "x86_64" => {
            is_x86_feature_detected!("vaes")
                && is_x86_feature_detected!("vpclmulqdq")
                && !is_x86_feature_detected!("avx512vl")
        }
        _ => false,
    }
}
