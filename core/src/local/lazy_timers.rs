//! [`LazyTimers`]: starts timers only for operations that outlast a short delay. Most transactions
//! end sooner, and a timer task for each would wake a thread every time.

use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;

const DELAY: Duration = Duration::from_millis(10);

/// An operation with a timeout.
pub(crate) trait Timed: Send + Sync + 'static {
    /// Called on the runtime, if the operation still exists after the delay.
    fn start_timer(self: Arc<Self>);
}

/// The operations of one handle that have no timer yet.
#[derive(Default)]
pub(crate) struct LazyTimers(Arc<Mutex<Vec<Weak<dyn Timed>>>>);

impl LazyTimers {
    pub(crate) fn add<T: Timed>(&self, operation: &Arc<T>, runtime: &env::Spawner) {
        let mut pending = self.0.lock();
        pending.push(Arc::<T>::downgrade(operation));
        if pending.len() == 1 {
            let pending = self.0.clone();
            runtime.spawn(async move {
                env::sleep(DELAY).await;
                let due = std::mem::take(&mut *pending.lock());
                due.iter().filter_map(Weak::upgrade).for_each(Timed::start_timer);
            });
        }
    }
}
