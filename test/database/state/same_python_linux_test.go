package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/testseed"
)

// Each shortcut that Python takes with a value or a header has the result of plain JSON.
func TestSameAsJSON_Python(t *testing.T) {
	t.Parallel()
	p := original.script(proctest.New(t), psycopg2, "same", fmt.Sprint(testseed.Get(t))).Start()
	<-p.Done()
	if got := strings.TrimSpace(p.Log()); got != "same" {
		t.Errorf("got %q, want no difference", got)
	}
}
