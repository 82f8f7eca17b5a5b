//! `atoll feed`.

use std::fs::File;
use std::io::ErrorKind;
use std::path::PathBuf;

use atoll_client::{Client, Error};
use clap::Args;
use dynamo_core::requests::feed::message::Shard;
use service_kit::disk::datadir::rewrite_atomic;

use crate::cmd::object::unreadable;
use crate::exit;
use crate::output::{Done, Failure, Flow, complain};
use crate::text::read_text;

/// Options of `atoll feed`.
#[derive(Debug, Args)]
pub struct Feed {
    /// Bucket
    pub bucket: String,
    /// File that keeps the position: read at the start if it exists, written after each page is printed.
    #[arg(long, value_name = "FILE")]
    pub cursor_file: Option<PathBuf>,
    /// Only a part of the keys: 2/8 is the second of eight. Each needs its own cursor file.
    #[arg(long, value_name = "I/N")]
    pub shard: Option<Shard>,
    /// Exit after catching up, or with 75 if the cluster is unavailable.
    #[arg(long)]
    pub once: bool,
}

impl Feed {
    pub(crate) async fn run(self, client: &Client) -> Done {
        let shard = self.shard.unwrap_or(Shard::WHOLE).to_string();
        let mut feed = client.bucket(&self.bucket).feed().shard(shard).cursor(self.read_cursor()?);
        let (mut flow, mut is_following, mut is_waiting) = (Flow::stdout(), false, false);
        loop {
            let result = feed.try_next().await;
            is_following |=
                !self.once && result.as_ref().err().is_none_or(|it| it.problem().is_some());
            let is_busy = |error: &Error| {
                error.problem().is_some_and(|it| it.status == 429 || it.code == "not_ready")
            };
            let page = match result {
                Ok(page) => page,
                Err(error) if error.retryable() && (is_following || is_busy(&error)) => {
                    if !std::mem::replace(&mut is_waiting, true) {
                        complain(format!("retrying: {error}"));
                    }
                    continue;
                }
                Err(error) => return Err(self.failure(error)),
            };
            is_waiting = false;
            let lines = page.changes.iter().flat_map(|change| [change.as_json(), b"\n"]);
            if !(flow.write(&lines.collect::<Vec<_>>().concat())? && flow.flush()?) {
                return Ok(exit::OK);
            }
            self.save_cursor(&page.cursor)?;
            if self.once && !page.more {
                return Ok(exit::OK);
            }
        }
    }

    fn read_cursor(&self) -> Result<String, Failure> {
        let Some(path) = &self.cursor_file else { return Ok(String::new()) };
        // Saving would replace a device, such as /dev/null.
        if path.exists() && !path.is_file() {
            return Err(Failure::new(
                exit::USAGE,
                format!("{} is not a regular file", path.display()),
            ));
        }
        match File::open(path).and_then(read_text) {
            Ok(cursor) => Ok(cursor.trim().to_owned()),
            // A path that cannot be written fails before any change is printed.
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.save_cursor("").map(|()| String::new())
            }
            Err(error) => Err(unreadable(path, &error)),
        }
    }

    fn save_cursor(&self, cursor: &str) -> Result<(), Failure> {
        let Some(path) = &self.cursor_file else { return Ok(()) };
        rewrite_atomic(path, format!("{cursor}\n").as_bytes()).map_err(|error| {
            Failure::new(exit::FAILURE, format!("cannot write {}: {error}", path.display()))
        })
    }

    fn failure(&self, error: Error) -> Failure {
        let is_about_cursor = matches!(error.code(), Some("cursor_expired" | "bad_parameter"));
        let mut failure = Failure::from(error);
        if let Some(path) = self.cursor_file.as_ref().filter(|_| is_about_cursor) {
            failure.message += &format!(
                "; to start again, delete {} and what you have built from the feed",
                path.display()
            );
        }
        failure
    }
}
