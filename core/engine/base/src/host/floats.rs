//! [`StandardFloats`]: the default floating-point mode, whatever the application has loaded.
//!
//! Loading a library built with `-ffast-math` can make a thread flush subnormal numbers to zero,
//! and new threads inherit that mode. The leader runs the writes of all nodes, so its process would
//! store zero for another application's `x * 0.5`. Rust's own code assumes the default mode too, and
//! its standard library has no call that sets it.

use crate::host::locale::ThreadLocale;

/// Puts the current thread in the default IEEE 754 mode and the "C" locale until dropped.
pub struct StandardFloats {
    /// The previous mode, if it differed.
    before: Option<Modes>,
    _locale: ThreadLocale,
}

impl StandardFloats {
    pub fn new() -> StandardFloats {
        let before = Some(modes()).filter(|modes| modes & !FLAGS != STANDARD);
        if before.is_some() {
            set(STANDARD);
        }
        StandardFloats { before, _locale: ThreadLocale::standard() }
    }
}

impl Drop for StandardFloats {
    fn drop(&mut self) {
        if let Some(before) = self.before {
            set(before);
        }
    }
}

/// MXCSR: all exceptions masked, rounding to nearest, nothing flushed to zero.
#[cfg(target_arch = "x86_64")]
const STANDARD: Modes = 0x1F80;
/// The exception status bits, which are not part of the mode.
#[cfg(target_arch = "x86_64")]
const FLAGS: Modes = 0x3F;
#[cfg(target_arch = "x86_64")]
type Modes = u32;

#[cfg(target_arch = "x86_64")]
fn modes() -> Modes {
    let mut modes = 0;
    // SAFETY: the destination is valid for a four-byte write.
    unsafe {
        std::arch::asm!("stmxcsr [{}]", in(reg) &raw mut modes, options(nostack, preserves_flags));
    }
    modes
}

#[cfg(target_arch = "x86_64")]
fn set(modes: Modes) {
    // SAFETY: `modes` is a previous or the default value, so no reserved bit is set.
    unsafe {
        std::arch::asm!(
            "ldmxcsr [{}]",
            in(reg) &raw const modes,
            options(nostack, preserves_flags),
        );
    }
}

/// FPCR: the same.
#[cfg(target_arch = "aarch64")]
const STANDARD: Modes = 0;
#[cfg(target_arch = "aarch64")]
const FLAGS: Modes = 0;
#[cfg(target_arch = "aarch64")]
type Modes = u64;

#[cfg(target_arch = "aarch64")]
fn modes() -> Modes {
    let modes;
    // SAFETY: reads a register that every program may read.
    unsafe { std::arch::asm!("mrs {}, fpcr", out(reg) modes, options(nomem, nostack)) };
    modes
}

#[cfg(target_arch = "aarch64")]
fn set(modes: Modes) {
    // SAFETY: `modes` is a previous or the default value.
    unsafe { std::arch::asm!("msr fpcr, {}", in(reg) modes, options(nostack)) };
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
const STANDARD: Modes = 0;
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
const FLAGS: Modes = 0;
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
type Modes = u32;
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn modes() -> Modes {
    STANDARD
}
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn set(_: Modes) {}

#[cfg(all(test, any(target_arch = "x86_64", target_arch = "aarch64")))]
mod tests {
    use std::hint::black_box;

    use super::*;
    use crate::env::threads;

    /// What `-ffast-math` sets: results and operands that are subnormal are zero.
    const FAST: Modes = if cfg!(target_arch = "x86_64") { STANDARD | 0x8040 } else { 1 << 24 };

    fn half_of_the_smallest() -> f64 {
        black_box(f64::MIN_POSITIVE) * black_box(0.5)
    }

    #[test]
    fn spawned_threads_do_not_inherit_flush_to_zero() {
        let host = std::thread::spawn(|| {
            set(FAST);
            assert_eq!(half_of_the_smallest(), 0.0, "this processor has no such mode");
            let ours = threads::spawn("test", half_of_the_smallest).unwrap().join().unwrap();
            let here = {
                let _standard = StandardFloats::new();
                half_of_the_smallest()
            };
            (ours, here, half_of_the_smallest())
        });
        let (ours, here, after) = host.join().unwrap();
        assert!(ours > 0.0 && here > 0.0);
        assert_eq!(after, 0.0, "the application's mode is restored");
    }
}
