//! libFuzzer over [`fuzz::disk_signatures`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fuzz::disk_signatures(data);
});
