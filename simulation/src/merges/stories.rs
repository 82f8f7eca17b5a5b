//! What the clients do in a round. Each story aims at some bugs, and leaves the details to chance.

use std::time::Duration;

use dynamo_core::limits::{CRDT_PAST_LIVES_MAX, SHARE_INCREMENTS_MAX};

use super::clients::{Intent, Response};
use super::objects::{
    BASE_LANE, BURST_LANES, FIELDS, Kind, Object, Page, RETRY_LANE, Shown, Slot, Use,
};
use super::reference::Effect;
use super::{Anomaly, Bug, Host, Run};

pub(super) const TTL: Duration = Duration::from_secs(60);

/// The writes after which a round begins no further action. It then stays below 256.
const WRITES_MAX: usize = 170;

/// The reads that each side keeps.
const PAGES: usize = 6;

/// The stories.
impl Run {
    pub(super) fn round(&mut self) {
        let kind = self.any_of(&[Kind::Counter, Kind::Cart, Kind::Set]);
        match self.world.below(12) {
            0..5 => self.busy(kind),
            5 => self.slow(kind),
            6 | 7 => self.changing_ttls(kind),
            8 => self.lapsing(kind),
            9 => self.converting(kind),
            _ => self.absent(kind),
        }
        self.heal();
        self.rest();
    }

    /// Takes a new object, or with `may_reuse` one of an earlier round.
    fn take(&mut self, kind: Kind, usage: Use, may_reuse: bool) {
        let is_lww = self.one_in(2) || (!may_reuse && self.one_in(2));
        let new = Object::new(self.number(), kind, usage, is_lww);
        let last = std::mem::replace(&mut self.object, new);
        self.idle.extend(Some(last).filter(|last| last.has_room() && !last.is_spoiled));
        let is_alike = |old: &Object| (old.usage == Use::Expiring) == (usage == Use::Expiring);
        let old = self.idle.iter().position(|old| old.kind == kind && is_alike(old));
        if let Some(old) = old.filter(|_| may_reuse) {
            self.object = self.idle.remove(old);
        }
    }

    /// Bursts, resets and retries on both sides, within a few minutes.
    fn busy(&mut self, kind: Kind) {
        self.take(kind, Use::Busy, true);
        if self.object.reference.versions.is_empty() {
            let length = self.world.below(3 * SHARE_INCREMENTS_MAX);
            self.burst(0, length);
            self.heal();
        }
        self.split_anyhow();
        let mut retries = Vec::new();
        for _ in 0..4 + self.world.below(24) {
            if self.object.reference.fresh().len() < WRITES_MAX {
                self.act(&mut retries, 5 * SHARE_INCREMENTS_MAX);
            }
        }
        retries.into_iter().for_each(|(side, retry)| self.send_on(side, &retry));
        // What no other host has stays listed, so a lone host needs no memory of IDs.
        for side in 0..2 {
            if let [host] = self.sides[side][..]
                && self.one_in(2)
            {
                self.restart(host);
            }
        }
    }

    /// A split of many hours, with so few changes that every attempt stays listed.
    fn slow(&mut self, kind: Kind) {
        self.take(kind, Use::Busy, true);
        self.split_anyhow();
        for pause in [Duration::from_secs(13 * 60 * 60), Duration::ZERO] {
            let mut retries = Vec::new();
            (0..4).for_each(|_| self.act(&mut retries, 2));
            retries.into_iter().for_each(|(side, retry)| self.send_on(side, &retry));
            self.wait(pause);
        }
    }

    /// TTLs that are added, shortened, renewed and removed, beside changes without one.
    fn changing_ttls(&mut self, kind: Kind) {
        self.take(kind, Use::Expiring, true);
        let ttls = [None, None, None, Some(TTL / 4), Some(TTL), Some(20 * TTL)];
        let ttl = self.any_of(&ttls);
        self.add(0, ttl);
        self.heal();
        self.split_anyhow();
        // A TTL on the same side would rescue most late changes.
        let is_one_sided = self.one_in(2);
        for step in 0..3 + self.world.below(10) {
            let side = if is_one_sided { usize::from(step > 1) } else { self.world.below(2) };
            let ttl = self.any_of(if is_one_sided { &ttls[3..5] } else { &ttls });
            let ttl = ttl.filter(|_| !is_one_sided || side == 0);
            match self.world.below(8) {
                0..4 => self.add(side, ttl),
                4 | 5 if is_one_sided && side == 1 => {}
                4 | 5 => self.touch(side, ttl),
                6 => self.remove(side, ttl),
                _ => drop(self.load_page(side)),
            }
            let pause = self.any_of(&[Duration::ZERO, TTL / 10, TTL / 2, TTL * 3 / 2]);
            self.wait(pause);
            self.background();
        }
    }

    /// One side keeps renewing an object, which expires again and again on the other.
    fn lapsing(&mut self, kind: Kind) {
        self.take(kind, Use::Expiring, true);
        (0..4).for_each(|_| self.add(0, Some(TTL)));
        self.heal();
        self.split_anyhow();
        for life in 0..1 + self.world.below(2 * CRDT_PAST_LIVES_MAX + 2) {
            if life == 0 || self.one_in(2) {
                let ttl = self.any_of(&[None, Some(TTL)]);
                self.remove(1, ttl);
            }
            for _ in 0..2 {
                if self.one_in(4) {
                    self.add(0, Some(TTL))
                } else {
                    self.touch(0, Some(TTL))
                }
                self.background();
                self.wait(TTL * 3 / 5);
            }
            self.add(1, Some(TTL));
        }
    }

    /// One side converts a plain value, which the other deletes.
    fn converting(&mut self, kind: Kind) {
        self.take(kind, Use::Converted, false);
        let slot = |name: &str| {
            let lane = if kind == Kind::Set { 0 } else { BASE_LANE };
            (Slot { name: name.to_owned(), lane }, 1)
        };
        let names = if kind == Kind::Counter { &[""][..] } else { &FIELDS[..2] };
        let put = self.intent(Effect::Put(names.iter().copied().map(slot).collect()));
        self.send_on(0, &put);
        self.heal();
        self.cover("conversion");
        self.delete_beside_changes();
    }

    /// One side creates a CRDT, while the other deletes the key that it has read as absent.
    fn absent(&mut self, kind: Kind) {
        self.take(kind, Use::Busy, false);
        let ttl = self.any_of(&[None, Some(TTL)]);
        let put = Intent { ttl, ..self.intent(Effect::Put(Shown::new())) };
        self.send_on(0, &put);
        self.heal();
        if ttl.is_none() {
            let delete = self.intent(Effect::Delete);
            self.send_on(0, &delete);
            self.heal();
        }
        self.wait(2 * TTL);
        self.cover("delete with the context of a 404");
        self.delete_beside_changes();
    }

    fn delete_beside_changes(&mut self) {
        let page = self.load_page(1);
        self.split_anyhow();
        self.change_for_a_while();
        self.wait(TTL / 60);
        let page = page.filter(|page| !page.sight.is_live || !self.one_in(3));
        let delete = Intent { page, ..self.intent(Effect::Delete) };
        self.send_on(1, &delete);
        if self.one_in(2) {
            self.change_for_a_while();
        }
    }

    fn change_for_a_while(&mut self) {
        for _ in 0..self.world.below(5) {
            match self.world.below(6) {
                0..3 => self.add(0, None),
                3 => self.add(1, None),
                4 => self.act(&mut Vec::new(), 3),
                _ => self.wait(TTL / 60),
            }
            self.background();
        }
    }
}

/// The actions of clients.
impl Run {
    /// One action on an object without a TTL. `retries` are yet to be sent, each on its side.
    fn act(&mut self, retries: &mut Vec<(usize, Intent)>, burst_max: usize) {
        let side = self.world.below(2);
        match self.world.below(12) {
            0..3 => {
                let length = self.world.below(burst_max);
                self.burst(side, length);
            }
            3..6 => {
                let slot = self.any_slot(RETRY_LANE);
                let first = Intent { is_open: true, ..self.intent(Effect::Add(slot)) };
                self.send_on(side, &first);
                let retry = Intent { is_retry: true, ..first };
                if self.one_in(4) {
                    retries.push((self.world.below(2), retry.clone()));
                }
                if self.one_in(3) {
                    retries.push((1 - side, retry));
                } else {
                    self.send_on(1 - side, &retry);
                }
            }
            6..9 => self.remove(side, None),
            9 if !retries.is_empty() => {
                let (side, retry) = retries.remove(0);
                self.send_on(side, &retry);
            }
            _ => drop(self.load_page(side)),
        }
        self.background();
    }

    pub(super) fn send_on(&mut self, side: usize, intent: &Intent) {
        let router = self.router(side);
        self.send(router, intent);
    }

    /// A place for an addition: a lane of any counter, or a member. Only retried members are unique.
    pub(super) fn any_slot(&mut self, mut lane: u32) -> Slot {
        let expires = self.object.usage == Use::Expiring;
        if expires {
            lane = self.object.bits;
            self.object.bits += 1;
        }
        let name = match self.object.kind {
            Kind::Counter => String::new(),
            Kind::Set if expires || lane == RETRY_LANE => self.number().to_string(),
            Kind::Cart | Kind::Set => self.any_of(&FIELDS).to_owned(),
        };
        Slot { name, lane: if self.object.kind == Kind::Set { 0 } else { lane } }
    }

    pub(super) fn add(&mut self, side: usize, ttl: Option<Duration>) {
        let slot = self.any_slot(0);
        let add = Intent { ttl, ..self.intent(Effect::Add(slot)) };
        self.send_on(side, &add);
    }

    pub(super) fn touch(&mut self, side: usize, ttl: Option<Duration>) {
        let touch = Intent { ttl, ..self.intent(Effect::Touch) };
        self.send_on(side, &touch);
    }

    /// Adds `length` times to one slot, mostly through one coordinator.
    fn burst(&mut self, side: usize, length: usize) {
        let lane = self.world.below(BURST_LANES as usize) as u32;
        let slot = self.any_slot(lane);
        let router = self.router(side);
        let coordinator = self.owner_near(router).filter(|_| !self.one_in(3));
        for _ in 0..length {
            let add = Intent { coordinator, ..self.intent(Effect::Add(slot.clone())) };
            self.send(router, &add);
            self.world.work_anywhere();
        }
    }

    /// The first owner that can coordinate for this router.
    pub(super) fn owner_near(&self, (region, router): Host) -> Option<usize> {
        let region = &self.world.regions[region];
        let mut owners = region.owners(&self.object.key).into_iter();
        owners.find(|owner| region.reaches(router, *owner) && !region.nodes[*owner].is_fenced())
    }

    pub(super) fn load_page(&mut self, side: usize) -> Option<Page> {
        let router = self.router(side);
        let page = self.read(router)?;
        let pages = &mut self.object.pages[side];
        pages.push(page.clone());
        pages.drain(..pages.len().saturating_sub(PAGES));
        Some(page)
    }

    /// A fresh, old or foreign read for a removal on `side`, or none.
    fn any_page(&mut self, side: usize) -> Option<Page> {
        let (from, is_old) = match self.world.below(8) {
            0 | 1 => return None,
            2 | 3 => (side, false),
            4 | 5 => (1 - side, false),
            _ => (self.world.below(2), true),
        };
        let kept = self.object.pages[from].len();
        let page = if is_old && kept > 0 {
            self.cover("old context");
            self.object.pages[from][self.world.below(kept)].clone()
        } else {
            self.load_page(from)?
        };
        if from != side {
            self.cover("context from the other side");
        }
        Some(page)
    }

    fn any_removal(&mut self, page: Option<&Page>) -> Effect {
        let shown = page.iter().flat_map(|page| page.sight.shown.keys());
        let mut names: Vec<&str> = shown.map(|slot| slot.name.as_str()).collect();
        if names.is_empty() {
            names.push(if self.object.kind == Kind::Counter { "" } else { FIELDS[0] });
        }
        let name = self.any_of(&names).to_owned();
        let may_assign = self.object.kind != Kind::Set && self.object.usage != Use::Expiring;
        match (self.world.below(4), self.object.kind) {
            (0, _) if may_assign => {
                self.cover("assignment");
                Effect::Assign(name, self.world.below(8) as u64)
            }
            (1, _) | (_, Kind::Counter) => Effect::Delete,
            _ => Effect::Remove(name),
        }
    }

    /// False if the removal could exceed a bound that the reference does not know.
    fn may_send(&self, removal: &Intent) -> bool {
        let reference = &self.object.reference;
        let settled = reference.settled(reference.rested);
        let unsettled = reference.removals().filter(|(removal, _)| removal.at >= settled);
        let mut replicas = self.world.regions.iter().flat_map(|it| it.replicas(&self.object.key));
        let is_blind_delete = removal.effect == Effect::Delete && removal.page.is_none();
        let may_find_nothing = is_blind_delete && replicas.any(|record| record.is_empty());
        let has_too_many = reference.expires && unsettled.count() >= CRDT_PAST_LIVES_MAX;
        !(has_too_many || (reference.is_lww && may_find_nothing))
    }

    fn remove(&mut self, side: usize, ttl: Option<Duration>) {
        let page = self.any_page(side);
        let effect = self.any_removal(page.as_ref());
        let ttl = ttl.filter(|_| effect != Effect::Delete);
        let removal = Intent { page, ttl, ..self.intent(effect) };
        if !self.may_send(&removal) {
            return;
        }
        let router = self.router(side);
        let may_repeat = removal.page.is_some()
            && self.object.usage != Use::Expiring
            && !matches!(removal.effect, Effect::Assign(..));
        if self.send(router, &removal) == Response::Conflict {
            self.read_again(side, &removal);
        } else if may_repeat && self.one_in(6) {
            self.send_on(1 - side, &Intent { is_retry: true, ..removal });
        }
    }

    /// Follows the advice of a 409, while the object stays busy. That must succeed at once.
    fn read_again(&mut self, side: usize, refused: &Intent) {
        self.cover("conflict");
        let Some(page) = self.load_page(side) else { return };
        if self.object.usage != Use::Expiring {
            self.burst(side, SHARE_INCREMENTS_MAX + 2);
        }
        let again = self.intent(refused.effect.clone());
        let again = Intent { page: Some(page), ttl: refused.ttl, ..again };
        let router = self.router(side);
        if self.send(router, &again) != Response::Conflict {
            return;
        }
        let anomaly = Anomaly { bug: Some(Bug::ResetOfBusyCounter), is_loss: false };
        self.note(anomaly, &format!("{:?} is refused after a new read too", refused.effect));
    }
}
