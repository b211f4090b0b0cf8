package faultcmd

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	jepsenlite "github.com/berth/berth/jepsen-lite"
)

func TestSchedule_TimedScenariosRunAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		scenarios := jepsenlite.Scenarios()
		var running atomic.Int32
		concurrent := make([]int32, len(scenarios)) // runs in progress halfway through each one
		schedule(scenarios, 3, func(i int) {
			running.Add(1)
			defer running.Add(-1)
			time.Sleep(time.Second)
			concurrent[i] = running.Load()
			time.Sleep(time.Second)
		})
		for i, s := range scenarios {
			least, most := int32(1), int32(3)
			if i == 0 {
				least = 3
			} else if s.Available || s.Incident != "" || slices.Contains([]string{"overload", "agents", "agent-hooks"}, s.Name) {
				most = 1
			}
			if got := concurrent[i]; got < least || got > most {
				t.Errorf("%s: %d runs were in progress, want %d to %d", s.Name, got, least, most)
			}
		}
	})
}
