//! The tests that the adapter for each async runtime has to pass, here for tokio. The cases are in
//! `swim-driver/src/conformance`.

mod harness;
mod only_tokio;
mod tls;
swim_driver::conformance_tests!(crate::harness::OnTokio);
swim_driver::conformance_tests_alone!(harness::OnTokio);
