//! What a run must satisfy.
//!
//! Each guarantee of `docs/reliability.md` has a check, and a [`Mutant`](crate::Mutant) that the checks
//! must catch:
//!
//! | guarantee | check | mutant |
//! |---|---|---|
//! | an acknowledged write stays until it is replaced | [`invariants`], [`edits`] | `AckBeforeStore`, `ResponseBeforeHint` |
//! | a write refused as `not_applied` is never stored, also while disks stall | [`invariants`] | `RefusalForgetsAttempts`, `WithdrawnWriteApplied` |
//! | a retry with the same idempotency key counts once | `workloads::retrying`, [`edits`] | `PutsForgotten`, `RetryAsksNobody` |
//! | a strict read sees every strict write, also while the key moves | [`strict`] | `NewOwnerReadsEarly`, `OtherRingsIgnored` |
//! | a default read is fresh if no fallback was used | `fresh` | `ReadQuorumTooSmall` |
//! | a 404 needs `r` primaries | `cluster::coordinate` | `FallbackConfirmsDelete` |
//! | a listing has every living key, and no deleted one | [`listing`] | `PendingOwnerLists`, `DoubtfulReadIsSloppy` |
//! | the later of two writes wins, whatever the clocks and disks do | [`order`] | `AttemptsChooseRanks`, `ReadRankIgnored` |
//! | `X-Atoll-Hinted: 0` means that no fallback was used | [`order`] | `ReadFallbacksUncounted` |
//! | a write is not undone by a put that it has read | [`order`] | `SuccessorRankedTooLow` |
//! | of two attempts of a write, only the lowest counts | [`order`], [`void`] | `RetryUnmarked`, `NoReserve` |
//! | of two conditional writes, one wins | [`winners`] | `NoClaims`, `LostClaimCounts`, `RetryNeedsNoProof` |
//! | a logout wins over concurrent saves and touches | [`edits`] | `TouchWithNewStamp` |
//! | one wrong clock does not set the cluster's time | `cluster::clocks` | `OwnClockOnly` |
//! | a starting host serves only with the cluster's time | `cluster::starting`, [`edits`] | `TrustsOwnClockAtStart` |
//! | a failed sync acknowledges nothing | [`audit`] | `CacheTrustedAfterFailedSync` |
//!
//! The other guarantees depend on real processes or files. Tests in `tests/chaos` cover them:
//!
//! | guarantee | test |
//! |---|---|
//! | requests avoid an outdated host | `test_host_status.py` |
//! | requests avoid a stalled disk | `test_stalled_sessions.py` |
//! | a host keeps its files while its volume fails | `test_volumes.py` |
//! | reads, deletes and restarts work on a full disk | `test_full.py`, `test_space.py` |
//! | a damaged file is rebuilt, and an unreadable record is reported | `test_disk.py`, `test_rot.py` |
//!
//! The remaining modules serve these checks, or check what the manual takes for granted:
//!
//! | module | what |
//! |---|---|
//! | [`history`] | the operations as clients saw them |
//! | [`audit`], [`ring_audit`] | the rules that must hold after every step |
//! | `liveness` | every membership change completes once faults stop |
//! | `ending` | the quiet period, and the comparison of all replicas |
//! | `promises` | which checks apply to the settings of a run |
//! | `cases` | the situations that regression seeds must reach |
//! | [`known`] | the violations that are expected until they are fixed |

pub mod audit;
mod cases;
pub mod edits;
pub(crate) mod ending;
pub(crate) mod fresh;
pub mod history;
pub mod invariants;
pub mod known;
pub mod listing;
mod liveness;
pub mod order;
mod promises;
pub mod ring_audit;
pub mod strict;
pub mod void;
pub mod winners;
