//! What tells one run of the machine from another: any bytes, and none where the system does not say.

#[cfg(not(target_vendor = "apple"))]
pub(crate) fn id() -> Vec<u8> {
    std::fs::read("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

/// Not the time of the start, which changes whenever the clock is set.
#[cfg(target_vendor = "apple")]
pub(crate) fn id() -> Vec<u8> {
    let mut id = vec![0_u8; 64];
    let (name, mut length) = (c"kern.bootsessionuuid".as_ptr(), id.len());
    // SAFETY: the name is terminated, there is room for `length` bytes, and nothing is set.
    let code = unsafe {
        libc::sysctlbyname(name, id.as_mut_ptr().cast(), &raw mut length, std::ptr::null_mut(), 0)
    };
    id.truncate(if code == 0 { length } else { 0 });
    id
}
