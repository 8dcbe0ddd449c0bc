#!/bin/sh
# gorqlite v0.0.0-20261020015727-7224ce2bd419: Scan silently rounds an INTEGER above 2^53 on its way
# into an int64, and cannot read a BOOLEAN column into a bool. The test server repeats the response
# of rqlite 10 for two such columns. The output seen is in the last lines.
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/rqlite/gorqlite"
)

func main() {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"results":[{"columns":["n"],"types":["integer"],"values":[[9007199254740993]]},
			{"columns":["b"],"types":["boolean"],"values":[[true]]}]}`)
	}))
	db, _ := gorqlite.Open(server.URL + "?disableClusterDiscovery=true")
	results, _ := db.Query([]string{"SELECT n FROM t", "SELECT b FROM t"})
	var n int64
	var b bool
	results[0].Next()
	results[1].Next()
	err := results[0].Scan(&n)
	fmt.Println(n, err)
	fmt.Println(results[1].Scan(&b))
}
GO
go mod init finding 2>/dev/null
go get github.com/rqlite/gorqlite@v0.0.0-20261020015727-7224ce2bd419
seen=$(go run .)
echo "$seen"
[ "$seen" = "9007199254740992 <nil>
invalid bool col:0 type:bool val:true" ]
