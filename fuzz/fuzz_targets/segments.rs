//! A libFuzzer target. The documentation of `swim_core::fuzzing::segments::run` says what it checks.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| swim_core::fuzzing::segments::run(bytes));
