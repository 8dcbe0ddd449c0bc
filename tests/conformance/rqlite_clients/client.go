// Exercises gorqlite and its database/sql driver. run.py describes the protocol.
package main

import (
	"database/sql"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rqlite/gorqlite"
	_ "github.com/rqlite/gorqlite/stdlib"
)

func must[T any](value T, err error) T {
	equal(err, nil)
	return value
}

func equal[T comparable](actual, expected T) {
	if actual != expected {
		log.Panicf("expected %v, got %v", expected, actual)
	}
}

func statement(query string, arguments ...any) gorqlite.ParameterizedStatement {
	return gorqlite.ParameterizedStatement{Query: query, Arguments: arguments}
}

func sorted(addresses []string) string {
	return fmt.Sprint(slices.Sorted(slices.Values(addresses)))
}

type row struct {
	name  string
	score float64
	seen  time.Time
}

func check(url string, addresses []string) {
	db := must(gorqlite.Open(url))
	defer db.Close()
	equal(sorted(must(db.Peers())), sorted(addresses))
	equal(slices.Contains(addresses, must(db.Leader())), true)

	must(db.WriteOne("CREATE TABLE go (name TEXT UNIQUE, score REAL, seen DATETIME)"))
	expected := row{"Zoë's 東京 & 100%", 2.75, time.Date(2026, 3, 1, 12, 30, 5, 0, time.UTC)}
	insert := statement("INSERT INTO go VALUES (?, ?, ?)", expected.name, expected.score, expected.seen)
	written := must(db.WriteOneParameterized(insert))
	equal(written.LastInsertID, 1)
	equal(written.RowsAffected, 1)

	undone := statement("INSERT INTO go (name) VALUES ('undone')")
	_, err := db.WriteParameterized([]gorqlite.ParameterizedStatement{undone, insert})
	equal(strings.Contains(fmt.Sprint(err), "UNIQUE constraint failed: go.name"), true)
	rows := must(db.QueryOne("SELECT * FROM go"))
	equal(rows.NumRows(), 1)
	rows.Next()
	var actual row
	equal(rows.Scan(&actual.name, &actual.score, &actual.seen), nil)
	equal(actual, expected)

	mixed := must(db.Request([]string{"INSERT INTO go (name) VALUES ('a')", "SELECT * FROM go"}))
	equal(mixed[0].Write.LastInsertID, 2)
	equal(mixed[1].Query.NumRows(), 2)

	// Without discovery, requests go to this node even if it is a follower.
	pool := must(sql.Open("rqlite", url+"?disableClusterDiscovery=true&level=linearizable"))
	defer pool.Close()
	equal(must(must(pool.Exec("UPDATE go SET score = ?", 1.5)).RowsAffected()), 2)

	must(db.QueueOne("INSERT INTO go (name) VALUES ('queued')"))
	for count := 0; count != 3; time.Sleep(20 * time.Millisecond) {
		equal(pool.QueryRow("SELECT count(*) FROM go").Scan(&count), nil)
	}
	must(db.WriteOne("DROP TABLE go"))
}

func main() {
	prefix, addresses := "http://"+os.Args[1]+":"+os.Args[2]+"@", os.Args[3:]
	for _, address := range addresses {
		check(prefix+address, addresses)
	}

	db := must(gorqlite.Open(prefix + addresses[0]))
	for number := 0; ; number++ {
		insert := statement("INSERT INTO writes VALUES ('gorqlite', ?)", number)
		if _, err := db.WriteOneParameterized(insert); err != nil {
			log.Println(number, err)
			time.Sleep(50 * time.Millisecond)
		} else {
			fmt.Println(number)
		}
	}
}
