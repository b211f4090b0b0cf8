package main

import (
	"encoding/csv"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/berth/berth/internal/testing/testseed"
)

// sumCSV adds up the column count, or else the rows, for each combination of values in the given columns.
func sumCSV(t *testing.T, result queryResult, columns []string) map[string]int {
	t.Helper()
	rows, err := csv.NewReader(strings.NewReader(result.stdout)).ReadAll()
	if err != nil || result.status != 0 {
		t.Fatalf("%v: %+v", err, result)
	}
	sums := map[string]int{}
	for _, row := range rows[1:] {
		cells := map[string]string{"count": "1"}
		for i, name := range rows[0] {
			cells[name] = row[i]
		}
		group := ""
		for _, name := range columns {
			group += " " + cells[name]
		}
		if n, _ := strconv.Atoi(cells["count"]); n > 0 {
			sums[group] += n
		}
	}
	return sums
}

func TestCount_EqualsList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := randomCluster(t, rand.New(rand.NewPCG(testseed.Get(t), 0)))
		current := c.Config("cli")
		for _, filter := range []string{"", "room", "--member m1", "--prefix 1", "--phase settled", "--unsettled", "--kept"} {
			listed := query(t, current, "list --all -o csv "+filter)
			for _, by := range []string{"", "kind,member", "phase"} {
				line, columns := fmt.Sprintf("count -o csv %s --by=%s", filter, by), strings.Split(by, ",")
				counted := query(t, current, line)
				if got, want := sumCSV(t, counted, columns), sumCSV(t, listed, columns); !maps.Equal(got, want) {
					t.Errorf("%s: got %v, want %v", line, got, want)
				}
			}
		}
	})
}

func TestQuery_Formats(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a")
	writeSnapshot(t, file, 1200)
	const first = "cart/0-0000000000000000"
	const record = "identity,kind,phase,member,address,epoch,stopping,reason,attempt\n" + first + ",cart,settled,m1,h:1,1,false,none,0\n"
	for _, tt := range []struct{ line, want string }{
		{"count", "1200\n"},
		{"count -o csv", "count\n1200\n"},
		{"count --by member", "MEMBER  COUNT  OF SHARE\nm1      1200   1.00x\n"},
		{"count --by member,kind -o csv", "member,kind,count,share,multiple\nm1,cart,1200,1200,1\n"},
		{"count --by member --prefix x -o jsonl", `{"member":"m1","count":0}` + "\n"},
		{"list --sort epoch --limit 1 -o csv", record},
		{"lookup -o csv " + first, record},
		{"lookup -o csv cart/none " + first, record},
		{"member list -o csv", "member,address,state,cordoned,settled,pending,kinds,unhealthy_kinds,labels," +
			"weight,capacity,incarnation,caller,lease_left_seconds\nm1,h:1,live,false,1200,0,cart,,,100,0,1,,\n"},
	} {
		if got := queryFile(t, file, tt.line); got.stdout != tt.want {
			t.Errorf("%s: got %+v, want %q", tt.line, got, tt.want)
		}
	}
	if got := strings.Count(queryFile(t, file, "list --all -o csv").stdout, "\n"); got != 1201 {
		t.Errorf("two pages have %d lines, want one header and 1200 rows", got)
	}
}
