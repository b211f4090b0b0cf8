package proctest

import (
	"strconv"
	"strings"
	"testing"
)

func TestLab_LeavesNoProcess(t *testing.T) {
	for name, args := range map[string][]string{
		"a child without the mark": {"env", "-i", "sh", "-c", "echo $$; exec sleep 100"},
		"an orphan":                {"sh", "-c", "sleep 100 & echo $!"},
	} {
		var pid int
		t.Run(name, func(t *testing.T) {
			p := New(t).Command("sh", args...).Start()
			p.AwaitOutput("\n")
			pid, _ = strconv.Atoi(strings.TrimSpace(p.Log()))
			Await(t, "sleep", func() bool { stat, _ := Stat(pid); return stat.Comm == "sleep" && stat.State == "S" })
		})
		Await(t, "the exit of "+name, func() bool { return pid == 0 || !Runs(pid) })
	}
}

type errorCounter struct {
	testing.TB
	errors int
}

func (c *errorCounter) Errorf(string, ...any) { c.errors++ }

func TestLab_FailsAtDataRace(t *testing.T) {
	for output, want := range map[string]int{"ready": 0, "WARNING: DATA RACE": 1, "panic: x\n\ngoroutine 1": 1} {
		var c errorCounter
		t.Run("", func(t *testing.T) {
			c.TB = t
			New(&c).Command("echo", "echo", output).Start().Status()
		})
		if c.errors != want {
			t.Errorf("%q: got %d errors, want %d", output, c.errors, want)
		}
	}
}
