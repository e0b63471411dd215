//! libFuzzer over [`fuzz::node_question`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fuzz::node_question(data);
});
