//! jemalloc for every binary that this crate is linked into, on Linux and macOS.
//!
//! Records are allocated on one thread and freed on another. The allocator of glibc is slow at that,
//! and keeps about three times the memory. So every program has the feature `jemalloc` by default;
//! `--no-default-features` selects the allocator of the system, for example for a heap profiler.

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
