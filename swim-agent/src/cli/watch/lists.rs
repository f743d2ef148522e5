//! Follows the agent's list of live members, through its restarts.

use core::time::Duration;
use std::sync::Arc;
use std::thread;

use tokio::sync::watch;

use crate::cli::format::{json_line, render};
use crate::cli::members::Members;
use crate::cli::{Failure, complain};
use crate::events::script::line_of;
use crate::rpc::client::{Client, ClientError, Wanted, Watched};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// As event handlers get members.
    Lines,
    Json,
    JsonLine,
}

/// The latest that is known.
#[derive(Debug)]
pub(super) enum News {
    List(Arc<str>),
    /// There is no list that the agent vouches for.
    Doubt,
    /// There never will be one.
    Error(String),
}

impl News {
    pub(super) fn list(&self) -> Result<Option<Arc<str>>, Failure> {
        match self {
            Self::List(list) => Ok(Some(Arc::clone(list))),
            Self::Doubt => Ok(None),
            Self::Error(text) => Err(Failure::Message(format!("Error watching members: {text}"))),
        }
    }
}

struct Follower {
    wanted: Wanted,
    format: Format,
    news: watch::Sender<News>,
    /// The doubt that was last reported, unless a list has come since.
    doubt: Option<String>,
}

/// Starts a thread, which runs until the process ends or it has sent an error. There is news at least once a second.
pub(super) fn follow(address: String, token: String, wanted: Wanted, format: Format) -> watch::Receiver<News> {
    let (news, receiver) = watch::channel(News::Doubt);
    let mut follower = Follower { wanted, format, news, doubt: None };
    thread::spawn(move || {
        loop {
            match follower.listen(&address, &token) {
                // The token or a filter is wrong, or the agent does not know the command.
                error @ (ClientError::Refused(_) | ClientError::Decode(_)) => {
                    return drop(follower.news.send_replace(News::Error(error.to_string())));
                }
                error @ (ClientError::Dial(_) | ClientError::Closed | ClientError::TimedOut) => {
                    follower.note_doubt(format!("it cannot be asked: {error}"));
                }
            }
            thread::sleep(REDIAL_PAUSE);
        }
    });
    receiver
}

impl Follower {
    fn listen(&mut self, address: &str, token: &str) -> ClientError {
        let connected = Client::connect(address, token).and_then(|it| it.set_patience(PATIENCE).map(|()| it));
        let mut client = match connected {
            Ok(client) => client,
            Err(error) => return error,
        };
        loop {
            match client.watch_members(&self.wanted) {
                Ok(Ok(members)) => self.note_list(members),
                Ok(Err(doubt)) => self.note_doubt(doubt),
                Err(error) => return error,
            }
            thread::sleep(PACE);
        }
    }

    fn note_doubt(&mut self, doubt: String) {
        self.news.send_replace(News::Doubt);
        if self.doubt.as_ref() != Some(&doubt) {
            complain(&format!("Waiting for the agent, because {doubt}"));
        }
        self.doubt = Some(doubt);
    }

    fn note_list(&mut self, mut members: Vec<Watched>) {
        if self.doubt.take().is_some() {
            complain("The agent vouches for its list");
        }
        members.sort_by(|a, b| a.member.name.cmp(&b.member.name));
        let document = || Members::with_values(&members, self.wanted.value.is_some());
        let text = match self.format {
            Format::Lines => Ok(members.iter().filter_map(line).collect()),
            Format::Json => render(Some("json"), &document(), String::new).map(|json| json + "\n"),
            Format::JsonLine => json_line(&document()),
        };
        self.news.send_replace(match text {
            Ok(text) => News::List(String::into(text)),
            Err(failure) => News::Error(format!("{failure:?}")),
        });
    }
}

fn line(Watched { member, .. }: &Watched) -> Option<String> {
    let tags = Vec::from_iter(member.tags.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    String::from_utf8(line_of(member.name.as_bytes(), member.address?.ip(), &tags)).ok()
}

/// The pause between two lists. So a deploy causes at most four runs a second.
const PACE: Duration = Duration::from_millis(250);
const REDIAL_PAUSE: Duration = Duration::from_millis(250);
/// A working agent answers within about a second.
const PATIENCE: Duration = Duration::from_secs(5);
