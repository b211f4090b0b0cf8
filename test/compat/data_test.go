package compat

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const savedFile = "saved.berth"

// checkData has the release write a snapshot file and three data directories, and opens them with
// the tree: first offline, where the digests must be equal, and then as running servers.
func checkData(t *testing.T, release, tree *version) {
	c := newCluster(t)
	if release.atLeast("0.2.0") { // only authenticated callers are recorded as owners
		c.useTLS(release)
		c.env = []string{"CERTIFICATE=all"}
	}
	served, last := writeData(c, release)

	offline := func(v *version) facts {
		f := facts{}
		for _, s := range c.servers {
			state := output(t, c.command(v.berth(), "snapshot", "save", s.name+v.name, "-o", "json",
				"--data-dir", copyDir(t, c.path(s.name))))
			addValues(t, f, s.name, state)
		}
		addValues(t, f, savedFile, output(t, c.command(v.berth(), "snapshot", "inspect", savedFile, "-o", "json")))
		return f
	}
	expect(t, "stored state", offline(release), offline(tree), 200)

	// The members are gone. A long lease keeps their placements until the queries have finished.
	c.serveAll(tree, "--member-ttl=1h", "--activation-timeout=1h")
	expect(t, "state served from the data directories", served, query(c, tree, release), 100)
	c.call(tree, "lookup", last)
	c.checkDigests("after the restart")

	restored := func(v *version) facts {
		r := newCluster(t)
		r.servers = r.servers[:1]
		output(t, r.command(v.berth(), "snapshot", "restore", c.path(savedFile), "--name=s1", "--data-dir=s1"))
		r.serveAll(v)
		f := facts{}
		for _, line := range settingQueries(release) {
			addValues(t, f, line, r.call(v, strings.Fields(line)...))
		}
		return withoutKeptOwners(f)
	}
	expect(t, "state restored from the file", restored(release), restored(tree), 15)
}

// keptPlacement matches a fact about the placement of a kept identity. Its group names the identity.
var keptPlacement = regexp.MustCompile(`^(list --kept \S+ [^\s:]+).*: \.kept\[\]\.placement\..*`)

// withoutKeptOwners reduces such facts to the identity. A restored cluster expires the file's members
// after one lease, which may be before a query. A longer lease would delay its start instead.
func withoutKeptOwners(f facts) facts {
	reduced := facts{}
	for fact := range f {
		if !strings.Contains(fact, ".kept[].waitsFor") {
			reduced.add("%s", keptPlacement.ReplaceAllString(fact, "$1: is kept"))
		}
	}
	return reduced
}

// writeData leaves savedFile and the data directories of servers that were killed. The file, each
// directory's snapshot, and the log after that snapshot each hold every kind of record, and each
// journal holds entries that the log file lacks. It returns what the servers served, and the
// identity that they placed just before the kill.
func writeData(c *cluster, v *version) (served facts, last string) {
	t, w := c.t, &dataWriter{cluster: c, v: v}
	w.crash([]string{"--member-ttl=8s", "--read-lease=8s", "--snapshot-entries=1"}, func(kind string) {
		// A new leader keeps tombstones until the read leases of the previous one have expired.
		c.call(v, "place", kind+"/tombstone")
		c.call(v, "server", "transfer")
		remove := append([]string{"remove", kind + "/tombstone", "--wait=2s"}, c.clientFlags()...)
		_ = c.command(v.berth(), remove...).Run() // times out; servers take a snapshot every second
		c.call(v, "snapshot", "save", savedFile, "--force")
	}, func(dir string) error {
		return errors.Join(inspect(c, v, "snapshot", savedFile).complete(0),
			inspect(c, v, "snapshot", newestSnapshot(t, dir)).complete(0))
	})

	// No more snapshots are taken. Ten seconds after its election, the leader has proposed
	// LowerLeases, because the default leases are shorter, and has expired a member.
	wait := 12 * time.Second
	w.crash(nil, func(kind string) {
		time.Sleep(time.Until(w.ready.Add(wait)))
		eventually(t, "expire the member", func() error { // or it could expire after the query
			if bytes.Contains(c.call(v, "member", "list"), []byte(`"expired`)) {
				return errors.New("it is still a member")
			}
			return nil
		})
		served = query(c, v, v)
		// Entries move from the journal to the log file after half a second. HTTP is quick enough.
		for i := range 5 {
			last = fmt.Sprintf("%s/last-%d", kind, i)
			eventually(t, "place "+last, func() error {
				_, err := c.request(c.servers[0], http.MethodPost, "/v1/placements/"+last+":place")
				return err
			})
		}
	}, func(dir string) error {
		log := inspect(c, v, "log", dir)
		// A cluster proposes this once, before the snapshot. The tree replays it in checkUpgrade.
		delete(log.Newest, "SetFeatureLevel")
		if err := log.complete(inspect(c, v, "snapshot", newestSnapshot(t, dir)).Index); err != nil {
			return err
		}
		wait = 0
		bare := copyDir(t, dir)
		journal := filepath.Join(bare, "log.journal")
		must(t, os.WriteFile(journal, make([]byte, len(read(t, journal))), 0o600))
		if inspect(c, v, "log", bare).Index >= log.Index {
			return fmt.Errorf("%s: the journal holds no entry of its own", dir)
		}
		return nil
	})
	for _, p := range w.members {
		p.stop(syscall.SIGKILL)
	}
	return served, last
}

type dataWriter struct {
	*cluster
	v       *version
	round   int
	ready   time.Time // when the servers last became ready
	members []*process
}

// crash starts the servers, populates the cluster, calls prepare with a kind that can be placed,
// and kills the servers. Some records exist only briefly, so it repeats this until verify accepts
// all data directories.
func (w *dataWriter) crash(flags []string, prepare func(kind string), verify func(dir string) error) {
	flags = append(flags, "--activation-timeout=1h")
	for attempt := 1; ; attempt++ {
		w.round++
		round := fmt.Sprint(w.round)
		w.serveAll(w.v, flags...)
		w.ready = time.Now()
		p := start(w.t, w.command(w.v.client(), "populate", w.addresses(), round))
		w.members = append(w.members, p)
		extra := w.newServer("removed" + round)
		w.serve(w.v, extra, flags...)
		w.awaitReady(extra)
		w.removeServer(extra)
		extra.stop(syscall.SIGKILL)
		p.next()
		prepare("cart" + round)
		for _, s := range w.servers {
			must(w.t, s.cmd.Process.Kill())
		}
		var err error
		for _, s := range w.servers {
			<-s.done
			err = errors.Join(err, verify(w.path(s.name)))
		}
		if err == nil {
			return
		} else if attempt == 6 {
			w.t.Fatalf("the release's data is incomplete: %v", err)
		}
		w.t.Logf("attempt %d: %v", attempt, err)
	}
}

// removeServer retries while the leader refuses, as it does if a voter responds slowly.
func (w *dataWriter) removeServer(s *server) {
	eventually(w.t, "remove "+s.name, func() error {
		b, err := w.command(w.v.berth(), append([]string{"server", "remove", s.name}, w.clientFlags()...)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, b)
		}
		return nil
	})
}

// records is the type of the same name in testdata/client/records.go.
type records struct {
	path   string
	Index  uint64
	Newest map[string]uint64
}

// inspect returns the kinds of record in a log or a snapshot. A kind is a message, or a field that
// the release has added to an older message.
func inspect(c *cluster, v *version, format, path string) records {
	r := records{path: path}
	must(c.t, json.Unmarshal(output(c.t, c.command(v.client(), format, path)), &r))
	var older records
	if v.previous != nil {
		must(c.t, json.Unmarshal(output(c.t, c.command(v.previous.client(), "schema", format)), &older))
	}
	maps.DeleteFunc(r.Newest, func(kind string, _ uint64) bool {
		message, _, isField := strings.Cut(kind, ".")
		_, hadMessage := older.Newest[message]
		_, hadField := older.Newest[kind]
		return isField && (!hadMessage || hadField)
	})
	return r
}

// complete returns an error unless every kind of record occurs after the given log index.
func (r records) complete(after uint64) error {
	var missing []string
	for kind, index := range r.Newest {
		if index <= after {
			missing = append(missing, kind)
		}
	}
	if slices.Sort(missing); len(missing) > 0 || len(r.Newest) < 20 {
		return fmt.Errorf("%s: of %d kinds of record, it lacks %v", r.path, len(r.Newest), missing)
	}
	return nil
}

// newestSnapshot returns the state file of the last snapshot that the server finished.
func newestSnapshot(t *testing.T, dir string) (path string) {
	files, err := filepath.Glob(filepath.Join(dir, "snapshots", "*", "state.bin"))
	must(t, err)
	newest := 0
	for _, file := range files {
		var term, index int
		name := filepath.Base(filepath.Dir(file))
		_, err := fmt.Sscanf(name, "%d-%d-", &term, &index)
		if err == nil && index > newest && !strings.HasSuffix(name, ".tmp") {
			path, newest = file, index
		}
	}
	if path == "" {
		t.Fatalf("%s has no snapshot", dir)
	}
	return path
}

func copyDir(t *testing.T, dir string) string {
	to := t.TempDir()
	must(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

// settingQueries returns the command lines that show what of a release's data survives a restore.
func settingQueries(release *version) []string {
	lines := []string{"kind list", "block list"}
	if release.atLeast("0.2.0") {
		lines = append(lines, "list --kept", "rebalancer status")
	}
	if release.atLeast("0.4.0") {
		lines = append(lines, "alarm list")
	}
	return lines
}

// query returns the values that a running cluster of version v serves about what a release stored.
func query(c *cluster, v, release *version) facts {
	f := facts{}
	for _, line := range append(settingQueries(release), "lock list", "list --all --prefix kept") {
		addValues(c.t, f, line, c.call(v, strings.Fields(line)...))
	}
	return f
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
