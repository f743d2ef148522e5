//! A libFuzzer target. The documentation of `swim_agent::fuzzing::inbox` says what it checks.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| swim_agent::fuzzing::inbox(bytes));
