//! libFuzzer over [`fuzz::service_request`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fuzz::service_request(data);
});
