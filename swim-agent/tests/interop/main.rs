//! Tests in which our agent and HashiCorp's `serf` form a cluster. The agents are real processes on loopback addresses.
//!
//! ```text
//! cargo test --workspace --features interop --test interop -- --test-threads=8
//! ```
//!
//! `serf` must be in the `PATH` (Debian: `apt-get install -y serf`). Otherwise, every test fails with a message that
//! says so. The tests run only on Linux, because each agent has its own address in 127.0.0.0/8. The test in
//! `prometheus.rs` needs `prometheus` as well.
//!
//! If the environment variable `SWIM_INTEROP_BINARY` is set to the path of a program, that program is tested instead of
//! ours. It is started without the flag `--wire serf`, which only our program has. If the program is `serf` itself, a
//! test that fails has wrong expectations. What only our agent guarantees is tested only if the variable is not set.
//!
//! `-- --ignored` runs the tests in `discovery` and `replacement`, which need their own network namespaces.
//!
//! Read `harness.rs` first, then `join.rs`, which has the simplest tests. Some tests use our library directly, with
//! members that run in the process of the tests: see `member.rs`, then `user_events.rs`.

mod calm;
mod commands;
mod departures;
mod discovery;
mod encryption;
mod failure;
mod harness;
mod join;
mod keys;
mod leave;
mod member;
mod messages;
mod monitor;
mod name_conflict;
mod prometheus;
mod queries;
mod replacement;
mod round_trips;
mod runtimes;
mod snapshot;
mod tags;
#[path = "../it/terminal.rs"]
mod terminal;
mod user_events;
