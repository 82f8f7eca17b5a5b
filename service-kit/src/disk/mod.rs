//! Files of a process.
//!
//! | module | contents |
//! |---|---|
//! | [`datadir`] | private directories, and files that are replaced atomically |
//! | [`checked_json`], [`state_file`] | small files and databases that show damage |
//! | [`synced_file`] | files that lose no data if a sync fails |
//! | [`misses`] | reads that waited for the disk |
//! | [`blocking`] | reads that hang |
//! | [`damage`] | telling a damaged file from a volume that fails |
//! | [`suspect`] | marks of files that crashed a process |
//! | [`reloaded`] | the newest good content of a file that may be replaced at any time |

pub mod blocking;
pub mod checked_json;
pub mod damage;
pub mod datadir;
pub mod misses;
pub mod reloaded;
pub mod state_file;
pub mod suspect;
pub mod synced_file;
