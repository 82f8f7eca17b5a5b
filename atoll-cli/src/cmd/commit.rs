//! `atoll commit`.

use atoll_client::Client;
use clap::Args;

use crate::cmd::confirm::{COMMIT, is_agreed};
use crate::cmd::plan;
use crate::exit;
use crate::output::{Done, Failure, Output};

/// Commits the staged changes. If the plan is named, exactly the changes that `atoll plan` showed
/// are committed. Otherwise the present plan is shown and committed.
#[derive(Debug, Args)]
pub struct Commit {
    /// Plan ID, as shown by `atoll plan`.
    pub plan: Option<String>,
    /// Do not ask for confirmation. Implied when a plan is given, or input is not a terminal.
    #[arg(long, short)]
    pub yes: bool,
    /// Commit even if too few nodes or too little disk space would remain, or if most members do not
    /// respond.
    #[arg(long)]
    pub force: bool,
}

impl Commit {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let cluster = client.cluster();
        let name = match self.plan {
            Some(name) => name,
            None => {
                let plan = cluster.plan().await?;
                if !output.is_json() {
                    plan::print(&plan, output)?;
                }
                plan::check(&plan, self.force)?;
                if !self.yes && !is_agreed(COMMIT)? {
                    return Err(Failure::new(exit::CONFLICT, "not committed"));
                }
                plan.plan
            }
        };
        let committed = plan::commit(&cluster, &name, self.force).await?;
        if output.is_json() {
            output.document(&committed)?;
        } else {
            output.line(format!("committed: ring {}", committed.version))?;
        }
        Ok(exit::OK)
    }
}
