//! Byte strings that are serialized with one copy or none. UniFFI writes a `Vec<u8>` byte by byte.

#![allow(unsafe_code)]

use uniffi::{FfiConverter, MetadataBuffer, RustBuffer, TypeId, check_remaining};

/// A `ByteArray` in Kotlin and `Data` in Swift.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bytes(pub Vec<u8>);

// SAFETY: the format and the metadata are those of `Vec<u8>`.
unsafe impl<UT> FfiConverter<UT> for Bytes {
    uniffi::ffi_converter_rust_buffer_lift_and_lower!(UT);

    const TYPE_ID_META: MetadataBuffer = <Vec<u8> as TypeId<UT>>::TYPE_ID_META;

    fn write(bytes: Bytes, out: &mut Vec<u8>) {
        // With room for the fields that follow, which would double the buffer.
        out.reserve(bytes.0.len() + 64);
        // Values and results are far smaller than 2 GiB.
        <u32 as FfiConverter<UT>>::write(bytes.0.len() as u32, out);
        out.extend_from_slice(&bytes.0);
    }

    fn try_read(input: &mut &[u8]) -> uniffi::Result<Bytes> {
        let length = <u32 as FfiConverter<UT>>::try_read(input)? as usize;
        check_remaining(input, length)?;
        let (bytes, rest) = input.split_at(length);
        *input = rest;
        Ok(Bytes(bytes.to_vec()))
    }
}

uniffi::derive_ffi_traits!(blanket Bytes);

/// As [`Bytes`], but a function returns it without a copy, because it is built after its length.
#[derive(Debug)]
pub struct Message(Vec<u8>);

const LENGTH_BYTES: usize = size_of::<u32>();

impl Message {
    /// The message that `append` adds to a buffer.
    pub(crate) fn build(append: impl FnOnce(&mut Vec<u8>)) -> Message {
        let mut out = Vec::with_capacity(512);
        out.extend([0; LENGTH_BYTES]);
        append(&mut out);
        let length = (out.len() - LENGTH_BYTES) as u32;
        out[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        Message(out)
    }

    pub(crate) fn content(&self) -> &[u8] {
        &self.0[LENGTH_BYTES..]
    }
}

// SAFETY: the format and the metadata are those of `Vec<u8>`.
unsafe impl<UT> FfiConverter<UT> for Message {
    type FfiType = RustBuffer;

    const TYPE_ID_META: MetadataBuffer = <Vec<u8> as TypeId<UT>>::TYPE_ID_META;

    fn lower(message: Message) -> RustBuffer {
        RustBuffer::from_vec(message.0)
    }

    fn try_lift(buffer: RustBuffer) -> uniffi::Result<Message> {
        <Message as FfiConverter<UT>>::try_read(&mut buffer.destroy_into_vec().as_slice())
    }

    fn write(message: Message, out: &mut Vec<u8>) {
        out.extend(message.0);
    }

    fn try_read(input: &mut &[u8]) -> uniffi::Result<Message> {
        let Bytes(content) = <Bytes as FfiConverter<UT>>::try_read(input)?;
        Ok(Message::build(|out| out.extend(content)))
    }
}

uniffi::derive_ffi_traits!(blanket Message);
