//! [`text`]: the Prometheus text exposition format, version 0.0.4.

use std::fmt::Write;

use super::samples::{PROBLEMS, SERVING, Sample, Value};
use crate::problem::ProblemCode;

/// Formats samples for Prometheus.
pub fn text(samples: &[Sample]) -> String {
    let mut out = String::with_capacity(samples.len() * 160);
    let mut last = "";
    for sample in samples {
        let Sample { name, help, labels, value } = sample;
        if *name != last {
            let kind = match value {
                Value::Gauge(_) => "gauge",
                Value::Counter(_) => "counter",
                Value::Histogram(_) => "histogram",
            };
            line(&mut out, format_args!("# HELP {name} {help}"));
            line(&mut out, format_args!("# TYPE {name} {kind}"));
            last = name;
        }
        let labels: Vec<_> =
            labels.iter().map(|(key, value)| format!("{key}=\"{}\"", escaped(value))).collect();
        let labels = labels.join(",");
        match value {
            Value::Gauge(value) => line(&mut out, format_args!("{name}{{{labels}}} {value}")),
            Value::Counter(value) => line(&mut out, format_args!("{name}{{{labels}}} {value}")),
            Value::Histogram(buckets) => {
                let mut upto = 0;
                for (bound, count) in buckets.iter() {
                    upto += count;
                    let bound = if bound.is_finite() { bound.to_string() } else { "+Inf".into() };
                    line(&mut out, format_args!("{name}_bucket{{{labels},le=\"{bound}\"}} {upto}"));
                }
                line(&mut out, format_args!("{name}_sum{{{labels}}} {}", buckets.sum()));
                line(&mut out, format_args!("{name}_count{{{labels}}} {upto}"));
            }
        }
    }
    out
}

/// Does to a node's [`text`] what `Status::set_not_serving` does to its status.
pub fn with_not_serving(text: &str) -> String {
    let last_label = format!("code=\"{}\"}}", ProblemCode::NotServing.as_str());
    let mut out = String::with_capacity(text.len());
    for old in text.lines() {
        let (series, value) = old.rsplit_once(' ').unwrap_or((old, ""));
        let value = match series.split_once('{') {
            Some((SERVING, _)) => "0",
            Some((PROBLEMS, labels)) if labels.ends_with(&last_label) => "1",
            _ => value,
        };
        line(&mut out, format_args!("{series} {value}"));
    }
    out
}

fn line(out: &mut String, line: std::fmt::Arguments<'_>) {
    // Writing to a `String` cannot fail.
    let _ = writeln!(out, "{line}");
}

/// Escapes a label value.
fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::metrics::Histogram;

    #[test]
    fn a_lost_owner_changes_only_the_two_samples_that_say_so() {
        let metrics = |serving, not_serving| {
            let sample = |name, code: Option<&str>, value| {
                let labels = [("node", Some("a {node}")), ("code", code)].into_iter();
                let labels = labels.filter_map(|(key, text)| Some((key, text?.to_owned())));
                Sample {
                    name,
                    help: "Helps.",
                    labels: labels.collect(),
                    value: Value::Gauge(value),
                }
            };
            text(&[
                sample(SERVING, None, serving),
                sample("quorumlite_leader", None, 1.0),
                sample(PROBLEMS, Some("NOT_SERVING"), not_serving),
                sample(PROBLEMS, Some("LOW_SPACE"), 0.0),
            ])
        };
        assert_eq!(with_not_serving(&metrics(1.0, 0.0)), metrics(0.0, 1.0));
    }

    #[test]
    fn each_metric_has_one_header_and_cumulative_buckets() {
        let sample = |name, node: &str, value| Sample {
            name,
            help: "Helps.",
            labels: vec![("node", node.to_owned())],
            value,
        };
        let syncs = Histogram::default();
        syncs.record(Duration::from_micros(300));
        syncs.record(Duration::from_secs(60));
        let samples = [
            sample("a", "n1", Value::Gauge(0.5)),
            sample("a", "say \"n2\"\\\n", Value::Gauge(-2.0)),
            sample("b_total", "n1", Value::Counter(u64::MAX)),
            sample("c_seconds", "n1", Value::Histogram(syncs.buckets())),
        ];
        let text = text(&samples);
        let expected = "# HELP a Helps.\n# TYPE a gauge\na{node=\"n1\"} 0.5\n\
                        a{node=\"say \\\"n2\\\"\\\\\\n\"} -2\n\
                        # HELP b_total Helps.\n# TYPE b_total counter\n\
                        b_total{node=\"n1\"} 18446744073709551615\n\
                        # HELP c_seconds Helps.\n# TYPE c_seconds histogram\n\
                        c_seconds_bucket{node=\"n1\",le=\"0.0001\"} 0\n";
        assert!(text.starts_with(expected), "{text}");
        assert!(text.contains("c_seconds_bucket{node=\"n1\",le=\"0.0005\"} 1\n"), "{text}");
        assert!(text.contains("c_seconds_bucket{node=\"n1\",le=\"10\"} 1\n"), "{text}");
        let end = "c_seconds_bucket{node=\"n1\",le=\"+Inf\"} 2\n\
                   c_seconds_sum{node=\"n1\"} 60.0003\nc_seconds_count{node=\"n1\"} 2\n";
        assert!(text.ends_with(end), "{text}");
    }
}
