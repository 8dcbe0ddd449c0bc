//! The boot ID: opaque bytes that change on every reboot. Empty if the OS provides none.

#[cfg(not(any(windows, target_vendor = "apple")))]
pub fn id() -> Vec<u8> {
    std::fs::read("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

/// Boot time would not work: it changes whenever the clock is set.
#[cfg(target_vendor = "apple")]
pub fn id() -> Vec<u8> {
    let mut id = vec![0_u8; 64];
    let name = c"kern.bootsessionuuid".as_ptr();
    let mut length = id.len();
    // SAFETY: the name is terminated, the buffer holds `length` bytes, and nothing is set.
    let code = unsafe {
        libc::sysctlbyname(name, id.as_mut_ptr().cast(), &raw mut length, std::ptr::null_mut(), 0)
    };
    id.truncate(if code == 0 { length } else { 0 });
    id
}

/// Windows keeps a boot counter.
#[cfg(windows)]
pub fn id() -> Vec<u8> {
    use windows_sys::Win32::System::Registry::{
        HKEY_LOCAL_MACHINE, RRF_RT_REG_DWORD, RegGetValueW,
    };
    use windows_sys::w;

    let key = w!(
        r"SYSTEM\CurrentControlSet\Control\Session Manager\Memory Management\PrefetchParameters"
    );
    let mut id = 0_u32;
    let mut length = 4;
    let place = (&raw mut id).cast();
    let no_type = std::ptr::null_mut();
    // SAFETY: the names are terminated, and the buffer holds `length` bytes.
    let code = unsafe {
        RegGetValueW(
            HKEY_LOCAL_MACHINE,
            key,
            w!("BootId"),
            RRF_RT_REG_DWORD,
            no_type,
            place,
            &raw mut length,
        )
    };
    if code == 0 { id.to_le_bytes().to_vec() } else { Vec::new() }
}
