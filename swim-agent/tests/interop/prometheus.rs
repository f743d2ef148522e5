//! Prometheus finds the members of a cluster through one of them, and scrapes them.

use core::net::{IpAddr, SocketAddr};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::harness::{Agent, Kind, Peer as _, secs, unused_address, wait_until};

/// Prometheus scrapes the ten members with the tag `role=web`, and not the eleventh, which has another role. When one
/// of the ten is killed, Prometheus stops scraping it and goes on with the others.
#[test]
fn ten_members_are_found_and_a_dead_one_is_dropped() {
    if !Kind::Swim.is_ours() {
        return; // Only our agent serves its members over HTTP.
    }
    let start = |name: &str, role: &str| {
        let role = format!("-tag=role={role}");
        Agent::start(Kind::Swim, name, &["-metrics-addr={ip}:9100", &role])
    };
    let guide = start("db", "db");
    let mut web: Vec<_> = (0..10).map(|number| start(&format!("web-{number}"), "web")).collect();
    web.iter().for_each(|agent| agent.join(&guide));

    let prometheus = Prometheus::start(&format!(
        "global: {{ scrape_interval: 1s }}\n\
         scrape_configs:\n\
         - job_name: swim\n\
         \x20 http_sd_configs:\n\
         \x20 - {{ url: 'http://{}:9100/targets?tag=role=web&port=9100', refresh_interval: 1s }}\n\
         \x20 relabel_configs:\n\
         \x20 - {{ source_labels: [__meta_swim_name], target_label: instance }}\n\
         \x20 - {{ source_labels: [__meta_swim_tag_role], target_label: role }}\n",
        guide.bind().ip()
    ));
    prometheus.wait_for_targets(&web);
    // Check the values that Prometheus has scraped: each of the ten members reports that all eleven are alive.
    prometheus.wait_for_count("count(swim_members{status='alive', role='web', instance=~'web-.'} == 11)", "10");

    let mut killed = web.remove(3);
    killed.kill();
    prometheus.wait_for_targets(&web);
    prometheus.wait_for_count("count(up{job='swim'} == 1)", "9");
}

/// Prometheus asks for the targets of all its jobs at the same moment. Here it does so only once.
#[test]
fn sixty_jobs_have_their_targets_at_the_first_refresh() {
    if !Kind::Swim.is_ours() {
        return;
    }
    let guide = Agent::start(Kind::Swim, "guide", &["-metrics-addr={ip}:9100"]);
    let job = |number| {
        let url = format!("http://{}:9100/targets?port=9100&name=guide|{number}", guide.bind().ip());
        format!("- {{ job_name: j{number}, http_sd_configs: [{{ url: '{url}', refresh_interval: 1h }}] }}\n")
    };
    let prometheus = Prometheus::start(&format!("scrape_configs:\n{}", (0..60).map(job).collect::<String>()));
    wait_until("every job has its target", secs(60), || {
        match prometheus.get("/api/v1/targets?state=active")?["data"]["activeTargets"].as_array().map(Vec::len) {
            Some(60) => Ok(()),
            count => Err(format!("{count:?} targets")),
        }
    });
}

/// A running Prometheus server. It is killed when this value is dropped.
struct Prometheus {
    child: Child,
    address: SocketAddr,
    dir: tempfile::TempDir,
}

impl Prometheus {
    fn start(configuration: &str) -> Self {
        let address = SocketAddr::new(unused_address(), 9090);
        let dir = tempfile::tempdir().expect("the directory for temporary files is writable");
        fs::write(dir.path().join("prometheus.yml"), configuration).expect("the directory is ours");
        let log = File::create(dir.path().join("log")).expect("the directory is ours");
        let child = Command::new("prometheus")
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
            .arg(format!("--web.listen-address={address}"))
            .current_dir(&dir)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn();
        let child = child.unwrap_or_else(|error| {
            panic!("cannot run `prometheus`: {error}. On Debian and Ubuntu: apt-get install -y prometheus")
        });
        Self { child, address, dir }
    }

    /// Waits until the server scrapes exactly the given agents, all of them successfully.
    fn wait_for_targets(&self, agents: &[Agent]) {
        let expected: BTreeSet<IpAddr> = agents.iter().map(|agent| agent.bind().ip()).collect();
        wait_until("Prometheus scrapes the members", secs(60), || {
            let answer = self.get("/api/v1/targets?state=active")?;
            let targets = answer["data"]["activeTargets"].as_array().ok_or_else(|| answer.to_string())?;
            let up = targets.iter().filter(|target| target["health"] == "up");
            let addresses = up.filter_map(|target| target["discoveredLabels"]["__address__"].as_str());
            let found: BTreeSet<_> = addresses
                .filter_map(|address| address.parse().ok())
                .filter(|address: &SocketAddr| address.port() == 9100)
                .map(|address| address.ip())
                .collect();
            if targets.len() == expected.len() && found == expected { Ok(()) } else { Err(answer.to_string()) }
        });
    }

    /// Waits until the result of a query is the single value `count`.
    fn wait_for_count(&self, query: &str, count: &str) {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        wait_until(&format!("{query} is {count}"), secs(20), || {
            let answer = self.get(&format!("/api/v1/query?query={encoded}"))?;
            if answer["data"]["result"][0]["value"][1] == count { Ok(()) } else { Err(answer.to_string()) }
        });
    }

    fn get(&self, target: &str) -> Result<Value, String> {
        let ask = || {
            let mut stream = TcpStream::connect(self.address)?;
            stream.set_read_timeout(Some(secs(10)))?;
            // With HTTP/1.0, the server does not split the answer into chunks, and closes the connection after it.
            stream.write_all(format!("GET {target} HTTP/1.0\r\n\r\n").as_bytes())?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).map(|_| answer)
        };
        let answer = ask().map_err(|error| format!("{error}; its log:\n{}", self.log()))?;
        let (_, body) = answer.split_once("\r\n\r\n").ok_or("no body")?;
        serde_json::from_str(body).map_err(|error| format!("{error}: {answer}"))
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- Prometheus:\n{}", self.log());
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
