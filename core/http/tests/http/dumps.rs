//! Dumps and loads that would silently do nothing.

use crate::support::Server;

#[tokio::test(flavor = "multi_thread")]
async fn a_load_of_nothing_is_refused() {
    let server = Server::start().await;
    for body in [
        "",
        "\u{feff}\r\n",
        "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCOMMIT;\n",
        "BEGIN TRANSACTION;\nCREATE TABLE t(a);\nROLLBACK; -- due to errors\n",
        // `curl -d` removes the line ends.
        "-- MondayBEGIN TRANSACTION;CREATE TABLE t(a);COMMIT;",
        "CREATE TABLE t(a);-- rowsINSERT INTO t VALUES(1);",
    ] {
        let reply = server.request("POST", "/db/load").body(body).send().await;
        let outcome = (reply.status, reply.header("x-quorumlite-code"));
        assert_eq!(outcome, (400, Some("SQL_EMPTY")), "{body:?}");
    }
    assert!(server.node.query("SELECT 1 FROM sqlite_schema", ()).await.unwrap().is_empty());
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_of_a_misspelled_table_is_refused() {
    let server = Server::start().await;
    server.node.execute("CREATE TABLE shelf(a)", ()).await.unwrap();
    for tables in ["shlef", "shelf,shlef"] {
        let reply = server.get(&format!("/db/backup?fmt=sql&tables={tables}")).await;
        assert_eq!(reply.status, 400, "{reply:?}");
        assert!(reply.text().contains("no table or view matches \"shlef\""), "{reply:?}");
    }
    assert_eq!(server.get("/db/backup?fmt=sql&tables=SHELF").await.status, 200);
    server.close().await;
}
