//! libFuzzer over [`fuzz::election_keys`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fuzz::election_keys(data);
});
