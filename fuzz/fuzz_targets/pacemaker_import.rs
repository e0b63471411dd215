//! libFuzzer over [`fuzz::pacemaker_import`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fuzz::pacemaker_import(data);
});
