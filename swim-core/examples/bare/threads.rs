//! Uses separate threads for calls that may block for long, so that they do not hold up the main loop. A program in
//! production should also limit the number of threads, and close connections that hang.

use std::collections::HashMap;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::sync::{Arc, mpsc::Sender};
use std::thread::spawn;

use swim_core::{Instant, Node, StreamAction, StreamFailure, StreamId, StreamInput};

/// What a thread sends to the main loop: a function that the loop then runs, because only the loop may use the node.
pub(crate) type News = Box<dyn FnOnce(&mut Node, Instant, &mut Streams) + Send>;
/// The open connections, by the ids that the node uses for them.
pub(crate) type Streams = HashMap<StreamId, Arc<TcpStream>>;

pub(crate) fn receive(socket: &UdpSocket, report: &Sender<News>) {
    let mut buf = vec![0; 65_535];
    loop {
        // An error does not mean that the socket is broken. Windows reports one after each datagram to a closed port.
        let Ok((len, from)) = socket.recv_from(&mut buf).inspect_err(pause) else { continue };
        let mut datagram = buf[..len].to_vec();
        tell(report, move |node, now, _| node.handle_datagram(now, from, &mut datagram).unwrap_or_default());
    }
}

pub(crate) fn accept(listener: &TcpListener, report: &Sender<News>) {
    loop {
        // The peer may have reset the connection already, or the process may have too many open files for a moment.
        let Ok((stream, from)) = listener.accept().inspect_err(pause) else { continue };
        let reader = report.clone();
        tell(report, move |node, now, streams| {
            if let Some(id) = node.accept_stream(now, from) {
                streams.insert(id, read(id, stream, reader));
            }
        });
    }
}

/// Carries out an action that the node has requested for a stream.
pub(crate) fn act(action: StreamAction, streams: &mut Streams, report: Sender<News>) {
    match action {
        StreamAction::Open { id, peer } => drop(spawn(move || match TcpStream::connect(peer) {
            Ok(stream) => tell(&report.clone(), move |node, now, streams| {
                streams.insert(id, read(id, stream, report));
                node.handle_stream(now, id, StreamInput::Opened);
            }),
            Err(error) => happened(&report, id, failed(&error)),
        })),
        StreamAction::Send { id, data } => {
            let Some(stream) = streams.get(&id).cloned() else { return };
            spawn(move || match (&*stream).write_all(&data) {
                Ok(()) => happened(&report, id, StreamInput::Sent),
                Err(error) => happened(&report, id, failed(&error)),
            });
        }
        // Close only our direction of the connection. The reading thread keeps the connection until the peer has closed
        // the other direction, because dropping a connection with unread bytes would reset it.
        StreamAction::Finish { id } => drop(streams.remove(&id).map(|stream| stream.shutdown(Shutdown::Write))),
        StreamAction::Abort { id } => drop(streams.remove(&id).map(|stream| stream.shutdown(Shutdown::Both))),
    }
}

fn read(id: StreamId, stream: TcpStream, report: Sender<News>) -> Arc<TcpStream> {
    let stream = Arc::new(stream);
    let reader = stream.clone();
    spawn(move || {
        let mut chunk = [0; 4096];
        loop {
            let data = match (&*reader).read(&mut chunk) {
                Ok(0) => return happened(&report, id, StreamInput::Finished),
                Ok(len) => chunk[..len].to_vec(),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return happened(&report, id, failed(&error)),
            };
            tell(&report, move |node, now, _| node.handle_stream(now, id, StreamInput::Data(&data)));
        }
    });
    stream
}

/// The node knows of a crash by a connection that was closed, not reset, and by a port that refuses.
fn failed(error: &io::Error) -> StreamInput<'static> {
    StreamInput::Failed(if error.kind() == ErrorKind::ConnectionRefused {
        StreamFailure::Refused
    } else if matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::ConnectionAborted | ErrorKind::BrokenPipe)
    {
        StreamFailure::Reset
    } else {
        StreamFailure::Other
    })
}

/// Keeps a lasting error from using up a processor.
fn pause(_: &io::Error) {
    std::thread::sleep(core::time::Duration::from_millis(1));
}

fn happened(report: &Sender<News>, id: StreamId, input: StreamInput<'static>) {
    tell(report, move |node, now, streams| {
        if let StreamInput::Failed(_) = input {
            streams.remove(&id);
        }
        node.handle_stream(now, id, input);
    });
}

fn tell(report: &Sender<News>, news: impl FnOnce(&mut Node, Instant, &mut Streams) + Send + 'static) {
    let _the_loop_may_be_over = report.send(Box::new(news));
}
