//! Decides whether the owner of a symbolic link may write its target. Without that check, whoever
//! can create a link in a place could make the node change any file of the node's user.

use std::ffi::CString;
use std::fs::Metadata;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const WRITE: u32 = 0o2;
const SEARCH: u32 = 0o1;
const STICKY: u32 = 0o1000;
const MAX_GROUPS: usize = 1024;
const MAX_ACCOUNT_BYTES: usize = 16 << 10;

/// Whether the owner of `link` may write, create or replace `target`, which must be resolved. For
/// other users than that of this process, only the permission bits count.
pub(super) fn owner_may_write(link: &Path, target: &Path) -> bool {
    let found = link.symlink_metadata().ok().filter(Metadata::is_symlink);
    let Some(user) = found.map(|found| found.uid()) else { return false };
    // SAFETY: this call has no arguments and cannot fail.
    let own_user = unsafe { libc::geteuid() };
    if user == 0 || user == own_user && process_may_write(target) {
        return true;
    }
    let allows = |path: &Path, access| path.metadata().is_ok_and(|found| has(user, &found, access));
    let controls = |folder: &Path| {
        let is_shared = |found: Metadata| found.mode() & STICKY != 0 && found.uid() != user;
        allows(folder, WRITE | SEARCH) && !folder.metadata().is_ok_and(is_shared)
    };
    if !target.ancestors().skip(1).all(|folder| allows(folder, SEARCH)) {
        return false;
    }
    if target.is_dir() {
        return controls(target);
    }
    // A file that the node has created is private, and its link must stay valid.
    allows(target, WRITE) || target.parent().is_some_and(controls)
}

/// Whether this process may write `target`, or its folder if it is missing.
pub(super) fn process_may_write(target: &Path) -> bool {
    let existing = target.parent().filter(|_| !target.exists()).unwrap_or(target);
    let Ok(path) = CString::new(existing.as_os_str().as_bytes()) else { return false };
    // SAFETY: the path is a C string that outlives the call.
    unsafe { libc::access(path.as_ptr(), libc::W_OK) == 0 }
}

fn has(user: u32, file: &Metadata, access: u32) -> bool {
    let grants = |shift: u32| (file.mode() >> shift) & access == access;
    if file.uid() == user {
        return grants(6);
    }
    let group = grants(3);
    let others = grants(0);
    // Looking up a user can be slow.
    if group != others && is_member(user, file.gid()) { group } else { others }
}

fn is_member(user: u32, group: u32) -> bool {
    let mut account = std::mem::MaybeUninit::<libc::passwd>::uninit();
    let mut texts = vec![0; MAX_ACCOUNT_BYTES];
    let mut found = std::ptr::null_mut();
    let mut groups = [0_u32; MAX_GROUPS];
    let mut count = MAX_GROUPS as libc::c_int;
    // SAFETY: each buffer has the length that is passed with it. `found` is null or points to
    // `account`, whose name is in `texts`. A group ID has 32 bits, which are signed on Apple
    // systems.
    let code = unsafe {
        libc::getpwuid_r(user, account.as_mut_ptr(), texts.as_mut_ptr(), texts.len(), &mut found);
        let Some(found) = found.as_ref() else { return false };
        libc::getgrouplist(found.pw_name, found.pw_gid as _, groups.as_mut_ptr().cast(), &mut count)
    };
    code >= 0 && groups.iter().take(count as usize).any(|member_of| *member_of == group)
}
