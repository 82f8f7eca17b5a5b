//! Interactive confirmation prompts and Ctrl-C handling.

use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The question before a plan is committed.
pub(crate) const COMMIT: &str = "commit this plan?";

/// Exit code of a process that ends at the second Ctrl-C, as shells give it.
const KILLED_BY_INTERRUPT: i32 = 130;

/// True if the session is interactive.
pub(crate) fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks a yes/no question. True without asking if input or stderr is not a terminal.
pub(crate) fn is_agreed(question: &str) -> io::Result<bool> {
    if !can_ask() {
        return Ok(true);
    }
    let mut stderr = io::stderr().lock();
    write!(stderr, "{question} [y/N] ")?;
    stderr.flush()?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

/// Ctrl-C as a request to stop after the current step, so that a command can say how far it came.
/// The second Ctrl-C ends the process at once.
#[derive(Debug, Clone, Default)]
pub(crate) struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// Listens from now on. Must be called within the runtime.
    pub(crate) fn listen() -> Self {
        let interrupt = Self::default();
        let told = Arc::clone(&interrupt.0);
        tokio::spawn(async move {
            if tokio::signal::ctrl_c().await.is_ok() {
                told.store(true, Ordering::Relaxed);
            }
            if tokio::signal::ctrl_c().await.is_ok() {
                std::process::exit(KILLED_BY_INTERRUPT);
            }
        });
        interrupt
    }

    /// True after the first Ctrl-C.
    pub(crate) fn came(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
