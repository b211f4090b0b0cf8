package compat

import (
	"slices"
	"strings"
)

// setLevel6 gives the kind of the load the settings of feature level 6.
var setLevel6 = []string{"kind", "set", "cart", "--strategy=balanced", "--rebalance", "--rebalance-by=requests"}

// wantLevel6Rejected checks that a cluster which a release has formed at a lower level rejects those settings.
func (c *cluster) wantLevel6Rejected(release, tree *version) {
	if c.featureLevel(release) >= 6 {
		return
	}
	out, err := c.command(tree.berth(), slices.Concat(setLevel6, c.clientFlags(), []string{"-o", "json"})...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "UNSUPPORTED_VERSION") {
		c.t.Errorf("%v: got %s, %v, want UNSUPPORTED_VERSION", setLevel6, out, err)
	}
}

// useLevel6 sets those settings, and checks that a release's commands still work and keep them.
func (c *cluster) useLevel6(release, tree *version) {
	c.call(tree, setLevel6...)
	c.call(release, "kind", "set", "cart", "--attempts=4")
	c.call(release, "snapshot", "save", "level6.berth")
	output(c.t, c.command(release.berth(), "snapshot", "inspect", "level6.berth"))
	got := string(c.call(tree, "kind", "list"))
	if !strings.Contains(got, `"balanced"`) || !strings.Contains(got, `"requests"`) {
		c.t.Errorf("after an update by %s: got %s, want the settings of level 6", release.name, got)
	}
}
