//! A closed-loop load generator and its measurements.

use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::{Meter, Result, Usage};

/// The fraction of a run excluded while caches and batch sizes settle.
const WARM_UP: f64 = 0.25;
const MAX_WARM_UP: Duration = Duration::from_secs(1);
/// Non-blocking operations yield to other callers after this many calls.
const YIELD_EVERY: u64 = 64;
/// An effectively infinite duration.
const NEVER: Duration = Duration::from_secs(86_400);

/// One operation that ended within the window.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Sample {
    nanoseconds: u64,
    /// The completion time, relative to the start of the window.
    at_ms: u32,
}

/// The measurements of one run.
pub struct Measured {
    /// The fastest first.
    samples: Vec<Sample>,
    window: Duration,
    /// Includes the warm-up, so that no operation is in flight at either end.
    usage: Usage,
    /// The number of operations that `usage` covers.
    all: u64,
}

/// The latency in microseconds below which `share` of the sorted samples stayed.
fn percentile(samples: &[Sample], share: f64) -> f64 {
    let at = (samples.len().saturating_sub(1) as f64 * share).round() as usize;
    samples.get(at).map_or(f64::NAN, |sample| sample.nanoseconds as f64 / 1000.0)
}

impl Measured {
    /// Reports throughput, latency and resource use, counting `rows` per operation.
    pub fn report(&self, rows: usize) -> Value {
        let counted = self.all as f64 * rows as f64;
        let mut report = self.usage.each(counted);
        report["counted"] = json!(counted);
        report["operations"] = json!(self.samples.len());
        report["per_second"] =
            json!((self.samples.len() * rows) as f64 / self.window.as_secs_f64());
        report["p50_us"] = json!(percentile(&self.samples, 0.5));
        report["p99_us"] = json!(percentile(&self.samples, 0.99));
        report
    }

    /// Also reports p99.9 and, for each time slice, its midpoint in seconds, operations per second,
    /// p50, p99 and p99.9.
    pub fn report_over_time(&self, slices: usize) -> Value {
        let seconds = self.window.as_secs_f64() / slices as f64;
        let mut sliced = vec![Vec::new(); slices];
        for sample in &self.samples {
            let slice = (f64::from(sample.at_ms) / 1000.0 / seconds) as usize;
            sliced[slice.min(slices - 1)].push(*sample);
        }
        let point = |(number, samples): (usize, &Vec<Sample>)| {
            let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|s| percentile(samples, s).round());
            let rate = (samples.len() as f64 / seconds).round();
            json!([(number as f64 + 0.5) * seconds, rate, p50, p99, p999])
        };
        let mut report = self.report(1);
        report["p999_us"] = json!(percentile(&self.samples, 0.999));
        report["longest_us"] = json!(percentile(&self.samples, 1.0));
        report["p99_over_p50"] =
            json!(percentile(&self.samples, 0.99) / percentile(&self.samples, 0.5));
        report["timeline"] = sliced.iter().enumerate().map(point).collect();
        report
    }
}

/// Runs each caller in a closed loop for `duration` after a warm-up. Measures the resource use of
/// `servers`, or of this process if there are none.
///
/// # Errors
/// The first error of any caller.
pub async fn closed_loop<C, F, Fut>(
    callers: Vec<C>,
    servers: &[u32],
    duration: Duration,
    act: F,
) -> Result<Measured>
where
    C: Send + 'static,
    F: Fn(C, u64) -> Fut + Clone + Send + 'static,
    Fut: Future<Output = Result<C>> + Send,
{
    let begin = Instant::now() + duration.mul_f64(WARM_UP).min(MAX_WARM_UP);
    run(callers, servers, begin..begin + duration, Arc::default(), act).await
}

/// The same for as long as `meanwhile` takes, without a warm-up.
///
/// # Errors
/// The first error of any caller, or that of `meanwhile`.
pub async fn closed_loop_during<C, F, Fut>(
    callers: Vec<C>,
    servers: &[u32],
    meanwhile: impl Future<Output = Result<()>>,
    act: F,
) -> Result<Measured>
where
    C: Send + 'static,
    F: Fn(C, u64) -> Fut + Clone + Send + 'static,
    Fut: Future<Output = Result<C>> + Send,
{
    let over = Arc::new(AtomicBool::new(false));
    let begin = Instant::now();
    let calls = run(callers, servers, begin..begin + NEVER, over.clone(), act);
    let meanwhile = async {
        let result = meanwhile.await;
        over.store(true, Ordering::Release);
        result
    };
    let (measured, result) = tokio::join!(calls, meanwhile);
    result?;
    let mut measured = measured?;
    measured.window = begin.elapsed();
    Ok(measured)
}

async fn run<C, F, Fut>(
    callers: Vec<C>,
    servers: &[u32],
    window: Range<Instant>,
    over: Arc<AtomicBool>,
    act: F,
) -> Result<Measured>
where
    C: Send + 'static,
    F: Fn(C, u64) -> Fut + Clone + Send + 'static,
    Fut: Future<Output = Result<C>> + Send,
{
    let begin = window.start;
    let end = window.end;
    let meter = Meter::start(servers);
    let mut tasks = tokio::task::JoinSet::new();
    let count = callers.len() as u64;
    for (number, mut caller) in callers.into_iter().enumerate() {
        let act = act.clone();
        let over = over.clone();
        tasks.spawn(async move {
            let mut seen = Vec::new();
            let mut turn = number as u64;
            loop {
                let started = Instant::now();
                if started >= end || over.load(Ordering::Acquire) {
                    return crate::Result::Ok((seen, turn / count));
                }
                caller = act(caller, turn).await?;
                let ended = Instant::now();
                if (begin..=end).contains(&ended) {
                    let nanoseconds = (ended - started).as_nanos() as u64;
                    seen.push(Sample { nanoseconds, at_ms: (ended - begin).as_millis() as u32 });
                }
                turn += count;
                if (turn / count).is_multiple_of(YIELD_EVERY) {
                    tokio::task::yield_now().await;
                }
            }
        });
    }
    let mut ended = Vec::new();
    while let Some(one) = tasks.join_next().await {
        ended.push(one??);
    }
    let usage = meter.read();
    let all = ended.iter().map(|(_, turns)| turns).sum();
    let mut samples: Vec<_> = ended.into_iter().flat_map(|(seen, _)| seen).collect();
    samples.sort_unstable();
    Ok(Measured { samples, window: end - begin, usage, all })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalls_appear_in_their_slice_and_usage_covers_all_operations() {
        let sample = |n: u32| Sample {
            nanoseconds: if n < 990 { 1000 } else { 50_000 },
            at_ms: if n < 990 { n } else { 2500 },
        };
        let measured = Measured {
            samples: (0..1000).map(sample).collect(),
            window: Duration::from_secs(3),
            usage: Usage::from_json(&json!({"cpu_us": 2500.0})),
            all: 1250,
        };
        let report = measured.report_over_time(3);
        assert_eq!((&report["p50_us"], &report["p999_us"]), (&json!(1.0), &json!(50.0)));
        assert_eq!(report["cpu_us"], 2.0);
        let slices = json!([
            [0.5, 990.0, 1.0, 1.0, 1.0],
            [1.5, 0.0, null, null, null],
            [2.5, 10.0, 50.0, 50.0, 50.0]
        ]);
        assert_eq!(report["timeline"], slices);
    }
}
