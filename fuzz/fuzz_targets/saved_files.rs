//! See `conformance::fuzz`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    // The fuzzer's hook would abort on the panics of `parquet` that Select catches. One that escapes still aborts.
    drop(std::panic::take_hook());
    conformance::fuzz::run("saved_files", data);
});
