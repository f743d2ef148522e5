//! Creates networks of nodes that detect failures by probes and suspicions, even with the native wire format. By
//! default, nodes do this only with Serf's wire format. With the native one, a member is declared dead when others
//! confirm that it is silent (`docs/protocol/failures.md`).

use core::net::SocketAddr;

use swim_core::Config;
use swim_sim::TestNet;

/// Like [`TestNet::lan`], but the nodes detect failures by probes and suspicions.
pub(crate) fn lan(n: usize, seed: u64) -> TestNet {
    TestNet::tuned(n, seed, probe)
}

/// Like [`TestNet::bench`], but the node `n1` detects failures by probes and suspicions.
pub(crate) fn bench(seed: u64) -> TestNet {
    bench_with(seed, |_| {})
}

/// Like [`TestNet::bench_with`], but the node `n1` detects failures by probes and suspicions.
pub(crate) fn bench_with(seed: u64, tune: impl Fn(&mut Config) + 'static) -> TestNet {
    bench_preset(seed, |name, at| Config::lan(name, at), tune)
}

/// Like [`TestNet::bench_preset`], but the node `n1` detects failures by probes and suspicions.
pub(crate) fn bench_preset(
    seed: u64,
    preset: fn(&str, SocketAddr) -> Config,
    tune: impl Fn(&mut Config) + 'static,
) -> TestNet {
    TestNet::bench_preset(seed, preset, move |config| {
        probe(config);
        tune(config);
    })
}

fn probe(config: &mut Config) {
    config.swim.baseline.gossip_only = true;
}
