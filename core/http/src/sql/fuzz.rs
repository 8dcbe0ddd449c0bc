//! Property tests of the request parser.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use quorumlite::{Params, Value};

use super::body::Source;
use super::plan::Plan;
use super::values::{Conversion, Encoder};
use crate::error::ApiError;

const FRAGMENTS: &str = "SELECT |INSERT |PRAGMA |WITH |CREATE |TEMP |TRIGGER |BEGIN|END|ROLLBACK|\
    ;|;|'|\"|`|[|]|(|)|--|/*|*/|\n| |?|?2|?99999999999999999999|:a|@a|$|.|=|é|\u{feff}|\0";
const ARGUMENTS: &str = r#"1|-0|1e999|null|true|"x'0'"|"x'"|"x'é'"|"\ud800"|[]|[1,2]|[256]|[[1]]|{}|{"a":1}|{"a":{"real":"1"}}|{"blob":"*"}|{"integer":"1"}"#;

fn plan(bytes: Vec<u8>, is_text: bool, exact: bool, read_only: bool) -> Result<Plan, ApiError> {
    let encoder = Encoder { exact, as_rqlite: true, ..Encoder::default() };
    Plan::new(Source { bytes: bytes.into(), is_text }.parse(encoder)?, read_only)
}

fn some_of(choices: &'static str, max: usize) -> impl Strategy<Value = Vec<&'static str>> {
    prop::collection::vec(select(choices.split('|').collect::<Vec<_>>()), 0..=max)
}

/// Nearly valid bodies, with up to two bytes replaced.
fn bodies() -> impl Strategy<Value = Vec<u8>> {
    let element = (some_of(FRAGMENTS, 12), some_of(ARGUMENTS, 2)).prop_map(|(sql, arguments)| {
        let sql = serde_json::to_string(&sql.concat()).unwrap();
        if arguments.is_empty() { sql } else { format!("[{sql},{}]", arguments.join(",")) }
    });
    let edits = prop::collection::vec(any::<(Index, u8)>(), 0..3);
    (prop::collection::vec(element, 0..3), edits).prop_map(|(elements, edits)| {
        let mut body = format!("[{}]", elements.join(",")).into_bytes();
        for (index, byte) in edits {
            *index.get_mut(&mut body) = byte;
        }
        body
    })
}

fn values() -> impl Strategy<Value = Value> {
    prop_oneof![
        select(vec![Value::Null, "x'00'".into(), Value::Real(1.0), Value::Real(f64::NEG_INFINITY)]),
        any::<i64>().prop_map(Value::Integer),
        any::<f64>().prop_filter("not NaN", |real| !real.is_nan()).prop_map(Value::Real),
        any::<Vec<char>>().prop_map(|text| Value::Text(text.into_iter().collect())),
        any::<Vec<u8>>().prop_map(Value::Blob),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn every_body_gives_a_plan_or_a_400(
        body in prop_oneof![9 => bodies(), 1 => any::<Vec<u8>>()],
        is_text in prop::bool::weighted(0.1),
        exact in any::<bool>(),
        read_only in any::<bool>(),
    ) {
        match plan(body, is_text, exact, read_only) {
            Ok(plan) => {
                prop_assert!(!(read_only && plan.may_write()));
                prop_assert!(plan.steps.last().is_none_or(|(step, _)| step.is_last));
            }
            Err(error) => prop_assert_eq!(error.status.as_u16(), 400),
        }
    }

    #[test]
    fn exact_values_reach_their_statements_unchanged(
        values in prop::collection::vec(values(), 1..4),
    ) {
        let mut body = format!("[[\"{}\"", "SELECT ?, ';?';".repeat(values.len())).into_bytes();
        let encoder = Encoder { exact: true, ..Encoder::default() };
        for value in &values {
            body.push(b',');
            encoder.write(&mut body, value, Conversion::Date);
        }
        body.extend_from_slice(b"]]");
        let steps = plan(body, false, true, false).unwrap().steps;
        let bound: Vec<_> = steps.into_iter().map(|(_, statement)| statement.params).collect();
        let expected: Vec<_> = values.into_iter().map(|value| Params::from([value])).collect();
        prop_assert_eq!(bound, expected);
    }
}
