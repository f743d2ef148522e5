//! Tests that run the real program, on loopback addresses and free ports: its commands, its RPC protocol, and its
//! reactions to signals. Most of the modules for Unix send signals, or have handlers that are written for `/bin/sh`.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
#![cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, unused_imports, reason = "some helpers serve only the tests for Linux")
)]

mod advice;
#[cfg(unix)]
mod bare;
mod client;
mod cluster;
#[cfg(unix)]
mod commands;
mod completion;
mod defaults;
#[cfg(unix)]
mod delivery;
#[cfg(unix)]
mod deployment;
#[cfg(target_os = "linux")] // Multicast on the loopback interface works only there.
mod discovery;
mod documented;
#[cfg(unix)]
mod environment;
#[cfg(target_os = "linux")]
mod failed_joins;
#[cfg(unix)]
mod failures;
#[cfg(target_os = "linux")]
mod faults;
mod files;
#[cfg(target_os = "linux")] // Reads CPU times from /proc.
mod flood;
mod handler_queue;
mod handlers;
#[cfg(unix)] // Its floods take so long under Wine that the agent gives up on the clients.
mod hostile;
#[cfg(unix)]
mod intentions;
#[cfg(unix)]
mod joining;
#[cfg(unix)]
mod json;
#[cfg(unix)]
mod key_file;
#[cfg(unix)]
mod lead;
#[cfg(unix)]
mod leader;
mod life;
#[cfg(target_os = "linux")]
mod link_local;
#[cfg(unix)]
mod lists;
#[cfg(unix)]
mod log;
mod man;
#[cfg(unix)]
mod metrics;
mod mismatched_seeds;
#[cfg(target_os = "linux")]
mod moving;
#[cfg(unix)]
mod pages;
#[cfg(target_os = "linux")]
mod paths;
#[cfg(unix)]
mod printable;
#[cfg(unix)]
mod protections;
mod ready;
#[cfg(unix)]
mod record;
#[cfg(unix)]
mod restarts;
#[cfg(unix)]
mod rollout;
#[cfg(unix)]
mod rotation;
mod rpc;
mod saved;
#[cfg(unix)]
mod seed_lists;
mod srv;
mod startup;
#[cfg(unix)]
mod stops;
#[cfg(target_os = "linux")]
mod strangers;
mod support;
mod systemd;
#[cfg(unix)]
mod terminal;
#[cfg(all(target_os = "linux", feature = "tls"))]
mod tls;
#[cfg(all(unix, feature = "top"))]
mod top;
mod tour;
#[cfg(unix)]
mod udp_only;
#[cfg(unix)]
mod unix_socket;
mod validate;
#[cfg(unix)]
mod values;
#[cfg(unix)]
mod watch;
#[cfg(unix)]
mod why;
#[cfg(unix)]
mod wrong_files;
mod zones;
