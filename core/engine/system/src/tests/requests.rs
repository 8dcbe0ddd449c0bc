//! Request IDs: a retry gets the first result, and never runs.

use quorumlite_base::error::{ConflictCause, Error, ErrorCode};
use quorumlite_base::statement::Rows;
use quorumlite_base::value::Value;

use super::*;

fn request(client: u128, sequence: u64, acked_below: u64) -> Receipt {
    Receipt { id: Some(RequestId::new(client, sequence, acked_below)), ..Receipt::default() }
}

fn returning(values: Vec<Value>, index: u64) -> CommandResult {
    let rows = Rows::new(values.iter().map(|_| "a".to_owned()).collect::<Vec<_>>(), vec![values]);
    Ok(vec![ExecuteResult { rows, index, rows_affected: 1, ..Default::default() }])
}

#[test]
fn a_retry_returns_the_original_result_or_error_after_a_restart() {
    let mut r = Replica::new();
    let values = vec![Value::Null, 7.into(), 0.5.into(), "é".into(), Value::Blob(vec![0])];
    let first = r.write_as(request(1, 1, 0), returning(values, 1)).unwrap();
    r.write_as(request(1, 2, 0), Err(Error::new(ErrorCode::ConfigInvalid, "why"))).unwrap_err();
    r.reopen();
    assert_eq!(r.write(request(1, 1, 0)).unwrap(), first);
    let error = r.write(request(1, 2, 0)).unwrap_err();
    assert_eq!(
        (error.code().as_str(), error.message(), error.index()),
        ("CONFIG_INVALID", "why", Some(2))
    );
    assert_eq!(r.runs, 1);
}

#[test]
fn a_duplicate_within_one_commit_waits_for_the_next() {
    let r = Replica::new();
    let mut lookups = Lookups::new(&r.database, r.name, 0);
    assert!(matches!(lookups.add(&request(1, 1, 0)), Ok(Lookup::New)));
    assert!(matches!(lookups.add(&request(1, 1, 0)), Ok(Lookup::Repeated)));
}

#[test]
fn an_acknowledged_request_id_expires_even_if_it_has_never_arrived() {
    let mut r = Replica::new();
    for (sequence, acked_below) in [(1, 0), (3, 0), (4, 3)] {
        r.write(request(1, sequence, acked_below)).unwrap();
    }
    r.reopen();
    let codes = [1, 2, 3].map(|sequence| code(r.write(request(1, sequence, 0))));
    assert_eq!(
        (codes, r.runs),
        (["EXPIRED_IDENTITY", "EXPIRED_IDENTITY", "ok"].map(String::from), 3)
    );
}

#[test]
fn a_large_result_is_dropped_but_its_write_never_runs_again() {
    let mut r = Replica::new();
    r.write_as(request(1, 1, 0), returning(vec![Value::Blob(vec![0; 9000])], 1)).unwrap();
    let again = r.write(request(1, 1, 0)).unwrap_err();
    assert_eq!((again.code().as_str(), again.index(), r.runs), ("RESULT_DROPPED", Some(1), 1));
}

#[test]
fn the_least_recently_used_client_is_evicted() {
    let mut r = Replica::new();
    for (client, sequence) in
        [(1, 1), (2, 1), (1, 2)].into_iter().chain((3..=10_001).map(|number| (number, 1)))
    {
        r.write(request(client, sequence, 0)).unwrap();
    }
    r.reopen();
    assert_eq!(r.write(request(1, 1, 0)).unwrap()[0].last_insert_rowid, 1);
    assert_eq!(r.write(request(2, 1, 0)).unwrap()[0].last_insert_rowid, 10_003);
}

#[test]
fn a_refusal_settles_only_a_request_without_an_outcome() {
    let mut r = Replica::new();
    r.write(request(1, 1, 0)).unwrap();
    let action = Some(Action::Refuse((&Error::conflict(ConflictCause::NotApplied, "")).into()));
    for (sequence, outcome) in [(1, "ok"), (2, "CONFLICT")] {
        let receipt = request(1, sequence, 0);
        let refusal = Command { id: receipt.id, action: action.clone(), ..Command::default() };
        assert_eq!([code(r.command_with(refusal)), code(r.write(receipt))], [outcome; 2]);
    }
    assert!(r.write(request(1, 2, 0)).unwrap_err().has_cause(ConflictCause::NotApplied));
}

#[test]
fn the_clients_of_a_device_share_one_limit_and_never_run_a_write_twice() {
    let mut r = Replica::new();
    r.write(request(1, 1, 0)).unwrap();
    let of_device = |client: u128, sequence| request(7 << 64 | client, sequence, 0);
    for client in 0..20 {
        let mut receipts = Vec::new();
        for sequence in 1..=1000 {
            of_device(client, sequence).append_to(&mut receipts);
        }
        r.commit(Commits { receipts: receipts.into(), ..Commits::default() });
        if client == 10 {
            r.reopen();
        }
    }
    let retries = [of_device(0, 1), of_device(4, 96), of_device(4, 97), request(1, 1, 0)];
    assert_eq!(
        retries.map(|request| code(r.write(request))),
        ["EXPIRED_IDENTITY", "EXPIRED_IDENTITY", "ok", "ok"]
    );
    assert_eq!(r.runs, 1);
}
