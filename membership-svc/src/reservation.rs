//! Asks the members for the [reservation](dynamo_core::membership::reservation) of a removal or a
//! replacement.

use dynamo_core::id::NodeId;
use dynamo_core::membership::messages::membership::{
    RESERVATION_PATH, ReservationDocument, ReservationRequest,
};
use dynamo_core::membership::reservation::Ballot;
use http::Method;
use service_kit::peer::{PeerClient, PeerRequest};
use tokio::task::JoinSet;

use crate::agent::Agent;
use crate::peers::PROMPT_TIMEOUT;

/// Returns when a majority has granted the reservation, or all members have had their time.
pub(crate) async fn acquire(agent: &Agent, client: &PeerClient) -> Ballot {
    let mut ballot = Ballot::new(&agent.view(), agent.clock.mono());
    let mut asking = ask_all(agent, client, &ballot, false);
    while !ballot.has_majority()
        && let Some(response) = asking.join_next().await
    {
        if let Ok(Some(member)) = response {
            ballot.grant(member);
        }
    }
    asking.detach_all();
    ballot
}

/// Gives the reservation back, so that other removals need not wait for it to expire.
pub(crate) async fn release(agent: &Agent, client: &PeerClient, ballot: &Ballot) {
    ask_all(agent, client, ballot, true).join_all().await;
}

/// Each task returns its member if that has granted the reservation.
fn ask_all(
    agent: &Agent,
    client: &PeerClient,
    ballot: &Ballot,
    release: bool,
) -> JoinSet<Option<NodeId>> {
    let view = agent.view();
    let request = ReservationRequest { holder: view.me(), parent: ballot.parent(), release };
    let mut asking = JoinSet::new();
    for &member in ballot.members() {
        let address = view.agent_address(member).map(str::to_owned);
        let client = client.clone();
        asking
            .spawn(async move { ask(&client, member, &address?, request).await.then_some(member) });
    }
    asking
}

async fn ask(client: &PeerClient, member: NodeId, address: &str, body: ReservationRequest) -> bool {
    let body = serde_json::to_vec(&body).expect("IDs and a flag are always JSON");
    let request = PeerRequest::idempotent(Method::POST, address, RESERVATION_PATH, PROMPT_TIMEOUT);
    match client.call(request.to(member).json(body.into())).await {
        Ok(response) => serde_json::from_slice(&response.body)
            .is_ok_and(|document: ReservationDocument| document.granted),
        Err(_) => false,
    }
}
