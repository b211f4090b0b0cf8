package compat

import (
	"path/filepath"
	"testing"
)

// checkFaultApp tests the release's counter with each version's berth fault app. The tree must then
// check the release's run again, which has a history of format 12.
func checkFaultApp(t *testing.T, release, tree *version) {
	run := func(v *version) (result facts, dir string) {
		c := newCluster(t)
		// The lease is long, because the other checks load the machine. This experiment does not wait for it.
		cmd := c.command(v.berth(), "fault", "app", "-o", "json", "--faults=move", "--lease=20s", "--store=runs",
			"--write=POST /counters/{key}", "--", "env", "LISTEN={listen}", release.counter())
		result = facts{}
		addShape(t, result, "fault app", output(t, cmd))
		return result, filepath.Join(c.path("runs"), "latest")
	}
	want, releaseRun := run(release)
	got, _ := run(tree)
	expect(t, "output of fault app", want, got, 8)

	recheck := func(v *version) facts {
		f := facts{}
		addShape(t, f, "check", output(t, newCluster(t).command(v.berth(), "check", releaseRun, "-o", "json")))
		return f
	}
	expect(t, "check of the release's run", recheck(release), recheck(tree), 5)
}
