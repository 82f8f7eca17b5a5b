//! The list of commands in `atoll --help`. clap cannot group subcommands.

use clap::{Command, CommandFactory};

use crate::args::Cli;

/// Headings with their commands. Those that only the chart and the packages run are left out.
const GROUPS: [(&str, &str); 8] = [
    ("Setup", "dev prepare bucket keys region"),
    ("Objects", "get put change touch delete list watch feed"),
    ("Bulk data", "load export import backup restore"),
    ("Diagnosis", "health status top peers explain ring hints transfers log-level smoke"),
    ("Membership", "join leave replace decommission raise-replicas stage plan commit set-aside"),
    ("Maintenance", "safe-to-stop upgrade repair verify anti-entropy compact damaged audit"),
    ("Services", "router storage-node membership anti-entropy-worker"),
    ("Other", "bench completions version"),
];

const TEMPLATE: &str = "{about}\n\n{usage-heading} {usage}\n\n{before-help}{all-args}{after-help}";

/// The command line, with its commands in groups.
pub(crate) fn grouped() -> Command {
    let atoll = Cli::command();
    let groups = GROUPS.map(|(heading, names)| group(&atoll, heading, names));
    atoll
        .mut_subcommands(|command| command.hide(true))
        .override_usage("atoll [OPTIONS] <COMMAND>\n       atoll help <COMMAND>")
        .before_help(groups.join("\n\n"))
        .help_template(TEMPLATE)
}

fn group(atoll: &Command, heading: &str, names: &str) -> String {
    let (header, literal) = (atoll.get_styles().get_header(), atoll.get_styles().get_literal());
    let width = names.split(' ').map(str::len).max().unwrap_or(0);
    let mut lines = vec![format!("{header}{heading}:{header:#}")];
    for command in names.split(' ').filter_map(|name| atoll.find_subcommand(name)) {
        let (name, about) = (command.get_name(), command.get_about().cloned().unwrap_or_default());
        let alias = command.get_visible_aliases().next().map(|it| format!(" [alias: {it}]"));
        lines.push(format!(
            "  {literal}{name:width$}{literal:#}  {about}{}",
            alias.unwrap_or_default()
        ));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_but_the_internal_ones_is_listed_once() {
        let help = grouped().render_help().to_string();
        for name in Cli::command().get_subcommands().map(Command::get_name) {
            let is_internal = ["kube-zone", "idle", "man"].contains(&name);
            assert_eq!(
                help.matches(&format!("\n  {name} ")).count(),
                usize::from(!is_internal),
                "{name}"
            );
        }
    }
}
