//! libFuzzer over [`fuzz::configuration_file`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fuzz::configuration_file(data);
});
