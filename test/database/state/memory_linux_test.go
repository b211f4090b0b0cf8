package state

import (
	"flag"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
)

var memoryOnPostgres = flag.Bool("memory-on-postgres", false, "TestMemory uses a real database, which takes many minutes")

// A process that has changed a million keys has kept few of them. The short form takes one class, and
// just enough keys to exceed the limit if no copy were dropped.
func TestMemory(t *testing.T) {
	t.Parallel()
	keys, classes := 1_000_000, []drivers{pg, psycopg2, asyncpg}
	if !longtest.Full() {
		sample := testseed.Get(t) % 3
		keys, classes = 400_000, classes[sample:sample+1]
	}
	for _, driver := range classes {
		t.Run(driverNames[driver], func(t *testing.T) {
			t.Parallel()
			args := []string{fmt.Sprint(keys), driverNames[driver]}
			if *memoryOnPostgres {
				args = append(args, "postgres://test@/postgres?host="+filepath.Dir(startPostgres(t).socket))
			}
			p := original.script(proctest.New(t), driver, "memory", args...).Start()
			<-p.Done()
			grown, err := strconv.Atoi(strings.TrimSpace(p.Log()))
			limit := 100 // MiB of resident memory
			if driver == pg {
				limit = 32 // of the live heap
			}
			if err != nil || grown >= limit {
				t.Errorf("got %q, want under %d MiB", p.Log(), limit)
			}
			t.Logf("%d keys have taken %d MiB", keys, grown)
		})
	}
}
