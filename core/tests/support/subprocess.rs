//! Runs a test in its own process, for tests that change or measure process-wide state.

use std::io::Write as _;
use std::process::{Command, Stdio};

const CHILD: &str = "QUORUMLITE_TEST_SUBPROCESS";

/// Runs `test`, the body of the test called `name`, in a child process.
pub fn run_in_subprocess(name: &str, test: impl FnOnce()) {
    if !ran_in_subprocess(name) {
        test();
    }
}

/// Reruns the calling test, `name`, in a child process. Returns true in the parent and false in the
/// child.
pub fn ran_in_subprocess(name: &str) -> bool {
    if std::env::var_os(CHILD).is_some() {
        return false;
    }
    let output = Command::new(std::env::current_exe().expect("this executable"))
        .args(["--exact", name, "--include-ignored", "--nocapture", "--test-threads=1"])
        .env(CHILD, "1")
        // glibc counts the freed blocks in a thread's cache as used, which would look like a leak.
        .env("GLIBC_TUNABLES", "glibc.malloc.tcache_count=0")
        .stdin(Stdio::null())
        .output()
        .expect("a process");
    let text = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(output.status.success(), "{name}: {}\n{}", output.status, text.join("\n"));
    assert!(text[0].contains("1 passed"), "{name} is the name of no test: {}", text[0]);
    print!("{}", text[0]);
    // Bypass output capture, so that skipped checks stay visible.
    let _ = std::io::stderr().write_all(&output.stderr);
    true
}
