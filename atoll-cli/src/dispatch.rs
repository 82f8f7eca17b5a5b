//! Runs the command that was parsed.

use std::future::Future;
use std::pin::Pin;
use std::process::ExitCode;

use atoll_client::Client;
use clap::CommandFactory;

use crate::args::{Cli, Command};
use crate::cmd::{idle, peers, plan, status, version};
use crate::connection::{client, with_endpoints, with_key, with_system_ca};
use crate::exit;
use crate::global::Global;
use crate::output::{Done, Failure, Output};
use crate::{dev, load, verify};

/// Runs one command.
pub(crate) fn run(cli: Cli) -> ExitCode {
    let Cli { global, command } = cli;
    let output = Output::new(global.json);
    let global = match with_key(global).and_then(with_system_ca) {
        Ok(global) => global,
        Err(failure) => {
            output.failure(&failure);
            return failure.exit.into();
        }
    };
    let done = match command {
        // Services and the benchmark have runtimes of their own.
        Command::Router(args) => return args.run(),
        Command::StorageNode(args) => return args.run(),
        Command::Membership(args) => return args.run(),
        Command::AntiEntropyWorker(args) => return args.run(),
        Command::Bench(args) => args.run(global, output),
        Command::Completions(args) => args.run(Cli::command(), output),
        Command::Man(args) => args.run(Cli::command()),
        Command::Keys(command) => match command.file() {
            Some(file) => command.run_on_file(&file, output),
            None => block_on(command.run_at_cluster(&global, output)),
        },
        Command::Prepare(args) => args.run(output),
        Command::Audit(command) => command.run(output),
        Command::SetAside(args) => args.run(output),
        Command::Damaged(command) => command.run(output),
        Command::KubeZone(args) => block_on(args.run(output)),
        Command::Version => version::run(output),
        Command::Dev(args) => block_on(dev::run(args, output)),
        Command::Idle => block_on(idle::run()),
        other => block_on(run_with_client(other, &global, output)),
    };
    match done {
        Ok(exit) => exit.into(),
        Err(failure) => {
            output.failure(&failure);
            failure.exit.into()
        }
    }
}

async fn run_with_client(command: Command, global: &Global, output: Output) -> Done {
    let global = &with_endpoints(global);
    // Before the client is made: at a first installation, its CA may not exist yet.
    if let Command::Decommission(args) = &command
        && args.has_no_cluster(&global.endpoints).await
    {
        output.note("nothing to do: there is no cluster yet");
        return Ok(exit::OK);
    }
    let client: Client = client(global)?;
    match command {
        Command::Get(args) => args.run(&client, output).await,
        Command::Put(args) => args.run(&client, output).await,
        Command::Change(args) => args.run(&client, output).await,
        Command::Touch(args) => args.run(&client, output).await,
        Command::Delete(args) => args.run(&client, output).await,
        Command::List(args) => args.run(&client, output).await,
        Command::Watch(args) => args.run(&client, output).await,
        Command::Feed(args) => args.run(&client).await,
        Command::Load(args) => load::load(args, &client, output).await,
        Command::Export(args) => args.run(&client, output).await,
        Command::Import(args) => load::import(args, &client, output).await,
        Command::Status => status::run(&client, output).await,
        Command::Ring(args) => args.run(&client, output).await,
        Command::Explain(args) => args.run(&client, output).await,
        Command::Stage(args) => args.run(&client, output).await,
        Command::Plan => plan::run(&client, output).await,
        Command::Commit(args) => args.run(&client, output).await,
        Command::Health(args) => match args.of_processes(global, output).await {
            Some(done) => done,
            None => args.run(&client, output).await,
        },
        Command::Hints(args) => args.run(&client, output).await,
        Command::Bucket(args) => args.run(&client, output).await,
        Command::Transfers(args) => args.run(&client, output).await,
        Command::LogLevel(args) => args.run(&client, output).await,
        Command::AntiEntropy(args) => args.run(&client, output).await,
        Command::Top(args) => args.run(&client, global, output).await,
        Command::Peers => peers::run(&client, output).await,
        Command::Upgrade(command) => command.run(&client, output).await,
        Command::Region(command) => command.run(&client, global, output).await,
        Command::Compact(args) => args.run(&client, output).await,
        Command::Repair(args) => args.run(&client, output).await,
        Command::Verify(args) => verify::run(args, &client, output).await,
        Command::Backup(args) => args.run(&client, output).await,
        Command::Restore(args) => args.run(&client, output).await,
        Command::SafeToStop(args) => args.run(&client, output).await,
        Command::RaiseReplicas(args) => args.run(&client, output).await,
        Command::Join(args) => args.run(&client, output).await,
        Command::Leave(args) => args.run(&client, output).await,
        Command::Replace(args) => args.run(&client, output).await,
        Command::Decommission(args) => args.run(&client, output).await,
        Command::Smoke(args) => args.run(&client, output).await,
        Command::Dev(_)
        | Command::Idle
        | Command::Bench(_)
        | Command::Router(_)
        | Command::StorageNode(_)
        | Command::Membership(_)
        | Command::AntiEntropyWorker(_)
        | Command::Completions(_)
        | Command::Man(_)
        | Command::Keys(_)
        | Command::Prepare(_)
        | Command::Audit(_)
        | Command::SetAside(_)
        | Command::Damaged(_)
        | Command::KubeZone(_)
        | Command::Version => unreachable!("handled before a client is made"),
    }
}

fn block_on(work: impl Future<Output = Done>) -> Done {
    // Tokio would compile the future once for each way in which it can run it.
    let work: Pin<Box<dyn Future<Output = Done>>> = Box::pin(work);
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| Failure::new(exit::FAILURE, format!("cannot start: {error}")))?
        .block_on(work)
}
