//! Forbids file creation with seccomp, which unlike permissions also applies to root.

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_K, BPF_LD, BPF_RET, BPF_W, sock_filter};

/// Kills the process (`SIGSYS`) if this thread or one that it spawns tries to create a file or
/// directory, or open a file for writing
/// (<https://docs.kernel.org/userspace-api/seccomp_filter.html>).
pub fn forbid_files() {
    let op = |code: u32, k: u32, jt, jf| sock_filter { code: code as u16, jt, jf, k };
    let load = |offset| op(BPF_LD | BPF_W | BPF_ABS, offset, 0, 0);
    let unless_call =
        |call: libc::c_long, skip| op(BPF_JMP | BPF_JEQ | BPF_K, call as u32, 0, skip);
    let allow = op(BPF_RET | BPF_K, libc::SECCOMP_RET_ALLOW, 0, 0);
    let kill = op(BPF_RET | BPF_K, libc::SECCOMP_RET_KILL_PROCESS, 0, 0);
    // Each open call is paired with the position of its flags argument.
    #[cfg(target_arch = "x86_64")]
    let (older_makes, older_opens) = ([libc::SYS_mkdir, libc::SYS_creat], [(libc::SYS_open, 1)]);
    #[cfg(not(target_arch = "x86_64"))]
    let (older_makes, older_opens) = ([], []);

    let mut program = vec![load(0)];
    for call in [libc::SYS_mkdirat, libc::SYS_memfd_create].into_iter().chain(older_makes) {
        program.extend([unless_call(call, 1), kill]);
    }
    for (call, flags) in [(libc::SYS_openat, 2)].into_iter().chain(older_opens) {
        let writes = (libc::O_CREAT | libc::O_WRONLY | libc::O_RDWR).cast_unsigned();
        let low_half = 16 + 8 * flags + if cfg!(target_endian = "big") { 4 } else { 0 };
        let unless_it_writes = op(BPF_JMP | BPF_JSET | BPF_K, writes, 0, 1);
        program.extend([unless_call(call, 4), load(low_half), unless_it_writes, kill, allow]);
    }
    program.push(allow);
    let program = libc::sock_fprog { len: program.len() as u16, filter: program.as_mut_ptr() };
    // SAFETY: the first takes numbers, the second a program, which it copies.
    let codes = unsafe {
        let (yes, unused): (libc::c_ulong, libc::c_ulong) = (1, 0);
        let mode = libc::c_ulong::from(libc::SECCOMP_MODE_FILTER);
        [
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, yes, unused, unused, unused),
            libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program),
        ]
    };
    assert_eq!(codes, [0, 0], "no filter: {}", std::io::Error::last_os_error());
}
