package compat

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// checkFiles lets both versions take turns with one contexts file and one backup directory.
func checkFiles(t *testing.T, release, tree *version) {
	c := newCluster(t)
	c.servers = c.servers[:1]
	c.useTLS(release)
	c.serveAll(release)
	run := func(v *version, args ...string) []byte {
		return output(t, c.command(v.berth(), append(args, "-o", "json")...))
	}
	run(release, append([]string{"context", "set", "prod", "--server", c.addresses()}, c.clientTLS...)...)
	run(release, "context", "use", "prod")
	run(tree, "context", "set", "other", "--server", freeAddress(t))

	must(t, os.Mkdir(c.path("backups"), 0o700))
	turns := []*version{release, release, tree, release, tree}
	for i, v := range turns {
		run(v, "block", fmt.Sprint("cart/", i), "--context=prod")
		run(v, "snapshot", "save", "backups", "--keep=2", "--context=prod")
	}
	if files, _ := filepath.Glob(c.path("backups/*.berth")); len(files) != 2 {
		t.Errorf("got the backups %v, want two", files)
	}
	observe := func(v *version) facts {
		f := facts{}
		addValues(t, f, "contexts", run(v, "context", "list"))
		r := newCluster(t)
		r.servers = r.servers[:1]
		run(v, "snapshot", "restore", "backups", "--name=s1", "--data-dir", r.path("s1"))
		r.serveAll(v)
		blocks := r.call(v, "block", "list")
		if got := bytes.Count(blocks, []byte(`"cart"`)); got != len(turns) {
			t.Errorf("%s restored %d blocks, want the %d of the newest backup", v.name, got, len(turns))
		}
		addValues(t, f, "blocks", blocks)
		return f
	}
	expect(t, "files", "contexts and restored blocks", observe(release), observe(tree), 15)
}

// notState matches fields that describe a response, a file's encoding or a running timer.
var notState = regexp.MustCompile(`^\.(read|hold|file|size|sha256|format)\b|\.(left|since)$`)

// addValues adds the values of a JSON document as facts. A fact about an element of a list
// includes the element's name or key.
func addValues(t *testing.T, f facts, what string, doc []byte) {
	must(t, walkJSON(doc, func(path string, value any) {
		object, _ := value.(map[string]any)
		id := ""
		for _, key := range []string{"kind", "key", "name", "member", "token"} {
			if s, ok := object[key].(string); ok {
				id += " " + s
			}
		}
		for key, field := range object {
			if isScalar(field) && !notState.MatchString(path+"."+key) {
				f.add("%s%s: %s.%s = %v", what, id, path, key, field)
			}
		}
	}))
}
