//! The only JNI function.

#![allow(unsafe_code)]

use jni_sys::{JNIEnv, jbyteArray, jint, jlong, jobject};

/// `Direct.exchange` in Kotlin: answers the request in the first `length` bytes of `request`.
/// Returns null with an `OutOfMemoryError` pending if the JVM cannot allocate the reply.
///
/// # Safety
/// Only a JVM may call this, with an array of at least `length` bytes.
#[unsafe(no_mangle)]
unsafe extern "system" fn Java_io_quorumlite_Direct_exchange(
    env: *mut JNIEnv,
    _this: jobject,
    key: jlong,
    request: jbyteArray,
    length: jint,
) -> jbyteArray {
    let mut bytes = vec![0u8; usize::try_from(length).unwrap_or(0)];
    // SAFETY: `env` belongs to this thread, and both buffers hold `length` bytes.
    unsafe {
        ((**env).v1_1.GetByteArrayRegion)(env, request, 0, length, bytes.as_mut_ptr().cast())
    };
    let reply = super::exchange(key.cast_unsigned(), &bytes);
    let reply = reply.content();
    // No JVM allocates an array of the maximum length.
    let length = jint::try_from(reply.len()).unwrap_or(jint::MAX);
    // SAFETY: as above. No exception is pending unless `array` is null.
    unsafe {
        let array = ((**env).v1_1.NewByteArray)(env, length);
        if !array.is_null() {
            ((**env).v1_1.SetByteArrayRegion)(env, array, 0, length, reply.as_ptr().cast());
        }
        array
    }
}
