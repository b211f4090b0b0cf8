package runner

import (
	"strings"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

func TestReadUsage(t *testing.T) {
	const both = "# TYPE go_goroutines gauge\ngo_goroutines 97\ngo_goroutines_more 5\nprocess_open_fds 31\nprocess_max_fds 1.048576e+06\n"
	u, err := readUsage(strings.NewReader(both))
	if err != nil || *u != (history.Usage{Goroutines: 97, Descriptors: 31}) {
		t.Errorf("readUsage = %+v, %v; want 97 goroutines and 31 descriptors", u, err)
	}
	for _, missing := range []string{"go_goroutines 97\n", "process_open_fds 31\n", "", "go_goroutines x\nprocess_open_fds 31\n", "go_goroutines 0\nprocess_open_fds 31\n"} {
		if u, err := readUsage(strings.NewReader(missing)); err == nil {
			t.Errorf("readUsage(%q) = %+v, want an error", missing, u)
		}
	}
}
