//! Encryption under the cluster secrets.
//!
//! ```text
//! ciphertext = base64( version u8 = 1 │ nonce 12 bytes │ ChaCha20-Poly1305( JSON, aad = register ) )
//! key        = HKDF-SHA256( cluster secret, "atoll link credentials v1" )
//! ```
//!
//! A register has one ciphertext for each secret of its writer, the current secret first.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SystemRandom, generate};

const FORMAT: u8 = 1;

/// A key for each cluster secret, the current one first.
#[derive(Debug)]
pub(super) struct Sealer(Vec<LessSafeKey>);

impl Sealer {
    pub(super) fn new<'a>(secrets: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let key = |secret| {
            let secret = Salt::new(HKDF_SHA256, &[]).extract(secret);
            let key = secret.expand(&[b"atoll link credentials v1"], &CHACHA20_POLY1305);
            LessSafeKey::new(UnboundKey::from(key.expect("32 bytes are a valid HKDF output")))
        };
        Self(secrets.into_iter().map(key).collect())
    }

    pub(super) fn seal(&self, register: &str, plain: &[u8]) -> Vec<String> {
        let seal = |key: &LessSafeKey| {
            let nonce: [u8; NONCE_LEN] =
                generate(&SystemRandom::new()).expect("the system has entropy").expose();
            let (unique, mut text) = (Nonce::assume_unique_for_key(nonce), plain.to_vec());
            key.seal_in_place_append_tag(unique, Aad::from(register), &mut text)
                .expect("a message is far below the limit of the cipher");
            STANDARD.encode([&[FORMAT][..], &nonce, &text].concat())
        };
        self.0.iter().map(seal).collect()
    }

    pub(super) fn open(&self, register: &str, sealed: &[String]) -> Option<Vec<u8>> {
        self.0.iter().find_map(|key| sealed.iter().find_map(|text| open(key, register, text)))
    }

    /// Re-encrypts the register if it lacks the current secret or still has a retired one. Hosts in
    /// adjacent steps of a rotation do not undo each other's result.
    pub(super) fn reseal(&self, register: &str, sealed: &[String]) -> Option<Vec<String>> {
        let current = self.0.first()?;
        let place = sealed.iter().position(|text| open(current, register, text).is_some());
        let is_due = place.is_none_or(|place| place == 0 && sealed.len() > self.0.len());
        self.open(register, sealed).filter(|_| is_due).map(|plain| self.seal(register, &plain))
    }
}

fn open(key: &LessSafeKey, register: &str, text: &str) -> Option<Vec<u8>> {
    let bytes = STANDARD.decode(text).ok()?;
    let (nonce, text) = bytes.strip_prefix(&[FORMAT])?.split_first_chunk()?;
    let (nonce, mut text) = (Nonce::assume_unique_for_key(*nonce), text.to_vec());
    key.open_in_place(nonce, Aad::from(register), &mut text).ok().map(|plain| plain.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealer(secrets: &str) -> Sealer {
        Sealer::new(secrets.split(' ').map(str::as_bytes))
    }

    #[test]
    fn a_sealed_register_opens_only_with_its_secret_and_name() {
        let sealed = [include_str!("sealed_v1.txt").trim().to_owned()];
        assert_eq!(sealer("old").open("a", &sealed).unwrap(), b"key");
        assert_eq!(
            (sealer("new").open("a", &sealed), sealer("old").open("b", &sealed)),
            (None, None)
        );
        assert_ne!(sealer("old").seal("a", b"key"), sealer("old").seal("a", b"key"));
    }

    #[test]
    fn a_sealed_register_follows_a_rotation() {
        let mut sealed = sealer("old").seal("a", b"key");
        for hosts in ["old", "old new", "new old", "new"].map(sealer).windows(2) {
            sealed = hosts[1].reseal("a", &sealed).unwrap_or(sealed);
            for host in hosts {
                assert_eq!(host.open("a", &sealed).unwrap(), b"key");
                assert_eq!(host.reseal("a", &sealed), None);
            }
        }
        assert_eq!(sealer("old").open("a", &sealed), None);
    }
}
