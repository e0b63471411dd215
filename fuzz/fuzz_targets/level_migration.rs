//! libFuzzer over [`fuzz::level_migration`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fuzz::level_migration(data);
});
