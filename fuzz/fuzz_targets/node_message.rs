//! libFuzzer over [`fuzz::node_message`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fuzz::node_message(data);
});
