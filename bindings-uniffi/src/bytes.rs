//! [`Bytes`]: a byte string that is serialized with one copy. UniFFI writes a `Vec<u8>` byte by byte.

#![allow(unsafe_code)]

use uniffi::{FfiConverter, MetadataBuffer, TypeId, check_remaining};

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
