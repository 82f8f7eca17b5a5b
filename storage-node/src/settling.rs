//! This node's part in the [settled time](dynamo_core::repair::settling).
//!
//! Invariant: the view in use is replaced only under the lock of the board, so a new settled time never
//! brings an old ring back.

use std::sync::Arc;

use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::settling::messages::{HostReport, SettlingRequest, StoreFacts};
use dynamo_core::repair::settling::{Scope, scopes};
use dynamo_core::time::WallMs;
use service_kit::http::error::Problem;

use crate::node::{Node, store_problem};

impl Node {
    /// Uses `view` from now on, with the settled times that this node knows.
    pub(crate) fn use_view(&self, view: &ClusterView) {
        let board = self.board.lock();
        self.view.store(Some(Arc::new(view.with_settled(board.settled()))));
    }

    /// Takes a request of a worker, and reports on the orders.
    pub(crate) async fn on_settling(
        &self,
        request: SettlingRequest,
    ) -> Result<HostReport, Problem> {
        let awaited = {
            let mut board = self.board.lock();
            let view = self.ring()?;
            let now = (self.clock.mono(), self.clock.wall());
            board.on_request((&view, self.me), request, now, || self.hints.generation());
            if board.settled().under(&view) != view.settled() {
                self.view.store(Some(Arc::new(view.with_settled(board.settled()))));
            }
            board.awaited_hints()
        };
        for (order, generation) in awaited {
            let target = self.hints.target_born_before(generation).await.map_err(store_problem)?;
            self.board.lock().note_hints(self.me, order, target);
        }
        let file = self.epochs.file();
        let is_in_place = self.possession.inventory().is_some_and(|all| !all.has_leftover());
        let facts = StoreFacts {
            store: file.store_id,
            incarnation: file.incarnation,
            is_steady: is_in_place && !self.space.is_stalled(),
            now: self.clock.wall(),
        };
        let view = self.ring()?;
        Ok(self.board.lock().report(&view, self.me, facts))
    }

    /// What holds the settled time back, if it is clearly late.
    pub(crate) fn settling_warning(&self) -> Option<String> {
        let view = self.view.load_full()?;
        self.board.lock().warning(&view, (self.clock.mono(), self.clock.wall()))
    }

    /// Updates the metric of the age of the settled times.
    pub(crate) fn show_settled(&self, view: &ClusterView) {
        // Without links, all buckets go by the local time.
        let has_links = view.links().next().is_some();
        let of_shared = if has_links { Scope::Shared } else { Scope::Local };
        for (label, scope) in [("local", Scope::Local), ("shared", of_shared)] {
            let settled = view.settled().of(scope);
            let is_known = scopes(view).contains(&scope) && settled > WallMs(0);
            let age = if is_known { self.clock.wall().since(settled).as_secs_f64() } else { -1.0 };
            self.metrics.settled_age.with_label_values(&[label]).set(age);
        }
    }
}
