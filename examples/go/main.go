// Counts its runs in app.db, which a Quorumlite node replicates (docs/reference/applications.md).
package main

import (
	"cmp"
	"database/sql"
	"fmt"
	"log"
	"os"

	"github.com/mattn/go-sqlite3"
)

// loadQuorumlite adds the extension to the SQLite of this process. It must precede opening the file.
func loadQuorumlite() error {
	extension := cmp.Or(os.Getenv("QUORUMLITE_EXTENSION"), "quorumlite")
	driver := sqlite3.SQLiteDriver{Extensions: []string{extension}}
	scratch, err := driver.Open(":memory:")
	if err != nil {
		return err
	}
	return scratch.Close()
}

func main() {
	check(loadQuorumlite())
	db, err := sql.Open("sqlite3", "app.db")
	check(err)
	defer db.Close()

	_, err = db.Exec("CREATE TABLE IF NOT EXISTS visit(who); INSERT INTO visit VALUES ('Go')")
	check(err)
	var visits int
	check(db.QueryRow("SELECT count(*) FROM visit").Scan(&visits))
	fmt.Println(visits, "visits")
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
