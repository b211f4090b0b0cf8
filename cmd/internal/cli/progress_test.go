package cli

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A bar appears only on a terminal, only after one second, and is erased at the end.
func TestProgress_DelayedAndTerminalOnly(t *testing.T) {
	for _, tt := range []struct {
		name     string
		terminal bool
		steps    int // 100ms each
		bar      bool
	}{{"quick", true, 9, false}, {"slow", true, 30, true}, {"into a file", false, 30, false}} {
		synctest.Test(t, func(t *testing.T) {
			var out bytes.Buffer
			a := &App{Err: &out, terminal: func(w io.Writer) bool { return w == &out && tt.terminal }}
			p := a.NewByteProgress("reading x", 3000)
			for range tt.steps {
				time.Sleep(100 * time.Millisecond)
				p.Add(100)
			}
			drawn := out.Len()
			p.Done()
			if got := strings.Contains(out.String(), "reading x"); got != tt.bar {
				t.Errorf("%s: output %q, want a bar: %t", tt.name, out.String(), tt.bar)
			}
			if tt.bar && (!strings.Contains(out.String(), "kB") || !strings.Contains(out.String(), "%") || out.Len() == drawn) {
				t.Errorf("%s: drew %q and then %q, want bytes and a percentage, and then an erasure", tt.name, out.String()[:drawn], out.String()[drawn:])
			}

			out.Reset()
			a.WithSpinner("thinking", func() { time.Sleep(time.Duration(tt.steps) * 100 * time.Millisecond) })
			if got := strings.Contains(out.String(), "thinking"); got != tt.bar {
				t.Errorf("%s: output %q, want a bar: %t", tt.name, out.String(), tt.bar)
			}
		})
	}
}

// A stream logs one line per second to a file, and nothing if its results are printed to a
// terminal.
func TestProgress_Stream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out, log bytes.Buffer
		a := &App{Out: &out, Err: &log, terminal: func(io.Writer) bool { return false }}
		p := a.NewStreamProgress("placing", 5000, false)
		for range 35 {
			time.Sleep(100 * time.Millisecond)
			p.Add(100)
		}
		p.Done()
		if got, want := log.String(), "placing: 1,000 of 5,000\nplacing: 2,000 of 5,000\nplacing: 3,000 of 5,000\n"; got != want {
			t.Errorf("the log has %q, want %q", got, want)
		}
		log.Reset()
		a.terminal = func(io.Writer) bool { return true }
		p = a.NewStreamProgress("placing", 5000, false)
		time.Sleep(5 * time.Second)
		p.Add(100)
		if log.Len() != 0 {
			t.Errorf("with results on a terminal, the log has %q, want nothing", log.String())
		}
	})
}
