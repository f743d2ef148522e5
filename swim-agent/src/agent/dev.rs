//! The flag `-dev`, which starts an agent for trying things out. Such an agent uses only loopback addresses, and prints
//! the commands to try next.

use core::net::SocketAddr;
use std::env;
use std::path::{Path, PathBuf};

use swim_tokio::Cluster;

use crate::config::{Settings, tls};
use crate::log::console::Console;
use crate::platform::quoted;
use crate::rpc::listener::Endpoint;

/// The default settings of an agent that is started with `-dev`.
pub(crate) fn defaults() -> Settings {
    Settings { bind: "127.0.0.1".into(), profile: "local".into(), ..Settings::defaults() }
}

/// Refuses an address that is not a loopback address. The defaults of `-dev` are loopback addresses, but other flags
/// can replace them.
pub(crate) fn check_loopback(flag: &str, address: SocketAddr) -> Result<(), String> {
    if address.ip().is_loopback() {
        return Ok(());
    }
    Err(format!("-dev allows only loopback addresses, not {flag}={address}. Remove -dev, or use 127.0.0.1"))
}

/// Refuses interfaces other than loopback. An unknown name is accepted here, and refused later, when the mDNS settings
/// are checked.
pub(crate) fn check_interface(flag: &str, name: &str) -> Result<(), String> {
    let all = if_addrs::get_if_addrs().unwrap_or_default();
    if all.iter().all(|found| found.name != name || found.ip().is_loopback()) {
        return Ok(());
    }
    Err(format!("-dev allows only the loopback interface, not {flag}={name}. Remove -dev or {flag}"))
}

/// Prints the commands that start a second member and list both members.
pub(crate) fn print_next_steps(console: &Console, cluster: &Cluster, rpc: &Endpoint) {
    let program = program();
    let first = cluster.advertised_address();
    let next = |address: SocketAddr| SocketAddr::new(address.ip(), address.port().checked_add(1).unwrap_or(0));
    let bind = next(first);
    let next_rpc = match rpc {
        Endpoint::Tcp(address) => Endpoint::Tcp(next(*address)),
        Endpoint::Unix(path) => {
            let mut path = path.clone().into_os_string();
            path.push("-second");
            Endpoint::Unix(path.into())
        }
    };

    let mut rpc_flag = String::new();
    if rpc.to_string() != Settings::defaults().rpc_addr {
        rpc_flag = format!(" -rpc-addr={}", quoted(&rpc.to_string()));
    }

    let wire = match cluster.config().wire.codec {
        swim_tokio::swim_core::wire::codec::Codec::Serf => " -wire=serf",
        swim_tokio::swim_core::wire::codec::Codec::Native => "",
    };

    let is_udp_only = cluster.config().transport == swim_tokio::swim_core::Transport::UdpOnly;
    let transport = if is_udp_only { " -transport=udp-only" } else { "" };

    let label = match cluster.config().wire.label.as_bytes() {
        [] => String::new(),
        label => format!(" -label={}", quoted(&String::from_utf8_lossy(label))),
    };

    // The second member needs the key as well. Print a placeholder for it, because other people may see the terminal,
    // or a recording of it.
    let key = if cluster.config().wire.keyring.is_empty() { "" } else { " -encrypt=KEY" };
    let tls = if tls::mode(cluster).is_some() { " -tls-ca=CA -tls-cert=CERT -tls-key=KEY" } else { "" };
    console.plain("");
    console.say("Add a second member and list both, each from another terminal:");
    let next_rpc = quoted(&next_rpc.to_string());
    let shared = format!("{wire}{transport}{label}{key}{tls}");
    console.info(&format!("{program} agent -dev{shared} -node=second -bind={bind} -rpc-addr={next_rpc} -join={first}"));
    console.info(&format!("{program} members{rpc_flag}"));
}

/// The command that starts this program from the working directory.
fn program() -> String {
    let Ok(path) = env::current_exe() else { return "swim".into() };
    let real = path.canonicalize().ok();
    let on_path = |directory: PathBuf| {
        directory.join(path.file_name().unwrap_or_default()).canonicalize().is_ok_and(|found| Some(found) == real)
    };
    if env::var_os("PATH").is_some_and(|list| env::split_paths(&list).any(on_path)) {
        return path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    }
    relative(&path, env::current_dir().ok().as_deref())
}

/// Formats `path` for a shell, relative to `directory` if it is inside that directory.
fn relative(path: &Path, directory: Option<&Path>) -> String {
    let below = directory.and_then(|directory| path.strip_prefix(directory).ok());
    let text = match below {
        Some(below) => format!(".{}{}", std::path::MAIN_SEPARATOR, below.display()),
        None => path.display().to_string(),
    };
    quoted(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(windows)]
    fn the_program_is_named_so_that_it_can_be_typed() {
        assert_eq!(relative(Path::new(r"C:\me\bin\swim.exe"), Some(Path::new(r"C:\me"))), r".\bin\swim.exe");
        assert_eq!(relative(Path::new(r"C:\Program Files\swim.exe"), None), r#""C:\Program Files\swim.exe""#);
    }

    #[test]
    #[cfg(unix)]
    fn the_program_is_named_so_that_it_can_be_typed() {
        let path = Path::new("/home/me/swim/target/release/swim");
        assert_eq!(relative(path, Some(Path::new("/home/me/swim"))), "./target/release/swim");
        assert_eq!(relative(path, Some(Path::new("/tmp"))), "/home/me/swim/target/release/swim");
        assert_eq!(relative(Path::new("/my home/swim"), None), "'/my home/swim'");
        assert_eq!(relative(Path::new("/it's/swim"), None), r"'/it'\''s/swim'");
    }

    #[test]
    fn loopback_only() {
        for found in if_addrs::get_if_addrs().unwrap() {
            // An interface is refused if at least one of its addresses is not a loopback address, even if others are.
            if !found.ip().is_loopback() {
                assert!(check_interface("-mdns-iface", &found.name).is_err(), "{}", found.name);
            }
        }
        assert_eq!(check_interface("-mdns-iface", ""), Ok(()));
        assert_eq!(check_loopback("-bind", "127.0.0.2:1".parse().unwrap()), Ok(()));
        assert_eq!(check_loopback("-bind", "[::1]:1".parse().unwrap()), Ok(()));
        assert!(check_loopback("-bind", "10.0.0.1:1".parse().unwrap()).is_err());
        assert!(check_loopback("-bind", "0.0.0.0:1".parse().unwrap()).is_err());
    }
}
