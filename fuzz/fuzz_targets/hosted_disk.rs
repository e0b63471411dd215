//! libFuzzer over [`fuzz::hosted_disk`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fuzz::hosted_disk(data);
});
