//! Finds mistakes in the settings of hosts, when a plan is made.

use std::collections::BTreeMap;

use super::fold::{Fold, Member};
use super::history::Event;
use super::plan::Note;
use super::view::Membership;

/// Names hosts that share an address, and those without a zone beside others that have one.
pub(super) fn check_hosts(
    view: &Membership,
    event: &Event,
    after: &Fold,
    refusals: &mut Vec<Note>,
    warnings: &mut Vec<Note>,
) {
    let mut by_address: BTreeMap<&str, Vec<&Member>> = BTreeMap::new();
    for member in after.members.values() {
        let said = view.states().get(member.node).and_then(|it| it.addresses.storage.as_deref());
        if let Some(address) = said.or(member.addresses.storage.as_deref()) {
            by_address.entry(address).or_default().push(member);
        }
    }
    for (address, members) in by_address.into_iter().filter(|(_, members)| members.len() > 1) {
        let detail = format!(
            "{} advertise the same address, {address}: give each host its own (ADDRESS, advertise.storage)",
            names(members.iter().copied())
        );
        // One new host may have been given the address of a member that is lost.
        let joining = members.iter().filter(|member| member.joined == event.id).count();
        let notes = if joining > 1 { &mut *refusals } else { &mut *warnings };
        notes.push(Note::new("same_address", detail));
    }
    let unset = || after.members.values().filter(|member| member.zone.is_none());
    if (1..after.members.len()).contains(&unset().count()) {
        let detail = format!(
            "no zone is set for {}, so each counts as a zone of its own: use `atoll stage set --zone`",
            names(unset())
        );
        warnings.push(Note::new("zones_unset", detail));
    }
}

fn names<'a>(members: impl Iterator<Item = &'a Member>) -> String {
    let mut names: Vec<&str> = members.map(|member| member.name.as_str()).collect();
    names.sort_unstable();
    names.join(", ")
}
