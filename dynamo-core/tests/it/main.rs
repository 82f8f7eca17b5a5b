//! Tests of the protocol from outside, chapter by chapter. They are one program, since a program
//! for each chapter would compile the same generic code again.

mod admission;
mod damage;
mod feed;
mod freshness;
mod listing;
mod membership;
mod merkle;
mod quorum;
mod reap;
mod region_recovery;
mod region_versions;
mod regions;
mod ring;
mod third_regions;
mod transfer;
mod versions;
mod write;
