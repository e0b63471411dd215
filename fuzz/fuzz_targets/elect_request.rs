//! libFuzzer over [`fuzz::elect_request`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fuzz::elect_request(data);
});
