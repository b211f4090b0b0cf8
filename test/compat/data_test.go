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
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	savedFile = "saved.berth"
	// revokedDir has the certificates that the cluster has revoked.
	revokedDir = "revoked"
)

// writeData leaves savedFile, revokedDir and the data directories of servers that were killed. The file, each
// data directory's snapshot, and the log after that snapshot each hold every kind of record, and each
// journal holds entries that the log file lacks. It returns what the servers served before the kill.
func writeData(c *cluster, v *version, older schemas) (served []view) {
	t, w := c.t, &dataWriter{cluster: c, v: v, older: older}
	w.crash([]string{"--member-ttl=8s", "--read-lease=8s", "--snapshot-entries=1"}, func(kind string) {
		// A new leader keeps tombstones until the read leases of the previous one have expired.
		c.call(v, "place", kind+"/tombstone")
		w.retry("server", "transfer")
		remove := append([]string{"remove", kind + "/tombstone", "--wait=2s"}, c.clientFlags()...)
		_ = c.command(v.berth(), remove...).Run() // times out; servers take a snapshot every second
		c.call(v, "snapshot", "save", savedFile, "--force")
	}, func(dir string) error {
		return errors.Join(w.inspect("snapshot", savedFile).complete(0),
			w.inspect("snapshot", newestSnapshot(t, dir)).complete(0))
	})

	// No more snapshots are taken. Ten seconds after its election, the leader has proposed
	// LowerLeases, because these leases are shorter, and has expired a member.
	wait := 12 * time.Second
	w.crash([]string{"--member-ttl=5s", "--read-lease=3s"}, func(kind string) {
		time.Sleep(time.Until(w.ready.Add(wait)))
		eventually(t, "expire the member", func() error { // or it could expire after the query
			if bytes.Contains(c.call(v, "member", "list"), []byte(`"expired`)) {
				return errors.New("it is still a member")
			}
			return nil
		})
		served = c.views(v, "kind list", "lock list", "list --all --prefix kept")
		// Entries move from the journal to the log file after half a second. HTTP is quick enough.
		for i := range 5 {
			last := fmt.Sprintf("%s/last-%d", kind, i)
			eventually(t, "place "+last, func() error {
				_, err := c.request(c.servers[0], http.MethodPost, "/v1/placements/"+last+":place")
				return err
			})
		}
	}, func(dir string) error {
		log := w.inspect("log", dir)
		// A cluster proposes this once, before the snapshot. The tree replays it in checkUpgrade.
		delete(log.Newest, "SetFeatureLevel")
		if err := log.complete(w.inspect("snapshot", newestSnapshot(t, dir)).Index); err != nil {
			return err
		}
		wait = 0
		bare := copyDir(t, dir)
		journal := filepath.Join(bare, "log.journal")
		must(t, os.WriteFile(journal, make([]byte, len(read(t, journal))), 0o600))
		if w.inspect("log", bare).Index >= log.Index {
			return fmt.Errorf("%s: the journal holds no entry of its own", dir)
		}
		return nil
	})
	for _, p := range w.members {
		p.stop(syscall.SIGKILL)
	}
	return served
}

type dataWriter struct {
	*cluster
	v       *version
	older   schemas // of the previous release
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
		w.issue("server") // the state then has each server's previous certificate too
		w.revokeByRemoval("removed"+round, flags)
		w.revokeByList("revoked" + round)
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

func (w *dataWriter) issue(name string, flags ...string) {
	output(w.t, w.command(w.v.berth(), append([]string{"certs", name}, flags...)...))
}

// revokeByRemoval adds a server with its own certificate, and removes that server again.
func (w *dataWriter) revokeByRemoval(name string, flags []string) {
	w.issue(name, "--host=127.0.0.1")
	s := w.newServer(name)
	certificate := []string{"--tls-cert=certs/" + name + ".crt", "--tls-key=certs/" + name + ".key"}
	w.serve(w.v, s, slices.Concat(flags, certificate)...)
	w.awaitReady(s)
	w.retry("server", "remove", name)
	s.stop(syscall.SIGKILL)
	w.keepRevoked(name)
}

// revokeByList issues a certificate, and sends the cluster a list that revokes it.
func (w *dataWriter) revokeByList(name string) {
	w.issue(name, "--role=reader")
	w.retry("certs", "revoke", name)
	w.keepRevoked(name)
}

func (w *dataWriter) keepRevoked(name string) {
	write(w.t, w.path(revokedDir+"/"+name+".crt"), read(w.t, w.path("certs/"+name+".crt")))
}

// retry repeats a command while the leader refuses it, as it does if a voter responds slowly.
func (w *dataWriter) retry(args ...string) {
	eventually(w.t, strings.Join(args, " "), func() error {
		b, err := w.command(w.v.berth(), append(args, w.clientFlags()...)...).CombinedOutput()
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

// schemas has the records of an empty "log" and "snapshot".
type schemas map[string]records

// inspect returns the kinds of record in a log or a snapshot. A kind is a message, or a field that
// the release has added to an older message.
func (w *dataWriter) inspect(format, path string) records {
	r := records{path: path}
	must(w.t, json.Unmarshal(output(w.t, w.command(w.v.client(), format, path)), &r))
	older := w.older[format]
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
