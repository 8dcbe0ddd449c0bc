//! A file system of its own whose writes a test can block, with `fsfreeze`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// How long a slow disk works between two freezes.
const THAWED_TIME: Duration = Duration::from_millis(10);

/// An ext4 file system on a loop device, unmounted when dropped.
pub struct FreezableDisk {
    path: PathBuf,
}

/// Blocks writes until it is dropped. Drop it before killing a process that uses the disk, because
/// a blocked process cannot exit.
pub struct Freeze {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl FreezableDisk {
    /// Returns `None` if this user cannot mount.
    pub fn mount(path: PathBuf) -> Option<FreezableDisk> {
        let image = path.with_extension("img");
        std::fs::create_dir_all(&path).expect("a mount point");
        std::fs::File::create(&image).and_then(|file| file.set_len(2 << 30)).expect("an image");
        let image_name = image.to_str().expect("UTF-8");
        let mounted = run("mkfs.ext4", &["-q", "-E", "lazy_journal_init=1"], &image)
            && run("mount", &["-o", "loop,noatime,noinit_itable", image_name], &path);
        if !mounted {
            quorumlite_base::testing::report_skipped("a disk that hangs (cannot mount ext4)");
            return None;
        }
        std::fs::remove_dir(path.join("lost+found")).expect("an empty folder");
        Some(FreezableDisk { path })
    }

    /// Blocks all writes, and lets the waiting ones through once in each `period`.
    pub fn freeze(&self, period: Duration) -> Freeze {
        let path = self.path.clone();
        let (stop, stopped) = channel();
        assert!(run("fsfreeze", &["--freeze"], &path));
        let thread = std::thread::spawn(move || {
            loop {
                let is_due = stopped.recv_timeout(period) == Err(RecvTimeoutError::Timeout);
                assert!(run("fsfreeze", &["--unfreeze"], &path));
                if !is_due {
                    return;
                }
                std::thread::sleep(THAWED_TIME);
                assert!(run("fsfreeze", &["--freeze"], &path));
            }
        });
        Freeze { stop: Some(stop), thread: Some(thread) }
    }
}

impl Drop for Freeze {
    fn drop(&mut self) {
        self.stop = None;
        self.thread.take().map(JoinHandle::join);
    }
}

impl Drop for FreezableDisk {
    fn drop(&mut self) {
        run("umount", &["--lazy"], &self.path);
    }
}

fn run(program: &str, options: &[&str], path: &Path) -> bool {
    let status = Command::new(program).args(options).arg(path).stdin(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}
