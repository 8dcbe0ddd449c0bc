//! The names of users and groups, which mean the same on several machines where their IDs may not.
//!
//! An account without a name is written as its ID, as `chown` accepts it. The functions may block,
//! because the system can ask a directory server. A static program knows only `/etc/passwd` and
//! `/etc/group`.

use std::ffi::{CStr, CString, c_char, c_int};
use std::mem::MaybeUninit;

/// A group's record lists all of its members.
const MAX_RECORD_BYTES: usize = 16 << 20;

/// Whether this process runs as root, and so may give files away.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// The name of the user `id`, or else that number.
pub fn user_name(id: u32) -> String {
    // SAFETY: that is such a function, and the name in its record is a C string.
    unsafe { look_up(libc::getpwuid_r, id, |user| text(user.pw_name)) }
        .unwrap_or_else(|| id.to_string())
}

/// The name of the group `id`, or else that number.
pub fn group_name(id: u32) -> String {
    // SAFETY: as in `user_name`.
    unsafe { look_up(libc::getgrgid_r, id, |group| text(group.gr_name)) }
        .unwrap_or_else(|| id.to_string())
}

/// The ID for a result of [`user_name`], or `None` if this machine has no such user.
pub fn user_id(name: &str) -> Option<u32> {
    let key = CString::new(name).ok()?;
    // SAFETY: that is such a function, and its key outlives the call.
    unsafe { look_up(libc::getpwnam_r, key.as_ptr(), |user| Some(user.pw_uid)) }
        .or_else(|| parse_id(name))
}

/// The ID for a result of [`group_name`], or `None` if this machine has no such group.
pub fn group_id(name: &str) -> Option<u32> {
    let key = CString::new(name).ok()?;
    // SAFETY: as in `user_id`.
    unsafe { look_up(libc::getgrnam_r, key.as_ptr(), |group| Some(group.gr_gid)) }
        .or_else(|| parse_id(name))
}

/// To `chown`, the highest number means no change.
fn parse_id(text: &str) -> Option<u32> {
    text.parse().ok().filter(|id| *id != u32::MAX)
}

type LookUp<Key, Record> =
    unsafe extern "C" fn(Key, *mut Record, *mut c_char, usize, *mut *mut Record) -> c_int;

/// # Safety
/// `function` must behave like `getpwuid_r`, and `key` must be valid for it.
unsafe fn look_up<Key: Copy, Record, T>(
    function: LookUp<Key, Record>,
    key: Key,
    read: impl FnOnce(&Record) -> Option<T>,
) -> Option<T> {
    let mut record = MaybeUninit::uninit();
    let mut texts = vec![0; 4096];
    let mut found = std::ptr::null_mut();
    // SAFETY: the buffer has the length that is passed with it. `found` is null or points to
    // `record`, whose strings are in `texts`.
    unsafe {
        while function(key, record.as_mut_ptr(), texts.as_mut_ptr(), texts.len(), &raw mut found)
            == libc::ERANGE
            && texts.len() < MAX_RECORD_BYTES
        {
            texts.resize(2 * texts.len(), 0);
        }
        found.as_ref().and_then(read)
    }
}

/// # Safety
/// `name` must be a C string.
unsafe fn text(name: *const c_char) -> Option<String> {
    // SAFETY: see above.
    unsafe { CStr::from_ptr(name) }.to_str().ok().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_survives_the_way_through_its_name() {
        assert_eq!(user_name(0), "root");
        assert_eq!((user_name(54321), group_name(54321)), ("54321".into(), "54321".into()));
        for id in [0, 1, 54321] {
            assert_eq!((user_id(&user_name(id)), group_id(&group_name(id))), (Some(id), Some(id)));
        }
        for name in ["", "no such account", "a\0b", "4294967295"] {
            assert_eq!((user_id(name), group_id(name)), (None, None), "{name}");
        }
    }
}
