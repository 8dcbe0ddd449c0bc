//! The current user, and [`Access`]: the Windows equivalent of modes 0600 and 0700.

use std::ffi::c_void;
use std::io;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::path::Path;
use std::ptr::null_mut;

use windows_sys::Win32::Foundation::{HANDLE, LocalFree};
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW, GetSecurityInfo,
    SDDL_REVISION_1, SE_KERNEL_OBJECT,
};
use windows_sys::Win32::Security::{
    GetTokenInformation, OWNER_SECURITY_INFORMATION, PSID, SECURITY_ATTRIBUTES, TOKEN_QUERY,
    TOKEN_USER, TokenUser,
};
use windows_sys::Win32::Storage::FileSystem::CreateDirectoryW;
use windows_sys::Win32::System::Threading::{
    GetCurrentProcess, OpenProcess, OpenProcessToken, PROCESS_QUERY_LIMITED_INFORMATION,
};

use super::system::{check_win32, wide};

/// Memory that the system has allocated for us.
struct Local(*mut c_void);

impl Drop for Local {
    fn drop(&mut self) {
        // SAFETY: it is null, or ours to free.
        unsafe { LocalFree(self.0) };
    }
}

/// A security descriptor for a new object.
pub struct Access(Local);

impl Access {
    /// Owned by the current user and accessible to no other.
    pub(crate) fn owner_only() -> io::Result<Access> {
        let current_user_sid = current_user_sid()?;
        Access::parse(&format!("O:{current_user_sid}D:P(A;;GA;;;{current_user_sid})"))
    }

    /// <https://learn.microsoft.com/windows/win32/secauthz/security-descriptor-string-format>
    fn parse(text: &str) -> io::Result<Access> {
        let text: Vec<u16> = text.encode_utf16().chain([0]).collect();
        let mut made = Local(null_mut());
        // SAFETY: the text is terminated, and the output pointer is valid.
        check_win32(unsafe {
            let parse = ConvertStringSecurityDescriptorToSecurityDescriptorW;
            parse(text.as_ptr(), SDDL_REVISION_1, &raw mut made.0, null_mut())
        })?;
        Ok(Access(made))
    }

    /// Attributes for the creating call, valid while `self` is alive.
    pub(crate) fn attributes(&self) -> SECURITY_ATTRIBUTES {
        let length = size_of::<SECURITY_ATTRIBUTES>() as u32;
        SECURITY_ATTRIBUTES { nLength: length, lpSecurityDescriptor: self.0.0, bInheritHandle: 0 }
    }
}

/// Creates a directory whose tree only this user, SYSTEM and administrators can access.
pub fn create_dir(path: &Path) -> io::Result<()> {
    let allowed =
        [&current_user_sid()?, "SY", "BA"].map(|who| format!("(A;OICI;FA;;;{who})")).concat();
    let access = Access::parse(&format!("D:P{allowed}"))?;
    let path = wide(path)?;
    // SAFETY: the name is terminated, and the attributes are valid during the call.
    check_win32(unsafe { CreateDirectoryW(path.as_ptr(), &access.attributes()) })
}

/// # Errors
/// `PermissionDenied` if another user owns the object.
pub(crate) fn check_owner(opened: &impl AsRawHandle) -> io::Result<()> {
    let mut owner = null_mut();
    let mut all = Local(null_mut());
    // SAFETY: the handle is open, and the output pointers are valid.
    let code = unsafe {
        GetSecurityInfo(
            opened.as_raw_handle(),
            SE_KERNEL_OBJECT,
            OWNER_SECURITY_INFORMATION,
            &raw mut owner,
            null_mut(),
            null_mut(),
            null_mut(),
            &raw mut all.0,
        )
    };
    if code != 0 {
        return Err(io::Error::from_raw_os_error(code.cast_signed()));
    }
    // SAFETY: `owner` points into `all`.
    if !owner.is_null() && unsafe { sid_to_string(owner) }? == current_user_sid()? {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::PermissionDenied, "it belongs to another user"))
}

/// Whether the process with this ID runs as the current user.
pub(crate) fn is_own_process(id: u32) -> io::Result<bool> {
    // SAFETY: the call takes no pointers.
    let process = unsafe { OpenProcess(PROCESS_QUERY_LIMITED_INFORMATION, 0, id) };
    if process.is_null() {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the handle is ours to close.
    let process = unsafe { OwnedHandle::from_raw_handle(process) };
    Ok(user_sid(process.as_raw_handle())? == current_user_sid()?)
}

fn current_user_sid() -> io::Result<String> {
    // SAFETY: the call has no preconditions.
    user_sid(unsafe { GetCurrentProcess() })
}

/// The user of `process`, such as `S-1-5-18`.
fn user_sid(process: HANDLE) -> io::Result<String> {
    // A TOKEN_USER and the identifier that it points to, which has 68 bytes at most.
    let mut token = null_mut();
    let mut user = [0_u64; 16];
    let mut length = 0;
    // SAFETY: the output pointers are valid, and the token is ours to close.
    unsafe {
        check_win32(OpenProcessToken(process, TOKEN_QUERY, &raw mut token))?;
        let _closed = OwnedHandle::from_raw_handle(token);
        let size = size_of_val(&user) as u32;
        let user = user.as_mut_ptr();
        check_win32(GetTokenInformation(token, TokenUser, user.cast(), size, &raw mut length))?;
        sid_to_string((*user.cast::<TOKEN_USER>()).User.Sid)
    }
}

/// # Safety
/// `user` points to a security identifier.
unsafe fn sid_to_string(user: PSID) -> io::Result<String> {
    let mut text = null_mut();
    // SAFETY: the caller guarantees a valid SID. The result is NUL-terminated and we own it.
    unsafe {
        check_win32(ConvertSidToStringSidW(user, &raw mut text))?;
        let _freed = Local(text.cast());
        let length = (0..).take_while(|at| *text.add(*at) != 0).count();
        Ok(String::from_utf16_lossy(std::slice::from_raw_parts(text, length)))
    }
}
