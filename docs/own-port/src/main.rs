//! An axum service for Unix whose member shares its HTTP port. Members connect by upgrading a request for `/swim`.
//!
//! Write the options to a file, with a key from `swim keygen`, and start the service with `cargo run -- web-1.toml`:
//!
//! ```toml
//! name = "web-1"
//! bind = "127.0.0.1:8001"    # the HTTP server's address; the port cannot be 0
//! seeds = ["127.0.0.1:8001"]
//! keys = ["KEY"]
//! ```
//!
//! Start more members with another `name` and `bind`. Before you deploy this, read the documentation of
//! `Cluster::start_without_sockets`.

use std::{error::Error, io, net::SocketAddr};

use axum::extract::{ConnectInfo, Request, State};
use axum::{Router, body::Body, http::StatusCode, response::IntoResponse, routing::get, serve::ListenerExt};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use swim_tokio::{Cluster, Options};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};

async fn dial(peer: SocketAddr) -> io::Result<Compat<TokioIo<Upgraded>>> {
    let tcp = TcpStream::connect(peer).await?;
    tcp.set_nodelay(true)?;
    let (mut client, http) =
        hyper::client::conn::http1::handshake(TokioIo::new(tcp)).await.map_err(io::Error::other)?;
    tokio::spawn(http.with_upgrades());
    let request = Request::get("/swim").header("host", peer.to_string());
    let request = request.header("connection", "upgrade").header("upgrade", "swim").body(Body::empty());
    let response = client.send_request(request.map_err(io::Error::other)?).await.map_err(io::Error::other)?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(io::Error::other(format!("HTTP status {}", response.status())));
    }
    Ok(TokioIo::new(hyper::upgrade::on(response).await.map_err(io::Error::other)?).compat())
}

async fn accept(cluster: State<Cluster>, from: ConnectInfo<SocketAddr>, request: Request) -> impl IntoResponse {
    tokio::spawn(async move {
        if let Ok(stream) = hyper::upgrade::on(request).await {
            cluster.accept_stream(TokioIo::new(stream).compat(), *from);
        }
    });
    (StatusCode::SWITCHING_PROTOCOLS, [("connection", "upgrade"), ("upgrade", "swim")])
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt::init();
    let path = std::env::args().nth(1).ok_or("name a file with the options")?;
    let text = std::fs::read_to_string(path)?;
    let options: Options = Options::parse(&text, toml::from_str)?;

    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let stop = async {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };
    let listener = TcpListener::bind(options.bind).await?.tap_io(|tcp| _ = tcp.set_nodelay(true));
    let cluster = Cluster::start_without_sockets(Handle::current().into(), options, dial).await?;

    let app = Router::new().route("/hello", get("hello\n")).route("/swim", get(accept));
    let app = app.with_state(cluster.clone()).into_make_service_with_connect_info::<SocketAddr>();
    let member = cluster.clone();
    let server = axum::serve(listener, app).with_graceful_shutdown(async move { member.stopped().await });
    let (served, left) = tokio::join!(server, cluster.run_until(stop));
    served?;
    Ok(left?) // an error if, for example, another member has taken this one's name
}
