<?php
// Usage: calls.php SQL. test_single_row.py describes the output.

$sql = $argv[1];
$calls = [
    "fetch" => fn($pdo, $db) => $pdo->query($sql)->fetch()[0],
    "fetchColumn" => fn($pdo, $db) => $pdo->query($sql)->fetchColumn(),
    "fetchAll" => fn($pdo, $db) => $pdo->query($sql)->fetchAll()[0][0],
    "fetch in a transaction" => function ($pdo, $db) use ($sql) {
        $pdo->beginTransaction();
        $value = $pdo->query($sql)->fetch()[0];
        $pdo->commit();
        return $value;
    },
    "querySingle" => fn($pdo, $db) => $db->querySingle($sql),
    "querySingle in a transaction" => function ($pdo, $db) use ($sql) {
        $db->exec("BEGIN");
        $value = $db->querySingle($sql);
        $db->exec("COMMIT");
        return $value;
    },
];
foreach ($calls as $name => $call) {
    $pdo = new PDO("sqlite:app.db");
    $pdo->exec("PRAGMA foreign_keys = ON");
    $db = new SQLite3("app.db");
    $db->enableExceptions(true);
    $db->exec("PRAGMA foreign_keys = ON");
    try {
        $result = $call($pdo, $db);
    } catch (Exception $error) {
        $result = $error->getMessage();
    }
    echo "$name: $result\n";
    unset($pdo, $db, $error);
}
