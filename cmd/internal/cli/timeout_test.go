package cli

import (
	"context"
	"testing"
	"time"
)

func TestSetDefaultTimeout(t *testing.T) {
	for want, args := range map[time.Duration][]string{
		15 * time.Second: {"slow"}, 10 * time.Second: {"quick"}, time.Second: {"slow", "--timeout=1s"},
	} {
		a, do := &App{}, func(context.Context, []string) error { return nil }
		slow, quick := NewCommand("slow", "", nil, do), NewCommand("quick", "", nil, do)
		a.AddClientFlags(slow, quick)
		a.SetDefaultTimeout(slow, 15*time.Second)
		root := NewGroup("berth", "", slow, quick)
		root.SetArgs(args)
		if err := root.Execute(); err != nil || a.Timeout != want {
			t.Errorf("%v: timeout %v, %v; want %v", args, a.Timeout, err, want)
		}
	}
}
