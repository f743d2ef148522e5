//! Three members idle for ten minutes, in each way to simulate them. `bench/testing.py` builds and times this.

use std::time::Duration;

use swim_driver::{Cluster, Options, Runtime};
use swim_sim::{Simulated, run};

async fn serve<R: Runtime>(mut options: Options) {
    options.seeds = MACHINES.map(String::from).into();
    let cluster = Cluster::<R>::start(options).await.unwrap();
    cluster.runtime().sleep(TIME).await;
    assert_eq!(cluster.members().len(), MACHINES.len());
    core::future::pending().await
}

fn options(name: &str) -> Options {
    Options::lan(name, ([0, 0, 0, 0], 7946).into())
}

fn simulate<F: Future<Output = ()> + 'static>(program: fn(Options) -> F) {
    run(1, async |sim| {
        for name in MACHINES {
            sim.node(name, move |_| program(options(name)));
        }
        sim.sleep(END).await;
    });
}

#[test]
fn without_tokio() {
    simulate(serve::<Simulated>);
}

#[test]
fn with_tokio() {
    simulate(|options| swim_sim::with_tokio(serve::<Simulated>(options)));
}

/// With its default tick of 1 ms.
#[test]
fn turmoil() {
    let mut sim = turmoil::Builder::new().simulation_duration(END * 2).max_message_latency(LATENCY).build();
    for name in MACHINES {
        sim.host(name, move || async move {
            let mut options = options(name);
            options.advertise = Some((turmoil::lookup(name), 0).into());
            serve::<swim_tokio::turmoil::Turmoil>(options).await;
            Ok(())
        });
    }
    sim.client("test", async {
        tokio::time::sleep(END).await;
        Ok(())
    });
    sim.run().unwrap();
}

const MACHINES: [&str; 3] = ["a", "b", "c"];
const TIME: Duration = Duration::from_mins(10);
const END: Duration = TIME.saturating_add(Duration::from_secs(1));
const LATENCY: Duration = Duration::from_millis(1);
