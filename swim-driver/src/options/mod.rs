//! The options for starting a member, and the reasons why a start can fail.

mod error_place;
pub(crate) mod file;
pub(crate) mod settings;

use core::fmt;
use core::net::SocketAddr;
use std::io;
use std::path::PathBuf;

use swim_core::ids::Name;
use swim_core::{Config, ConfigError};

use crate::files::trace::TraceOptions;

/// The options of [`Cluster::start`](crate::Cluster::start). Create them with [`lan`](Self::lan), [`wan`](Self::wan) or
/// [`local`](Self::local) and then change individual fields, because later versions may add fields.
///
/// ```
/// use swim_tokio::{Cluster, Key, Options};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let mut options = Options::lan("web-1", "127.0.0.1:0".parse()?);
/// options.config.tags.insert("role", "web");
/// options.config.values.insert("shards".into(), "1-9".into());
/// options.config.wire.keyring.add(Key::new(&[7; 32])?)?; // use a random key in production
/// options.snapshot = Some(std::env::temp_dir().join(format!("web-1-{}.snapshot", std::process::id())));
/// # let path = options.snapshot.clone().expect("just set");
/// let cluster = Cluster::start(options).await?;
/// # cluster.shutdown().await;
/// # std::fs::remove_file(path)?;
/// # Ok(())
/// # }
/// ```
///
/// Options can be read from a configuration file in any format that serde supports. Only `name` is required. The
/// sections `wire`, `swim` and `serf` change settings of the preset, which is `lan`, `wan` or `local`; `keys` are in
/// base64.
///
/// ```
/// use swim_driver::Options;
///
/// let options: Options = serde_json::from_str(r#"{
///     "name": "web-1",
///     "preset": "wan",
///     "bind": "0.0.0.0:7946",
///     "seeds": ["seed-1.example.net"],
///     "tags": { "role": "web" },
///     "swim": { "stall_tolerance": "10s" }
/// }"#)?;
/// assert_eq!(options.config.name, "web-1");
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Clone)]
pub struct Options {
    /// The protocol's configuration. When the member starts, the options `bind` and `advertise` overwrite
    /// `config.advertise`, and the options `snapshot` and `rejoin_after_leave` overwrite `config.serf.snapshot` and
    /// `config.serf.rejoin_after_leave`.
    pub config: Config,
    /// The address to listen on for datagrams and streams. Port 0 picks a free port, the same for both.
    pub bind: SocketAddr,
    /// The address at which other members reach this one. Port 0 stands for the port on which this member listens. If
    /// this is `None`, the member advertises the address on which it listens. If that is unspecified (`0.0.0.0`), it
    /// advertises the private address from which it reaches its seeds and members, and changes to another one when the
    /// host loses it.
    pub advertise: Option<SocketAddr>,
    /// A host name, as `host` or `host:port`, whose address is advertised in place of [`advertise`](Self::advertise).
    /// The default port is the one on which this member listens. The member does not start unless the name can be
    /// resolved. It resolves the name again every ten seconds, and follows it to a new address.
    ///
    /// It can also be a network, such as `10.8.0.0/16`. The member then advertises its host's address in that network.
    pub advertise_host: Option<String>,
    /// Seeds that this member joins on its own, in the format of [`join`](crate::Cluster::join). Their names are
    /// resolved in the background, at the start and again later. A seed address at which there is no known member is
    /// tried after about a second and then less and less often, down to once per `config.serf.heal_interval_max`. So
    /// there is no need to call `join`, a seed may start later than this member, and the cluster recovers from
    /// partitions and outages of any length. User events from before the join are not reported, unless another member
    /// contacts this one before it has reached a seed. The attempts do not slow down while a seed is listed as left and
    /// no other seed is a member.
    ///
    /// The first attempt follows at once when the program waits in [`synced`](crate::Cluster::synced), on a
    /// [`Watch`](crate::Watch) or on [`Events`](crate::Events). To see every join, subscribe before that.
    ///
    /// Give all members the same seeds. Equal seeds are how two parts of a cluster recognise each other after the seeds
    /// have restarted or were replaced. If no seed answers, or one belongs to another cluster, a warning is logged.
    ///
    /// If `config.serf.heal_interval` is zero, the seeds are not used.
    pub seeds: Vec<String>,
    /// The seed of all random numbers. `None` draws 32 bytes from the operating system, which is the only safe choice
    /// in production: the seed tells this process from others with the same name, and goes into the nonces.
    /// Set it only for tests and replays.
    pub seed: Option<[u8; 32]>,
    /// Where to record all inputs of the node, so that the run can be replayed. `None` records nothing.
    pub trace: Option<TraceOptions>,
    /// How much memory the [journal](crate::Cluster::journal) may take, in bytes. Less than 128 KiB counts as that.
    /// With 0, the default, only a member with a `trace` has a journal.
    pub journal_bytes_max: usize,
    /// Do not give parts of the journal to other members, which ask for them for `swim why`.
    pub disable_journal_sharing: bool,
    /// The snapshot file, in which this member keeps a list of the other members, so that it can rejoin them after a
    /// restart. It also keeps the fencing tokens. The file is created if it is missing. Each member needs its own file.
    pub snapshot: Option<PathBuf>,
    /// The file in which this member keeps its encryption keys, so that it has the current ones after a restart. The
    /// format is the agent's: a JSON list of keys in base64, the primary one first, of at most 64 KiB.
    ///
    /// If the file exists, its keys replace those in `config.wire.keyring`. If not, it is created with these, and there
    /// must be at least one. After each [change of the keys](crate::Keys), the member replaces the file atomically,
    /// with one that only its owner can read, before it confirms the change. A file that is not a keyring is never
    /// overwritten.
    pub keyring_file: Option<PathBuf>,
    /// Whether to rejoin the members in the snapshot even if this member called [`leave`](crate::Cluster::leave) before
    /// the restart.
    pub rejoin_after_leave: bool,
    /// Mutual TLS for all traffic. It needs the native wire format, and overwrites `config.transport` with
    /// [`Transport::Tcp`](crate::Transport::Tcp), except in [`TlsMode::Accept`](crate::TlsMode::Accept).
    #[cfg(feature = "tls-no-provider")]
    pub tls: Option<crate::net::tls::Tls>,
}

impl Options {
    /// Options for members in one data centre.
    ///
    /// ```
    /// # use swim_driver::Options;
    /// let options = Options::lan("web-1", "127.0.0.1:7946".parse()?);
    /// assert!(options.config.validate().is_ok());
    /// # Ok::<(), std::net::AddrParseError>(())
    /// ```
    pub fn lan(name: impl Into<Name>, bind: SocketAddr) -> Self {
        Self::new(Config::lan(name, bind), bind)
    }

    /// Options for members connected over the internet.
    ///
    /// ```
    /// # use swim_driver::Options;
    /// let options = Options::wan("web-1", "127.0.0.1:7946".parse()?);
    /// assert!(options.config.validate().is_ok());
    /// # Ok::<(), std::net::AddrParseError>(())
    /// ```
    pub fn wan(name: impl Into<Name>, bind: SocketAddr) -> Self {
        Self::new(Config::wan(name, bind), bind)
    }

    /// Options for members on one machine.
    ///
    /// ```
    /// # use swim_driver::Options;
    /// let options = Options::local("web-1", "127.0.0.1:7946".parse()?);
    /// assert!(options.config.validate().is_ok());
    /// # Ok::<(), std::net::AddrParseError>(())
    /// ```
    pub fn local(name: impl Into<Name>, bind: SocketAddr) -> Self {
        Self::new(Config::local(name, bind), bind)
    }

    fn new(config: Config, bind: SocketAddr) -> Self {
        Self {
            config,
            bind,
            advertise: None,
            advertise_host: None,
            seeds: Vec::new(),
            seed: None,
            trace: None,
            journal_bytes_max: 0,
            disable_journal_sharing: false,
            snapshot: None,
            keyring_file: None,
            rejoin_after_leave: false,
            #[cfg(feature = "tls-no-provider")]
            tls: None,
        }
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Leave out `seed`, the seed of the random numbers, because the nonces can be computed from it.
        let Self {
            config,
            bind,
            advertise,
            advertise_host,
            seeds,
            trace,
            snapshot,
            keyring_file,
            rejoin_after_leave,
            ..
        } = self;
        let mut options = f.debug_struct("Options");
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &self.tls {
            options.field("tls", tls);
        }
        options
            .field("config", config)
            .field("bind", bind)
            .field("advertise", advertise)
            .field("advertise_host", advertise_host)
            .field("seeds", seeds)
            .field("trace", trace)
            .field("journal_bytes_max", &self.journal_bytes_max)
            .field("disable_journal_sharing", &self.disable_journal_sharing)
            .field("snapshot", snapshot)
            .field("keyring_file", keyring_file)
            .field("rejoin_after_leave", rejoin_after_leave)
            .finish_non_exhaustive()
    }
}

/// The default port of Serf and memberlist.
pub(crate) const PORT: u16 = 7946;

/// Why a member did not start.
///
/// See the example of [`Cluster::start`](crate::Cluster::start).
#[derive(Debug)]
#[non_exhaustive]
pub enum StartError {
    /// The member cannot listen on the address.
    Bind {
        /// `"UDP"` or `"TCP"`.
        transport: &'static str,
        /// The requested address.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// The member listens on an unspecified address, and this host has no address that others could reach. Set
    /// [`Options::advertise`].
    Advertise,
    /// The configuration is invalid.
    Config(ConfigError),
    /// The trace file could not be created.
    Trace(PathBuf, io::Error),
    /// The snapshot file could not be opened or read.
    Snapshot(PathBuf, io::Error),
    /// The operating system did not supply random numbers.
    Random,
    /// The caller does not run on the async runtime that the member needs, such as Tokio.
    Runtime(io::Error),
    /// The settings or the files of TLS cannot be used.
    #[cfg(feature = "tls-no-provider")]
    Tls(crate::net::tls::TlsError),
    /// [`Options::advertise_host`] could not be resolved to a usable address, or the host is not in that network.
    AdvertiseHost(String, io::Error),
    /// The keyring file could not be read or created.
    KeyringFile(PathBuf, io::Error),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bind { transport, address, source } => write!(f, "cannot bind {transport} {address}: {source}"),
            Self::Advertise => {
                f.write_str("this host has no address that others could reach, and no address to advertise was given")
            }
            Self::Config(error) => error.fmt(f),
            Self::Trace(path, error) => write!(f, "cannot create trace file {}: {error}", path.display()),
            Self::Snapshot(path, error) => write!(f, "cannot open snapshot file {}: {error}", path.display()),
            Self::AdvertiseHost(name, error) => write!(f, "cannot advertise {name}: {error}"),
            Self::KeyringFile(path, error) => write!(f, "cannot use keyring file {}: {error}", path.display()),
            Self::Random => f.write_str("the operating system gave no random numbers"),
            Self::Runtime(error) => write!(f, "no runtime: {error}"),
            #[cfg(feature = "tls-no-provider")]
            Self::Tls(error) => write!(f, "cannot use TLS: {error}"),
        }
    }
}

impl core::error::Error for StartError {
    fn source(&self) -> Option<&(dyn core::error::Error + 'static)> {
        match self {
            Self::Bind { source, .. } => Some(source),
            Self::Trace(_, error) | Self::Snapshot(_, error) | Self::Runtime(error) => Some(error),
            Self::AdvertiseHost(_, error) | Self::KeyringFile(_, error) => Some(error),
            Self::Config(_) | Self::Advertise | Self::Random => None,
            #[cfg(feature = "tls-no-provider")]
            Self::Tls(_) => None,
        }
    }
}

impl From<ConfigError> for StartError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}
