package wide

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/placement"
)

// This file has the features that read or write the whole state. Their floor is `snapshot verify`.

// archive is a site with a certain number of identities, and a snapshot file of them.
type archive struct {
	*site
	file string
	ids  []placement.Identity
}

// grow adds identities that need no confirmation, until there are n.
func (a *archive) grow(n int) {
	more := a.newIdentities("invoice", n-len(a.ids), usualKeyBytes)
	a.run(a.command("kind", "set", "invoice", "--settle", "on-place"), nil)
	a.place(more)
	a.ids, a.file = append(a.ids, more...), fmt.Sprint(n, ".berth")
	a.run(a.command("snapshot", "save", a.file), nil)
}

func (a *archive) timeCommand(args ...string) time.Duration {
	return a.timeOf(nil, 1, func() { a.run(a.Berth("file", args...), nil) })
}

func (a *archive) timeSave() time.Duration {
	file := a.newIdentities("", 1, usualKeyBytes)[0].Key
	return a.timeOf([]int{a.server.PID()}, 1, func() { a.run(a.command("snapshot", "save", file), nil) })
}

// timeRestart returns the CPU time from a signal until the next process has served a lookup.
func (a *archive) timeRestart(signal syscall.Signal) time.Duration {
	before, err := cpuOf([]int{a.server.PID()})
	a.Must(err)
	a.server.Signal(signal)
	a.server.Restart()
	a.awaitServer()
	a.Must(errorOf(a.callAPI("GET", "/v1/placements/"+a.ids[len(a.ids)-1].String(), "")))
	after, err := cpuOf([]int{a.server.PID()}) // it includes the process that has exited
	a.Must(err)
	return after - before
}

func fileRows(b *testing.B) (rows []row) {
	site := lazySite(b)
	a := &archive{}
	for _, n := range []int{30_000, 1_000_000} {
		grow := lazily(func() *archive {
			a.site = site()
			a.grow(n)
			return a
		})
		add := func(r row, cost measurement) {
			r.via, r.input, r.floorName = viaCommand, countText(n, "identities"), "`snapshot verify`"
			r.cost = func() time.Duration { grow(); return cost() }
			r.floor = func() time.Duration { return a.timeCommand("snapshot", "verify", a.file) }
			rows = append(rows, r)
		}
		add(row{feature: "Snapshot save"}, a.timeSave)
		add(row{feature: "Snapshot diff"}, func() time.Duration { return a.timeCommand("snapshot", "diff", a.file, a.file) })
		add(row{feature: "Lookup in a file"}, func() time.Duration { return a.timeCommand("lookup", a.ids[0].String(), "--snapshot", a.file) })

		// A crash leaves the log as it is, so the graceful restart afterwards still has all of it.
		restart := row{feature: "Restart", isSingle: true}
		if n == 1_000_000 {
			restart.target = 3
		}
		add(row{feature: "Restart after a crash", isSingle: true}, func() time.Duration { return a.timeRestart(syscall.SIGKILL) })
		add(restart, func() time.Duration { return a.timeRestart(syscall.SIGTERM) })
	}
	return rows
}
