//go:build linux

package agent

import (
	"sync"
	"testing"

	"github.com/berth/berth/cmd/internal/agent/link"
)

// A State learns of a key's end just before its release.
func TestStop_ReleasesStoredKeysBeforeSIGTERM(t *testing.T) {
	for _, c := range []struct {
		name        string
		routes      []string
		isDefault   bool
		wantRelease bool
	}{
		{"by default", nil, true, true},
		{"with --leave-rate 0", nil, false, false},
		{"with a kind that has no State", []string{"room=/rooms/{key}"}, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				var epochs sync.Map
				a := l.newLinkAgent("a1", &epochs)
				a.config.LeaveRateIsDefault, a.config.Routes = c.isDefault, append(a.config.Routes, c.routes...)
				a.start().openState("state", docState, noDeadline).want("", link.OpServe, forRequest)
				a.activate(&epochs, "1")
				a.stop()
				if c.wantRelease {
					l.wantOrder("state ended 1", "a1 SIGTERM")
				} else {
					l.wantOrder("a1 SIGTERM", "state ended 1")
				}
			})
		})
	}
}
