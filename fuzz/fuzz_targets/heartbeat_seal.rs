//! libFuzzer over [`fuzz::heartbeat_seal`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fuzz::heartbeat_seal(data);
});
