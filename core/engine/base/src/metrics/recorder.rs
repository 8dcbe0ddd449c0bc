//! [`Exporter`]: exports to the recorder of the `metrics` crate, if the application has installed
//! one.

use std::cell::Cell;
use std::collections::{BTreeSet, HashMap};

use ::metrics::{IntoF64, Key, Label, Level, Metadata, Recorder, Unit, with_recorder};

use super::histogram::Buckets;
use super::samples::{SERVING, Sample, Value};

static METADATA: Metadata<'static> = Metadata::new("quorumlite", Level::INFO, Some(module_path!()));

/// Remembers a node's last exported values, since the recorder's counters take increments.
#[derive(Default)]
pub struct Exporter {
    counters: HashMap<&'static str, u64>,
    histograms: HashMap<&'static str, Buckets>,
    /// The gauges, with their labels, that had a value the last time.
    gauges: BTreeSet<(&'static str, Labels)>,
}

type Labels = Vec<(&'static str, String)>;

fn key(name: &'static str, labels: &Labels) -> Key {
    let labels: Vec<_> =
        labels.iter().map(|(key, value)| Label::new(*key, value.clone())).collect();
    Key::from_parts(name, labels)
}

/// Detects a recorder: the value is only converted if one is installed.
struct Probe<'a>(&'a Cell<bool>);

impl IntoF64 for Probe<'_> {
    fn into_f64(self) -> f64 {
        self.0.set(true);
        0.0
    }
}

impl Exporter {
    /// Reports the node as not serving yet. Returns whether a recorder is installed.
    pub fn begin(&mut self, node_id: &str) -> bool {
        let has_recorder = Cell::new(false);
        let key = key(SERVING, &vec![("node", node_id.to_owned())]);
        with_recorder(|recorder| {
            recorder.register_gauge(&key, &METADATA).set(Probe(&has_recorder))
        });
        has_recorder.get()
    }

    /// Whether anything has been exported.
    pub fn is_active(&self) -> bool {
        !self.gauges.is_empty()
    }

    /// Exports the changes since the last call. A gauge that no longer exists (for a removed
    /// member, or on a former leader) is set to NaN, so that its stale value does not look current.
    pub fn export(&mut self, samples: &[Sample]) {
        let before = std::mem::take(&mut self.gauges);
        with_recorder(|recorder| {
            for sample in samples.iter() {
                self.export_one(recorder, sample);
            }
            for (name, labels) in before.difference(&self.gauges) {
                recorder.register_gauge(&key(name, labels), &METADATA).set(f64::NAN);
            }
        });
    }

    /// The final export of a closed node. Clears all gauges except [`SERVING`].
    pub fn end(&mut self, mut samples: Vec<Sample>) {
        samples.retain(|sample| !matches!(sample.value, Value::Gauge(_)) || sample.name == SERVING);
        self.export(&samples);
    }

    fn export_one(&mut self, recorder: &dyn Recorder, sample: &Sample) {
        let Sample { name, help, labels, value } = sample;
        let key = key(name, labels);
        let unit = Some(match name.trim_end_matches("_total") {
            name if name.ends_with("_seconds") => Unit::Seconds,
            name if name.ends_with("_bytes") => Unit::Bytes,
            _ => Unit::Count,
        });
        match value {
            Value::Gauge(value) => {
                recorder.describe_gauge((*name).into(), unit, (*help).into());
                recorder.register_gauge(&key, &METADATA).set(*value);
                self.gauges.insert((name, labels.clone()));
            }
            Value::Counter(value) => {
                recorder.describe_counter((*name).into(), unit, (*help).into());
                let before = self.counters.insert(name, *value).unwrap_or(0);
                recorder.register_counter(&key, &METADATA).increment(value.saturating_sub(before));
            }
            Value::Histogram(buckets) => {
                recorder.describe_histogram((*name).into(), unit, (*help).into());
                let histogram = recorder.register_histogram(&key, &METADATA);
                let before = self.histograms.insert(name, buckets.clone()).unwrap_or_default();
                let mut longest = 0.0;
                for ((bound, count), (_, before)) in buckets.iter().zip(before.iter()) {
                    // Record each duration as its bucket's upper bound, or twice the last bound on
                    // overflow.
                    longest = if bound.is_finite() { bound } else { longest * 2.0 };
                    let new = count.saturating_sub(before);
                    if new > 0 {
                        histogram.record_many(longest, usize::try_from(new).unwrap_or(usize::MAX));
                    }
                }
            }
        }
    }
}
