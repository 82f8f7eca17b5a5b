//! The causal context that clients carry from a response to their next put.
//!
//! Opaque to clients: base64url over a versioned binary form, bound to bucket and key, and
//! authenticated. Without authentication a client could claim to have seen writes that do not
//! exist yet, and silently supersede them when they come. A header may join several tokens with
//! a dot: a client that reads from several replicas itself (paper section 6.4) presents them all.
//!
//! ```text
//! token = base64url( version u8 = 1 │ flags u8 │ fastest node u128? │ stamp │ generation? │ node table │ clock │ seen? │ totals? │ omitted? │ names? │ retried? │ MAC 16 bytes )
//! MAC   = first 16 bytes of HMAC-SHA256( key, length ‖ bucket ‖ length ‖ object key ‖ form )
//! ```

use std::iter::successors;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use hkdf::Hkdf;
use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use subtle::ConstantTimeEq;

use crate::binary::{DecodeError, Reader, Writer};
use crate::id::NodeId;
use crate::key::ObjectKey;
use crate::limits::{
    CONTEXT_ACTORS_LISTED, CONTEXT_BYTES_MAX, CONTEXT_TOKENS_MAX, CONTEXT_WHOLE_BYTES_MAX,
};
use crate::time::WallMs;
use crate::versions::clock::codec::{NodeTable, actors, read_clock, write_clock};
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::generation::Generation;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::names::NamedPuts;
use crate::versions::clock::rank::Rank;
use crate::versions::clock::seen::SeenDots;
use crate::versions::clock::shortened::{Omitted, ranked};
use crate::versions::clock::totals::Totals;

/// The version of the form that this build writes.
pub const CONTEXT_FORMAT: u8 = 1;

const MAC_BYTES: usize = 16;
const FLAG_FASTEST: u8 = 1;
/// The token has the dots that the reader of a CRDT was shown.
const FLAG_SEEN: u8 = 2;
/// The generation is not the first.
const FLAG_GENERATION: u8 = 8;
/// The token has the totals of counters.
const FLAG_TOTALS: u8 = 16;
/// The token is [shortened](super::shortened).
const FLAG_OMITTED: u8 = 32;
/// The token has the names of puts.
const FLAG_NAMES: u8 = 64;
/// The token has the time of a retry.
const FLAG_RETRIED: u8 = 128;

/// The versions of one key that a client has seen.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CausalContext {
    /// The write events it has seen.
    pub clock: Dvv,
    /// The latest stamp among them, so that a later write never gets an earlier one.
    pub stamp: Hlc,
    /// The latest generation among them.
    pub generation: Generation,
    /// The node that answered the read fastest: the preferred coordinator of the put that follows
    /// (paper section 5).
    pub fastest: Option<NodeId>,
    /// The changes of a CRDT that it was shown. `clock` cannot tell them: it lacks truncated actors,
    /// and also covers content that has expired.
    pub seen: Option<Box<SeenDots>>,
    /// The totals of the counters that it was shown, if their CRDT has any.
    pub totals: Option<Box<Totals>>,
    /// What its tokens have left out of `clock` and `seen`, until it is [expanded](Self::expanded).
    pub omitted: Vec<Omitted>,
    /// The puts behind the plain versions that it was shown.
    pub names: NamedPuts,
    /// The [last retry](crate::versions::record::Record::retried) that these versions record.
    pub retried: Option<WallMs>,
}

impl CausalContext {
    pub fn rank(&self) -> Rank {
        Rank { generation: self.generation, stamp: self.stamp }
    }

    /// The bytes of its token before the MAC, shortened if necessary.
    fn fitting_form(&self) -> Writer {
        let whole = self.form();
        if !self.names.ids().is_empty() && !fits(&whole, CONTEXT_WHOLE_BYTES_MAX) {
            return Self { names: NamedPuts::default(), ..self.clone() }.fitting_form();
        }
        // A context that is shortened already stays as it is while it fits.
        if fits(&whole, CONTEXT_WHOLE_BYTES_MAX)
            || (fits(&whole, CONTEXT_BYTES_MAX) && !self.omitted.is_empty())
        {
            return whole;
        }
        let (actors, needed) = ranked(&self.clock);
        let most = needed + CONTEXT_ACTORS_LISTED;
        let counts = successors(Some(most), |count| (*count > 0).then(|| count * 7 / 8));
        let mut forms = counts.map(|count| self.shortened(&actors, count).form());
        // Only the totals of many joined tokens can be too long by themselves.
        let least = || Self { totals: None, ..self.shortened(&actors, 0) }.form();
        forms.find(|form| fits(form, CONTEXT_BYTES_MAX)).unwrap_or_else(least)
    }

    fn form(&self) -> Writer {
        let mut form = Writer::with_capacity(128);
        form.u8(CONTEXT_FORMAT);
        let fastest = self.fastest.map_or(0, |_| FLAG_FASTEST);
        let generation = if self.generation.is_first() { 0 } else { FLAG_GENERATION };
        let totals = self.totals.as_ref().map_or(0, |_| FLAG_TOTALS);
        let omitted = if self.omitted.is_empty() { 0 } else { FLAG_OMITTED };
        let names = if self.names.ids().is_empty() { 0 } else { FLAG_NAMES };
        form.u8(fastest
            | names
            | self.retried.map_or(0, |_| FLAG_RETRIED)
            | generation
            | totals
            | omitted
            | self.seen.as_ref().map_or(0, |_| FLAG_SEEN));
        if let Some(node) = self.fastest {
            form.u128(node.0);
        }
        form.varint(self.stamp.0);
        if generation != 0 {
            form.varint(self.generation.0.0);
        }
        let seen = self.seen.iter().flat_map(|seen| seen.actors());
        let counted = self.totals.iter().flat_map(|totals| totals.actors());
        let table = NodeTable::of(actors(&self.clock).chain(seen).chain(counted));
        table.write(&mut form);
        write_clock(&self.clock, &table, false, &mut form);
        self.seen.iter().for_each(|seen| seen.write_beside(&self.clock, &table, &mut form));
        self.totals.iter().for_each(|totals| totals.write(&table, &mut form));
        if omitted != 0 {
            Omitted::write(&self.omitted, &mut form);
        }
        if names != 0 {
            self.names.write(&self.clock, self.stamp, &mut form);
        }
        self.retried.iter().for_each(|at| form.varint(at.0));
        form
    }
}

/// True if the token of `form` has at most `bytes`. Base64 has four characters for three bytes.
fn fits(form: &Writer, bytes: usize) -> bool {
    ((form.as_slice().len() + MAC_BYTES) * 4).div_ceil(3) <= bytes
}

/// Why a context header is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ContextError {
    /// Not a token of this cluster, or not for this key, or damaged.
    #[error("the context was not issued by this cluster for this key")]
    Invalid,
    /// Issued by a newer version.
    #[error("context format {0} is not known to this version")]
    Version(u8),
    /// Longer than a token may be.
    #[error("the context is longer than {CONTEXT_BYTES_MAX} bytes")]
    TooLong,
}

/// The key for contexts that follows from one cluster secret. Linked regions exchange it. It does not
/// reveal the secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ContextKey([u8; 32]);

impl ContextKey {
    pub fn derive(secret: &[u8]) -> Self {
        let mut key = [0u8; 32];
        Hkdf::<Sha256>::new(None, secret)
            .expand(b"atoll causal context v1", &mut key)
            .expect("32 bytes are a valid HKDF-SHA256 output length");
        Self(key)
    }

    /// Tells keys apart, and does not reveal them.
    pub fn fingerprint(&self) -> String {
        let mut bytes = [0u8; 4];
        Hkdf::<Sha256>::new(None, &self.0)
            .expand(b"atoll fingerprint v1", &mut bytes)
            .expect("4 bytes are a valid HKDF-SHA256 output length");
        format!("{:08x}", u32::from_be_bytes(bytes))
    }
}

impl std::fmt::Debug for ContextKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ContextKey(…)")
    }
}

/// The keys that sign and verify contexts, derived from the cluster secrets.
#[derive(Clone)]
pub struct ContextKeys {
    /// Each has hashed its key already, which is about half of the work for one token.
    keys: Vec<Hmac<Sha256>>,
}

impl std::fmt::Debug for ContextKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ContextKeys({})", self.keys.len())
    }
}

impl ContextKeys {
    /// Keys from the cluster secrets, the signing one first; the others verify during a rotation.
    /// `None` if no secret is given.
    pub fn derive<'a>(secrets: impl IntoIterator<Item = &'a [u8]>) -> Option<Self> {
        Self::new(secrets.into_iter().map(ContextKey::derive))
    }

    /// The first key signs, and all verify. `None` if no key is given.
    pub fn new(keys: impl IntoIterator<Item = ContextKey>) -> Option<Self> {
        let mac = |key: ContextKey| Hmac::new_from_slice(&key.0).expect("HMAC takes any length");
        let keys: Vec<_> = keys.into_iter().map(mac).collect();
        (!keys.is_empty()).then_some(Self { keys })
    }

    /// The token of `context` for `object`. It has at most [`CONTEXT_BYTES_MAX`].
    pub fn encode(
        &self,
        object: &ObjectKey,
        context: &CausalContext,
    ) -> Result<String, ContextError> {
        let mut form = context.fitting_form();
        let key = self.keys.first().expect("a key ring is never empty");
        let tag = mac(key, object, form.as_slice());
        form.raw(&tag);
        let token = URL_SAFE_NO_PAD.encode(form.as_slice());
        if token.len() > CONTEXT_BYTES_MAX { Err(ContextError::TooLong) } else { Ok(token) }
    }

    /// Verifies and reads a context header for `object`: one token, or several joined by dots,
    /// whose contexts are merged (the first names the coordinator).
    ///
    /// On error, the put must be rejected without storing anything.
    pub fn decode(&self, object: &ObjectKey, header: &str) -> Result<CausalContext, ContextError> {
        let mut merged: Option<CausalContext> = None;
        for (index, token) in header.split('.').enumerate() {
            if index >= CONTEXT_TOKENS_MAX {
                return Err(ContextError::TooLong);
            }
            let context = self.decode_one(object, token)?;
            merged = Some(match merged {
                None => context,
                Some(mut all) => {
                    all.clock.merge(&context.clock);
                    all.stamp = all.stamp.max(context.stamp);
                    all.retried = all.retried.max(context.retried);
                    all.generation = all.generation.max(context.generation);
                    // Without the dots of each token, only the clock tells what was shown.
                    all.seen = all.seen.zip(context.seen).map(|(mut all, seen)| {
                        all.merge(&seen);
                        all
                    });
                    let totals = all.totals.zip(context.totals);
                    all.totals = totals.map(|(all, totals)| Box::new(all.join(&totals)));
                    all.names.join(&context.names);
                    for omitted in context.omitted {
                        if !all.omitted.contains(&omitted) {
                            all.omitted.push(omitted);
                        }
                    }
                    all
                }
            });
        }
        merged.ok_or(ContextError::Invalid)
    }

    fn decode_one(&self, object: &ObjectKey, token: &str) -> Result<CausalContext, ContextError> {
        let (version, form, tag) = open(token)?;
        if version != CONTEXT_FORMAT {
            return Err(ContextError::Version(version));
        }
        let genuine = self
            .keys
            .iter()
            .any(|key| bool::from(mac(key, object, &form).as_slice().ct_eq(tag.as_ref())));
        if !genuine {
            return Err(ContextError::Invalid);
        }
        parse(form).map_err(|_| ContextError::Invalid)
    }
}

/// The coordinator that a token prefers, read without verification: a routing hint and nothing
/// more. `None` for anything unreadable.
pub fn peek_fastest(header: &str) -> Option<NodeId> {
    peek(header.split('.').next()?)?.fastest
}

/// The rank of a context header, read without verification. It may be used only together with the
/// header, which the coordinator verifies.
pub fn peek_rank(header: &str) -> Rank {
    let heads = header.split('.').take(CONTEXT_TOKENS_MAX).filter_map(peek);
    heads.map(|head| head.rank).filter(|rank| rank.is_valid()).fold(Rank::default(), Rank::join)
}

/// The fields of a token that precede its clock.
struct Head {
    flags: u8,
    fastest: Option<NodeId>,
    rank: Rank,
}

fn peek(token: &str) -> Option<Head> {
    let (version, form, _) = open(token).ok()?;
    read_head(&mut Reader::new(form)).ok().filter(|_| version == CONTEXT_FORMAT)
}

fn read_head(input: &mut Reader) -> Result<Head, DecodeError> {
    input.u8()?;
    let flags = input.u8()?;
    let known = FLAG_FASTEST
        | FLAG_SEEN
        | FLAG_GENERATION
        | FLAG_TOTALS
        | FLAG_OMITTED
        | FLAG_NAMES
        | FLAG_RETRIED;
    if flags & !known != 0 {
        return Err(DecodeError::Invalid("flags"));
    }
    let fastest = (flags & FLAG_FASTEST != 0).then(|| input.u128()).transpose()?.map(NodeId);
    let stamp = Hlc(input.varint()?);
    let generation =
        Generation(Hlc(if flags & FLAG_GENERATION == 0 { 0 } else { input.varint()? }));
    Ok(Head { flags, fastest, rank: Rank { generation, stamp } })
}

/// Splits a token into version, form (version byte included) and MAC.
fn open(token: &str) -> Result<(u8, Bytes, Bytes), ContextError> {
    if token.len() > CONTEXT_BYTES_MAX {
        return Err(ContextError::TooLong);
    }
    let mut form = Bytes::from(URL_SAFE_NO_PAD.decode(token).map_err(|_| ContextError::Invalid)?);
    let version = *form.first().ok_or(ContextError::Invalid)?;
    let end = form.len().checked_sub(MAC_BYTES).ok_or(ContextError::Invalid)?;
    let tag = form.split_off(end);
    Ok((version, form, tag))
}

fn parse(form: Bytes) -> Result<CausalContext, DecodeError> {
    let mut input = Reader::new(form);
    let Head { flags, fastest, rank: Rank { generation, stamp } } = read_head(&mut input)?;
    let table = NodeTable::read(&mut input)?;
    let clock = read_clock(&table, false, &mut input)?;
    let seen = (flags & FLAG_SEEN != 0)
        .then(|| SeenDots::read_beside(&clock, &table, &mut input))
        .transpose()?;
    let totals =
        (flags & FLAG_TOTALS != 0).then(|| Totals::read(&table, &mut input)).transpose()?;
    let omitted =
        (flags & FLAG_OMITTED != 0).then(|| Omitted::read(&clock, &mut input)).transpose()?;
    let names = (flags & FLAG_NAMES != 0)
        .then(|| NamedPuts::read(&clock, stamp, &mut input))
        .transpose()?;
    let retried = (flags & FLAG_RETRIED != 0).then(|| input.varint()).transpose()?.map(WallMs);
    input.finish()?;
    let names = names.unwrap_or_default();
    let seen = seen.map(Box::new);
    let totals = totals.map(Box::new);
    let omitted = Vec::from_iter(omitted);
    Ok(CausalContext { clock, stamp, generation, fastest, seen, totals, omitted, names, retried })
}

fn mac(key: &Hmac<Sha256>, object: &ObjectKey, form: &[u8]) -> [u8; MAC_BYTES] {
    let mut mac = key.clone();
    // Lengths first, so that no two (bucket, key, form) triples share one input.
    mac.update(&(object.bucket().as_str().len() as u64).to_be_bytes());
    mac.update(object.bucket().as_str().as_bytes());
    mac.update(&(object.key().len() as u64).to_be_bytes());
    mac.update(object.key());
    mac.update(form);
    let full = mac.finalize().into_bytes();
    let mut tag = [0u8; MAC_BYTES];
    for (to, from) in tag.iter_mut().zip(full.iter()) {
        *to = *from;
    }
    tag
}
