//! What the targets share.

use bytes::Bytes;

/// Stands between the parts of an input that has several.
const SEPARATOR: &[u8] = b"\n--\n";

/// Bytes of memory for each byte of input. One entry of a few bytes may take a whole node of a tree.
const BYTES_PER_BYTE_MAX: usize = 512;

/// Bytes of memory that the shortest input may take.
const BYTES_AT_LEAST: usize = 64 * 1024;

/// Bytes of a stream that arrive one by one. More would make the fuzzer slow.
const SINGLE_BYTES_MAX: usize = 256;

/// The parts of an input. There is at least one.
pub fn parts(data: &[u8]) -> Vec<Bytes> {
    let (mut parts, mut start) = (Vec::new(), 0);
    for end in memchr::memmem::find_iter(data, SEPARATOR).chain([data.len()]) {
        parts.push(Bytes::copy_from_slice(&data[start..end]));
        start = end + SEPARATOR.len();
    }
    parts
}

/// Runs a parser on `length` bytes. Its memory must be in proportion to them, whatever lengths they
/// claim.
pub fn in_proportion<T>(length: usize, parse: impl FnOnce() -> T) -> T {
    within(BYTES_AT_LEAST + length * BYTES_PER_BYTE_MAX, parse)
}

/// Runs a parser that must never hold more than `bytes_max`.
pub fn within<T>(bytes_max: usize, parse: impl FnOnce() -> T) -> T {
    let mut result = None;
    let held = allocation_counter::measure(|| result = Some(parse())).bytes_max;
    assert!(held <= bytes_max as u64, "{held} bytes of memory, of {bytes_max}");
    result.expect("it has run")
}

/// Reads a stream whole, with its start byte by byte, and in pieces whose lengths are its last bytes.
/// The result must be the same each time.
pub fn however_split<T: PartialEq + std::fmt::Debug>(
    data: &[u8],
    read: impl Fn(&mut dyn Iterator<Item = &[u8]>) -> T,
) -> T {
    let whole = read(&mut [data].into_iter());
    let (start, end) = data.split_at(data.len().min(SINGLE_BYTES_MAX));
    assert_eq!(read(&mut start.chunks(1).chain([end])), whole, "byte by byte");
    let mut rest = data;
    let mut pieces = data.iter().rev().map_while(|length| {
        let piece = rest.split_off(..rest.len().min(usize::from(*length) + 1))?;
        (!piece.is_empty()).then_some(piece)
    });
    assert_eq!(read(&mut pieces), whole, "in pieces");
    whole
}
