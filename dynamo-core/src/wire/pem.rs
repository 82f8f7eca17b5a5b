//! PEM files as editors and `cat` leave them.

/// The text without a byte-order mark, and with each block on lines of its own. PEM readers silently
/// skip a block that begins on the last line of another.
pub fn separate_blocks(pem: &[u8]) -> String {
    let text = String::from_utf8_lossy(pem).replace('\u{feff}', "");
    text.replace("-----BEGIN ", "\n-----BEGIN ")
}
