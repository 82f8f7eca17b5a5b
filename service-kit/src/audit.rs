//! The audit log: it records who changed what, in a file of JSON lines. Each line has the hash of
//! the line before it, so a line that is changed or removed later leaves a trace.
//!
//! Invariants: an entry is on disk when [`AuditLog::record`] returns. A line that a crash cut off
//! was never confirmed, and is removed at the next start. Anybody who can write the file can write
//! a new chain: keep the last hash, which `atoll audit verify` prints, elsewhere.
//!
//! Each file is a chain of its own. After a rotation, its first entry has the last hash of the
//! previous file.
//!
//! Not here: the choice of requests that are recorded.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::signal::unix::{SignalKind, signal};

use crate::limits::{AUDIT_FIELD_BYTES_MAX, AUDIT_LINE_BYTES_MAX};
use crate::time::{Clock, Timestamp};

/// An event to be recorded.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Event {
    /// Id of the API key; empty if none was asked for, or no valid one was given.
    pub principal: String,
    /// Address of the client; empty if the process itself acted.
    pub source: String,
    /// The requested action.
    pub action: String,
    /// The result of the action.
    pub outcome: String,
    /// Id of the request; empty if there was none.
    pub request_id: String,
}

/// One line of the file.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    seq: u64,
    time: Timestamp,
    principal: String,
    source: String,
    action: String,
    outcome: String,
    request_id: String,
    /// SHA-256 of the line before, without its end; zeros for the first.
    previous: String,
}

/// The log file, or none if the log is off. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct AuditLog(Option<Arc<AuditState>>);

#[derive(Debug)]
struct AuditState {
    path: PathBuf,
    clock: Clock,
    tail: Mutex<Tail>,
}

/// The end of the chain.
#[derive(Debug)]
struct Tail {
    file: File,
    /// Bytes of whole lines.
    bytes: u64,
    seq: u64,
    hash: String,
}

impl AuditLog {
    /// A log that records nothing.
    pub fn off() -> Self {
        Self(None)
    }

    /// Continues the file at `path`, or creates it with mode 0600.
    ///
    /// Fails if the file cannot be opened, or does not end with a line of an audit log.
    pub fn open(path: &Path, clock: Clock) -> io::Result<Self> {
        let tail = Mutex::new(Tail::open(path)?);
        Ok(Self(Some(Arc::new(AuditState { path: path.to_owned(), clock, tail }))))
    }

    /// Listens for SIGHUP from now on. The returned future reopens the file at each signal.
    ///
    /// Fails if the operating system refuses the handler.
    pub fn reopen_on_hangup(self) -> io::Result<impl Future<Output = ()>> {
        let mut hangup = signal(SignalKind::hangup())?;
        Ok(async move {
            while hangup.recv().await.is_some() {
                if let Err(error) = self.reopen().await {
                    tracing::error!(%error, "cannot reopen the audit log; the old file stays in use");
                }
            }
        })
    }

    async fn reopen(&self) -> io::Result<()> {
        let Some(shared) = self.0.clone() else { return Ok(()) };
        let reopened = tokio::task::spawn_blocking(move || shared.reopen(&mut shared.tail.lock()));
        reopened.await.map_err(io::Error::other)?
    }

    /// True if entries are kept.
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Writes an entry; it is on disk when this returns.
    ///
    /// Fails if writing fails. Nothing of the entry is kept then.
    pub async fn record(&self, event: Event) -> io::Result<()> {
        let Some(shared) = self.0.clone() else { return Ok(()) };
        let entered = tokio::task::spawn_blocking(move || {
            let mut tail = shared.tail.lock();
            // logrotate's `copytruncate` empties the file and sends no signal.
            if tail.file.metadata()?.len() < tail.bytes {
                shared.reopen(&mut tail)?;
            }
            tail.append(event, Timestamp(shared.clock.wall()))
        });
        entered.await.map_err(io::Error::other)?
    }

    /// Writes an entry in the background. A failure is logged.
    pub fn note(&self, event: Event) {
        if !self.is_on() {
            return;
        }
        let log = self.clone();
        tokio::spawn(async move {
            if let Err(error) = log.record(event).await {
                tracing::error!(%error, "an entry of the audit log could not be written");
            }
        });
    }
}

impl AuditState {
    /// Continues in the file that has the name now. A failure leaves `tail` as it is.
    fn reopen(&self, tail: &mut Tail) -> io::Result<()> {
        let mut next = Tail::open(&self.path)?;
        let folder = self.path.parent().filter(|folder| !folder.as_os_str().is_empty());
        File::open(folder.unwrap_or(Path::new(".")))?.sync_all()?;
        if next.hash != tail.hash {
            let event = Event {
                action: "rotate the audit log".to_owned(),
                outcome: format!("follows {} entries; the last is {}", tail.seq, tail.hash),
                ..Event::default()
            };
            next.append(event, Timestamp(self.clock.wall()))?;
        }
        *tail = next;
        Ok(())
    }
}

impl Tail {
    fn open(path: &Path) -> io::Result<Self> {
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path)?;
        let length = file.seek(SeekFrom::End(0))?;
        let window = length.min(2 * AUDIT_LINE_BYTES_MAX);
        file.seek(SeekFrom::Start(length - window))?;
        let mut end = Vec::new();
        (&file).take(window).read_to_end(&mut end)?;
        let cut = end.iter().rev().take_while(|&&byte| byte != b'\n').count();
        let whole = end.get(..end.len() - cut).unwrap_or_default();
        let bytes = length - cut as u64;
        if cut > 0 {
            if whole.is_empty() && length > window {
                return Err(io::Error::other("the file is not an audit log"));
            }
            tracing::warn!(
                bytes = cut,
                "an unfinished line at the end of the audit log is removed"
            );
            file.set_len(bytes)?;
        }
        let Some(line) = whole.strip_suffix(b"\n") else {
            return Ok(Self { file, bytes, seq: 0, hash: genesis_hash() });
        };
        let line = line.rsplit(|&byte| byte == b'\n').next().unwrap_or_default();
        let parsed: Line = serde_json::from_slice(line).map_err(|error| {
            io::Error::other(format!("its last line is not an audit entry: {error}"))
        })?;
        Ok(Self { file, bytes, seq: parsed.seq, hash: hash(line) })
    }

    fn append(&mut self, event: Event, time: Timestamp) -> io::Result<()> {
        let line = Line {
            seq: self.seq + 1,
            time,
            principal: bounded(event.principal),
            source: bounded(event.source),
            action: bounded(event.action),
            outcome: bounded(event.outcome),
            request_id: bounded(event.request_id),
            previous: self.hash.clone(),
        };
        let mut bytes = serde_json::to_vec(&line)?;
        let hash = hash(&bytes);
        bytes.push(b'\n');
        // Overwrite the part of a line that an earlier failure may have left.
        self.file.set_len(self.bytes)?;
        self.file.seek(SeekFrom::Start(self.bytes))?;
        self.file.write_all(&bytes)?;
        self.file.sync_data()?;
        self.bytes += bytes.len() as u64;
        self.seq = line.seq;
        self.hash = hash;
        Ok(())
    }
}

/// The result of checking a whole chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Verified {
    /// Number of entries.
    pub entries: u64,
    /// Hash of the last entry, to be kept elsewhere.
    pub last_hash: String,
}

/// Why a file is no unbroken chain.
#[derive(Debug, thiserror::Error)]
pub enum BrokenChain {
    /// It cannot be read.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A line is wrong, or a line before it was changed or removed.
    #[error("line {line}: {reason}")]
    Line {
        /// Its number, from 1.
        line: u64,
        /// The problem.
        reason: String,
    },
}

/// Reads a file from its beginning and checks every link.
pub fn verify(path: &Path) -> Result<Verified, BrokenChain> {
    let mut reader = BufReader::new(File::open(path)?);
    let mut verified = Verified { entries: 0, last_hash: genesis_hash() };
    loop {
        let mut bytes = Vec::new();
        reader.by_ref().take(2 * AUDIT_LINE_BYTES_MAX).read_until(b'\n', &mut bytes)?;
        if bytes.is_empty() {
            return Ok(verified);
        }
        let number = verified.entries + 1;
        let broken = |reason: String| BrokenChain::Line { line: number, reason };
        let line = bytes.strip_suffix(b"\n").ok_or_else(|| broken("it is incomplete".into()))?;
        let parsed: Line =
            serde_json::from_slice(line).map_err(|error| broken(error.to_string()))?;
        if parsed.previous != verified.last_hash {
            return Err(broken("it does not have the hash of the line before it".into()));
        }
        if parsed.seq != number {
            return Err(broken(format!("it is numbered {}", parsed.seq)));
        }
        verified = Verified { entries: number, last_hash: hash(line) };
    }
}

fn hash(line: &[u8]) -> String {
    let digest: [u8; 32] = Sha256::digest(line).into();
    crate::text::hex(&digest)
}

fn genesis_hash() -> String {
    "0".repeat(64)
}

fn bounded(mut text: String) -> String {
    if text.len() > AUDIT_FIELD_BYTES_MAX {
        let end = (0..=AUDIT_FIELD_BYTES_MAX).rev().find(|at| text.is_char_boundary(*at));
        text.truncate(end.unwrap_or(0));
    }
    text
}

#[cfg(test)]
mod tests {
    use dynamo_core::time::WallMs;

    use super::*;

    fn event(action: &str) -> Event {
        Event { action: action.into(), principal: "admin".into(), ..Event::default() }
    }

    fn log(path: &Path, actions: &[&str]) {
        let (clock, _) = Clock::manual(WallMs(1_800_000_000_000));
        let log = AuditLog::open(path, clock).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        for action in actions {
            runtime.block_on(log.record(event(action))).unwrap();
        }
    }

    #[test]
    fn a_chain_continues_after_restarts_and_torn_lines() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        log(&path, &["a", "b"]);
        log(&path, &["c"]);
        let three = verify(&path).unwrap();
        assert_eq!(three.entries, 3);
        let mut file = OpenOptions::new().append(true).open(&path).unwrap();
        file.write_all(b"{\"seq\":4,\"ti").unwrap();
        drop(file);
        assert!(verify(&path).is_err());
        log(&path, &[]);
        assert_eq!(verify(&path).unwrap(), three, "what was never confirmed is gone");
        log(&path, &[&"long ".repeat(10_000)]);
        log(&path, &["d"]);
        assert_eq!(verify(&path).unwrap().entries, 5);
    }

    #[tokio::test]
    async fn rotation_loses_no_entry_and_links_the_files() {
        let dir = tempfile::tempdir().unwrap();
        let (path, old) = (dir.path().join("audit.log"), dir.path().join("audit.log.1"));
        let log = AuditLog::open(&path, Clock::system()).unwrap();
        log.record(event("a")).await.unwrap();
        log.reopen().await.unwrap();
        assert_eq!(verify(&path).unwrap().entries, 1, "nothing was rotated");

        std::fs::rename(&path, &old).unwrap();
        std::fs::create_dir(&path).unwrap();
        log.reopen().await.unwrap_err();
        log.record(event("b")).await.unwrap();
        std::fs::remove_dir(&path).unwrap();
        log.reopen().await.unwrap();
        let follows_old = async || {
            log.record(event("c")).await.unwrap();
            let before = verify(&old).unwrap();
            assert_eq!((before.entries, verify(&path).unwrap().entries), (2, 2));
            assert!(std::fs::read_to_string(&path).unwrap().contains(&before.last_hash));
        };
        follows_old().await;

        std::fs::copy(&path, &old).unwrap();
        std::fs::write(&path, "").unwrap();
        follows_old().await;
    }

    #[test]
    fn every_change_breaks_the_chain() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        log(&path, &["a", "b", "c"]);
        let text = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        let cases: [(String, u64); 5] = [
            (text.replace("\"action\":\"a\"", "\"action\":\"x\""), 2),
            (text.replace("\"action\":\"b\"", "\"action\":\"x\""), 3),
            (format!("{}\n{}\n", lines[0], lines[2]), 2),
            (format!("{}\n{}\n", lines[1], lines[2]), 1),
            (format!("{}\n{}\n{}\n", lines[0], lines[0], lines[1]), 2),
        ];
        for (changed, at) in cases {
            std::fs::write(&path, &changed).unwrap();
            match verify(&path) {
                Err(BrokenChain::Line { line, .. }) => assert_eq!(line, at, "{changed}"),
                other => panic!("{other:?}: {changed}"),
            }
        }
        std::fs::write(&path, "no log\n").unwrap();
        let (clock, _) = Clock::manual(WallMs(0));
        assert!(AuditLog::open(&path, clock).is_err(), "a file of something else stays as it is");
    }
}
