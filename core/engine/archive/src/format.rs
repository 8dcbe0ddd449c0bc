//! The format of an object.
//!
//! ```text
//! header   "QLBACKUP", version (1), encrypted (1), salt (32), check of the key (8), unused (16),
//!          length of the name (1), the name
//! frames   flags (1), length of the body (4, little-endian), body, tag (16)
//! ```
//!
//! A body is at most 1 MiB, compressed where that is shorter. Its tag covers the header, the
//! frame's number and its flags, one of which marks the last frame: so an object is refused that
//! was cut, reordered, put together from others or given another name. With a key that is
//! AES-256-GCM, under a key of this object alone (HKDF-SHA256 with the salt); without one it is the
//! beginning of a SHA-256.

use hkdf::Hkdf;
use quorumlite_base::error::{Error, ErrorCode, Result};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::digest::{Context, Digest, SHA256, digest};
use sha2::Sha256;

use crate::keys::Keys;
use crate::name::Name;
use quorumlite_base::random::random_id;

pub(crate) const MAGIC: &[u8; 8] = b"QLBACKUP";
/// Version 1 has the same header, so its objects are listed, and refused when they are read.
const VERSION: u8 = 2;
/// The header's size without the name, and its maximum size with it.
const FIXED: usize = 67;
pub(crate) const MAX_HEADER: u64 = FIXED as u64 + 255;
/// The maximum plaintext size of a frame.
pub(crate) const FRAME: usize = 1 << 20;
const HEAD: usize = 5;
const TAG: usize = 16;
const LAST: u8 = 1;
const COMPRESSED: u8 = 2;
/// The reason given for an object that may be an interrupted upload.
const TRUNCATED: &str = "it is truncated";

/// An object's header. It is unauthenticated until a frame has been verified.
pub(crate) struct Header<'a>(&'a [u8]);

impl Header<'_> {
    /// Parses the first `bytes` of the object at `key`.
    pub(crate) fn parse<'a>(bytes: &'a [u8], key: &str) -> Result<Header<'a>> {
        let whole = bytes.get(FIXED - 1).and_then(|name| bytes.get(..FIXED + usize::from(*name)));
        match whole.filter(|header| header.starts_with(MAGIC)) {
            Some(header) if header[8] <= VERSION => Ok(Header(header)),
            Some(_) => Err(Error::new(
                ErrorCode::FormatTooNew,
                format!("{key} was written by a newer version of quorumlite: upgrade this one"),
            )),
            None if bytes.iter().zip(MAGIC).all(|(a, b)| a == b) => Err(damaged(key, TRUNCATED)),
            None => Err(damaged(key, "it has no backup header")),
        }
    }

    /// Its name, if it is a base or a segment.
    pub(crate) fn name(&self) -> Option<Name> {
        Name::parse(std::str::from_utf8(&self.0[FIXED..]).ok()?)
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        &self.0[FIXED..] == name.as_bytes()
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.0[9] != 0
    }

    /// The one of `keys` with which the object at `key` was written, and its cipher. `None` if neither
    /// has a key.
    ///
    /// # Errors
    /// `CONFIG_INVALID` if none fits; `FORMAT_TOO_OLD`.
    pub(crate) fn find_key<'k>(
        &self,
        keys: &'k Keys,
        key: &str,
    ) -> Result<Option<(&'k str, LessSafeKey)>> {
        if self.0[8] < VERSION {
            return Err(Error::written_by_0_2(key));
        }
        for secret in keys.all().flatten().filter(|_| self.is_encrypted()) {
            let (cipher, check) = derive(secret, &self.0[10..42])?;
            if check == self.0[42..50] {
                return Ok(Some((secret, cipher)));
            }
        }
        let reason = match (keys.newest(), self.is_encrypted()) {
            (None, false) => return Ok(None),
            (Some(_), true) => {
                "was encrypted with another key: pass the key that the backup was made with. A \
                 restore takes further keys in old_keys, or QUORUMLITE_BACKUP_OLD_KEYS"
            }
            (None, true) => "is encrypted: pass its key to load or restore",
            // Anyone with write access to the store could have forged it.
            (Some(_), false) => "is not encrypted: leave the key out, if that is expected",
        };
        Err(Error::invalid(format!("{key} {reason}")))
    }
}

fn derive(secret: &str, salt: &[u8]) -> Result<(LessSafeKey, [u8; 8])> {
    let mut key = [0; 32];
    let mut check = [0; 8];
    let hkdf = Hkdf::<Sha256>::new(Some(salt), secret.as_bytes());
    hkdf.expand(b"quorumlite backup key", &mut key).map_err(|_| no_cipher())?;
    hkdf.expand(b"quorumlite backup check", &mut check).map_err(|_| no_cipher())?;
    Ok((LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).map_err(|_| no_cipher())?), check))
}

/// The authentication state of one object's frames.
pub(crate) struct Frames {
    header: Digest,
    cipher: Option<LessSafeKey>,
    number: u64,
}

impl Frames {
    fn new(header: &[u8], cipher: Option<LessSafeKey>) -> Frames {
        Frames { header: digest(&SHA256, header), cipher, number: 0 }
    }

    /// The nonce and the associated data of the next frame.
    fn next(&mut self, head: &[u8]) -> (Nonce, Vec<u8>) {
        let mut nonce = [0; 12];
        nonce[..8].copy_from_slice(&self.number.to_le_bytes());
        self.number += 1;
        (Nonce::assume_unique_for_key(nonce), [self.header.as_ref(), &nonce, head].concat())
    }
}

fn checksum(aad: &[u8], body: &[u8]) -> Vec<u8> {
    let mut hash = Context::new(&SHA256);
    hash.update(aad);
    hash.update(body);
    hash.finish().as_ref()[..TAG].to_vec()
}

/// Encodes an object.
pub(crate) struct Encoder {
    frames: Frames,
    compress: bool,
    /// Output that the caller has not taken yet.
    pub made: Vec<u8>,
}

impl Encoder {
    pub(crate) fn new(name: &str, secret: Option<&str>, compress: bool) -> Result<Encoder> {
        let salt = [random_id()?, random_id()?].concat();
        let (cipher, check) = secret.map(|secret| derive(secret, &salt)).transpose()?.unzip();
        let made = [
            &MAGIC[..],
            &[VERSION, cipher.is_some().into()],
            &salt,
            &check.unwrap_or_default(),
            &[0; 16],
            // A name has at most 200 bytes.
            &[name.len() as u8],
            name.as_bytes(),
        ]
        .concat();
        Ok(Encoder { frames: Frames::new(&made, cipher), compress, made })
    }

    /// Adds at most [`FRAME`] bytes.
    pub(crate) fn frame(&mut self, plain: &[u8], is_last: bool) -> Result<()> {
        let compressed = self.compress.then(|| lz4_flex::block::compress(plain));
        let compressed = compressed.filter(|compressed| compressed.len() < plain.len());
        let flags =
            if is_last { LAST } else { 0 } | if compressed.is_some() { COMPRESSED } else { 0 };
        let mut body = compressed.unwrap_or_else(|| plain.to_vec());
        let head = [&[flags][..], &(body.len() as u32).to_le_bytes()].concat();
        let (nonce, aad) = self.frames.next(&head);
        match &self.frames.cipher {
            Some(cipher) => cipher
                .seal_in_place_append_tag(nonce, Aad::from(aad), &mut body)
                .map_err(|_| no_cipher())?,
            None => body.extend(checksum(&aad, &body)),
        }
        self.made.extend_from_slice(&head);
        self.made.extend_from_slice(&body);
        Ok(())
    }
}

/// Decodes an object incrementally.
pub(crate) struct Decoder {
    frames: Frames,
    key: String,
    /// The header bytes left to skip.
    skip: usize,
    waiting: Vec<u8>,
    has_ended: bool,
}

impl Decoder {
    /// A decoder for the object at `key`, whose header must match `name`.
    pub(crate) fn new(header: &Header<'_>, name: &str, key: &str, keys: &Keys) -> Result<Decoder> {
        if !header.has_name(name) {
            return Err(damaged(key, "it was written under another name"));
        }
        let cipher = header.find_key(keys, key)?.map(|(_, cipher)| cipher);
        let frames = Frames::new(header.0, cipher);
        let skip = header.0.len();
        Ok(Decoder { frames, key: key.to_owned(), skip, waiting: Vec::new(), has_ended: false })
    }

    /// Consumes `bytes`, and passes the plaintext of each complete frame to `each`.
    pub(crate) fn take(
        &mut self,
        bytes: &[u8],
        mut each: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        let skipped = self.skip.min(bytes.len());
        self.skip -= skipped;
        self.waiting.extend_from_slice(&bytes[skipped..]);
        let changed = || damaged(&self.key, "its content was modified");
        let mut at = 0;
        while let Some(&head) = self.waiting[at..].first_chunk::<HEAD>() {
            let [flags, length @ ..] = head;
            let length = u32::from_le_bytes(length) as usize;
            if self.has_ended || length > FRAME {
                return Err(changed());
            }
            let end = at + HEAD + length + TAG;
            let Some(frame) = self.waiting.get_mut(at + HEAD..end) else { break };
            let (nonce, aad) = self.frames.next(&head);
            let is_valid = match &self.frames.cipher {
                Some(cipher) => cipher.open_in_place(nonce, Aad::from(aad), frame).is_ok(),
                None => checksum(&aad, &frame[..length]) == frame[length..],
            };
            match flags & COMPRESSED {
                _ if !is_valid => return Err(changed()),
                0 => each(&frame[..length])?,
                _ => each(
                    &lz4_flex::block::decompress(&frame[..length], FRAME).map_err(|_| changed())?,
                )?,
            }
            self.has_ended = flags & LAST != 0;
            at = end;
        }
        self.waiting.drain(..at);
        Ok(())
    }

    /// # Errors
    /// The object is truncated or has trailing bytes.
    pub(crate) fn finish(self) -> Result<()> {
        if self.has_ended && self.waiting.is_empty() {
            return Ok(());
        }
        Err(damaged(&self.key, if self.has_ended { "it has trailing data" } else { TRUNCATED }))
    }
}

/// The source of a [`damaged`] error, from which a restore learns which object to avoid.
#[derive(Debug)]
pub(crate) struct Damage {
    pub key: String,
    pub reason: String,
}

impl Damage {
    pub(crate) fn is_truncated(&self) -> bool {
        self.reason == TRUNCATED
    }
}

impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} is damaged", self.key)
    }
}

impl std::error::Error for Damage {}

pub(crate) fn damaged(key: &str, reason: &str) -> Error {
    let damage = Damage { key: key.to_owned(), reason: reason.to_owned() };
    let message = format!(
        "{damage}: {reason}. Restore to an index before it; or, if it is a full backup, delete it \
         from the store"
    );
    Error::new(ErrorCode::CorruptionBackup, message).with_source(damage)
}

fn no_cipher() -> Error {
    Error::new(ErrorCode::BackupFailed, "the backup cannot be encrypted")
}

#[cfg(test)]
mod tests {
    use super::super::name::{Kind, Point};
    use super::*;

    fn open(bytes: &[u8], name: &Name, secret: Option<&str>) -> Result<Vec<u8>> {
        let keys = Keys::new(secret, &[])?;
        let mut decoder =
            Decoder::new(&Header::parse(bytes, "it")?, &name.to_string(), "it", &keys)?;
        let mut plain = Vec::new();
        for part in bytes.chunks(7) {
            decoder.take(part, |some| {
                plain.extend_from_slice(some);
                Ok(())
            })?;
        }
        decoder.finish().map(|()| plain)
    }

    #[test]
    fn every_modification_of_an_object_is_detected() {
        let kind = Kind::Base { made: 1 };
        let name = Name { cluster: "0".repeat(32), epoch: 1, kind, to: Point::default() };
        for secret in [None, Some("a key of sixteen bytes")] {
            let mut encoder = Encoder::new(&name.to_string(), secret, true).expect("a header");
            let header = encoder.made.len();
            for (plain, is_last) in [(&b"one"[..], false), (b"two", false), (&[7; 99], true)] {
                encoder.frame(plain, is_last).expect("a frame");
            }
            let whole = encoder.made;
            let plain = open(&whole, &name, secret).expect("it opens");
            assert_eq!(plain, [&b"onetwo"[..], &[7; 99]].concat());
            for at in 0..whole.len() {
                let mut changed = whole.clone();
                changed[at] ^= 1;
                assert!(open(&changed, &name, secret).is_err(), "byte {at}");
                assert!(open(&whole[..at], &name, secret).is_err(), "cut at {at}");
            }
            let mut swapped = whole.clone();
            let frame = HEAD + 3 + TAG;
            swapped[header..header + 2 * frame].rotate_left(frame);
            assert!(open(&swapped, &name, secret).is_err());
            assert!(open(&[&whole[..], &[0]].concat(), &name, secret).is_err());
            assert!(open(&whole, &Name { epoch: 2, ..name.clone() }, secret).is_err());
        }
    }
}
