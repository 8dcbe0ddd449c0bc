// Usage: calls SQL. test_single_row.py describes the output.
package main

import (
	"database/sql"
	"fmt"
	"os"

	_ "github.com/mattn/go-sqlite3"
)

func main() {
	db, err := sql.Open("sqlite3", "app.db?_foreign_keys=on")
	if err != nil {
		panic(err)
	}
	defer db.Close()
	var value int
	if err := db.QueryRow(os.Args[1]).Scan(&value); err != nil {
		fmt.Println("QueryRow:", err)
	} else {
		fmt.Println("QueryRow:", value)
	}
}
