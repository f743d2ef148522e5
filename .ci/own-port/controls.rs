//! What `scene.py` adds to `docs/own-port`: it prints events, sends one, and can answer 503 to other members.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::extract::{Request, State};
use axum::{Router, http::StatusCode, middleware::map_request, routing::get};
use swim_tokio::{Cluster, Event};

static IS_READY: AtomicBool = AtomicBool::new(true);

pub fn add(app: Router<Cluster>, cluster: &Cluster) -> Router<Cluster> {
    let mut events = cluster.events();
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            match event {
                Event::Member { kind, member } => println!("{} {}", kind.as_str(), member.name),
                Event::User { .. } => println!("user-event"),
                _ => {}
            }
        }
    });
    app.layer(map_request(gate))
        .route("/event", get(async |cluster: State<Cluster>| _ = cluster.user_event(b"deploy", None, false)))
        .route("/unready", get(async || IS_READY.store(false, Ordering::Relaxed)))
        .route("/ready", get(async || IS_READY.store(true, Ordering::Relaxed)))
}

async fn gate(request: Request) -> Result<Request, StatusCode> {
    if IS_READY.load(Ordering::Relaxed) { Ok(request) } else { Err(StatusCode::SERVICE_UNAVAILABLE) }
}
