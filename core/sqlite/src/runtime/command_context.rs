//! [`CommandContext`]: the clock and the random seed of the command being applied.

use crate::runtime::context;
use crate::runtime::context::{CommandState, Scoped};
use crate::runtime::generator::Generator;

/// The leader's inputs that make a command deterministic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CommandContext {
    /// Microseconds since 1970-01-01 UTC; what `'now'` means while the command is applied.
    pub timestamp_us: i64,
    /// The seed of `random()` and `randomblob()`.
    pub seed: u64,
}

/// Makes `context` this thread's clock and source of randomness.
///
/// Enter it once per command. Entering per statement would repeat the same random numbers.
pub(crate) fn enter(context: CommandContext) -> Scoped<Option<CommandState>> {
    let active = CommandState {
        timestamp_us: context.timestamp_us,
        generator: Generator::from_seed(context.seed),
        ordinals: 0,
    };
    context::scoped(|c| &c.command, Some(active))
}

/// Whether a command is being applied on this thread.
pub(crate) fn is_active() -> bool {
    context::with(|c| c.command.get()).is_some()
}

/// The time of the command being applied, in microseconds since 1970, if there is one.
pub(crate) fn timestamp_us() -> Option<i64> {
    context::with(|c| c.command.get()).map(|active| active.timestamp_us)
}

/// The current command's timestamp and the next value of its counter, which starts at 0.
pub(crate) fn next_ordinal() -> Option<(i64, u64)> {
    let mut active = context::with(|c| c.command.get())?;
    let ordinal = active.ordinals;
    active.ordinals += 1;
    context::with(|c| c.command.set(Some(active)));
    Some((active.timestamp_us, ordinal))
}

/// Fills `bytes` from the generator of the command being applied; false if there is none.
pub(crate) fn fill_random(bytes: &mut [u8]) -> bool {
    let Some(mut active) = context::with(|c| c.command.get()) else { return false };
    for chunk in bytes.chunks_mut(8) {
        let word = active.generator.next().to_le_bytes();
        chunk.copy_from_slice(&word[..chunk.len()]);
    }
    context::with(|c| c.command.set(Some(active)));
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guards_nest_and_end() {
        assert_eq!(timestamp_us(), None);
        let outer = enter(CommandContext { timestamp_us: 1, seed: 1 });
        {
            let _inner = enter(CommandContext { timestamp_us: 2, seed: 2 });
            assert_eq!(timestamp_us(), Some(2));
        }
        assert_eq!(timestamp_us(), Some(1));
        drop(outer);
        assert!(!is_active());
        assert!(!fill_random(&mut [0; 8]));
    }
}
