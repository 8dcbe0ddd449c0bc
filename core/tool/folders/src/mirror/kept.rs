//! [`Kept`]: sets aside the files that may have data which the cluster never had.

use std::ffi::OsStr;
use std::io;
use std::path::PathBuf;

use quorumlite::tool::files::{FILES_TARGET, RESERVED_SUFFIX};

use crate::directory::Directory;
use crate::replica::KEPT;
use crate::stat;

/// Only the user of `run` may see what is kept, since a web server may serve the root.
const PRIVATE: u32 = 0o700;

/// The files of one pass. They are reported when this is dropped.
#[derive(Default)]
pub(super) struct Kept {
    /// Names the folder of this pass, in milliseconds since 1970.
    time: Option<i64>,
    /// Where the first one was, and where it is now.
    first: Option<(PathBuf, PathBuf)>,
    count: usize,
}

impl Kept {
    /// Moves `name` in `parent` to the same path below the folder of this pass in `root`.
    pub(super) fn add(
        &mut self,
        root: &Directory,
        parent: &Directory,
        name: &OsStr,
    ) -> io::Result<()> {
        let time = self.time.get_or_insert_with(|| stat::now() / 1_000_000).to_string();
        let below = parent.path.strip_prefix(&root.path).unwrap_or("".as_ref());
        let mut target = root.create_folder(KEPT.as_ref(), PRIVATE)?;
        for part in std::iter::once(time.as_ref()).chain(below) {
            target = target.create_folder(part, PRIVATE)?;
        }
        let kept = match parent.rename(name, &target, name) {
            Ok(()) => target.path.join(name),
            // It is on a volume that is mounted within the root.
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                let beside = parent
                    .create_folder(format!(".kept-{time}{RESERVED_SUFFIX}").as_ref(), PRIVATE)?;
                parent.rename(name, &beside, name)?;
                beside.path.join(name)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        self.first.get_or_insert((parent.path.join(name), kept));
        self.count += 1;
        Ok(())
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        let Some((original, kept)) = &self.first else { return };
        let others = match self.count {
            1 => String::new(),
            count => format!(", with {} more", count - 1),
        };
        tracing::warn!(
            target: FILES_TARGET,
            "{} was not the cluster's file, and was set aside as {}{others}. It was changed while \
             this machine was not active, or just before it crashed",
            original.display(),
            kept.display()
        );
    }
}
