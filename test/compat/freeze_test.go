package compat

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

var freeze = flag.Bool("freeze", false, "TestFreeze writes the data of the last release to "+frozenDir)

// view is a command line of berth, and the JSON that the release printed for it.
type view struct {
	Args   []string
	Output json.RawMessage
}

// views runs commands against the cluster.
func (c *cluster) views(v *version, lines ...string) (views []view) {
	for _, line := range lines {
		args := strings.Fields(line)
		views = append(views, view{args, c.call(v, args...)})
	}
	return views
}

// offlineViews runs commands that need no cluster.
func (c *cluster) offlineViews(v *version, lines ...string) (views []view) {
	for _, line := range lines {
		args := strings.Fields(line)
		views = append(views, view{args, output(c.t, c.command(v.berth(), slices.Concat(args, []string{"-o", "json"})...))})
	}
	return views
}

// TestFreeze has the last release write each kind of stored data, and saves that for package stored.
func TestFreeze(t *testing.T) {
	if !*freeze {
		t.Skip("make freeze runs it")
	}
	release := lastRelease(t)
	if _, err := os.Stat(frozenPath(release.name, archiveName)); err == nil {
		t.Fatalf("the data of %s is frozen already", release.name)
	}
	release.build(t)

	f := &freezer{t: t, release: release, dir: t.TempDir(), views: map[string][]view{}, loose: map[string][]byte{}}
	f.writeSchemas()
	f.writeJobs()
	f.writeCluster()
	f.writeSingleServer()
	f.writeContexts()
	f.writeRows()
	f.writeFaultRun()
	f.writeLibraryRows()
	f.writeInitFiles()
	f.readOffline()
	f.writeJSON("views.json", f.views)

	f.loose[archiveName] = pack(t, f.dir)
	for name, content := range f.loose {
		write(t, frozenPath(release.name, name), content)
	}
}

// freezer collects what a release writes.
type freezer struct {
	t       *testing.T
	release *version
	dir     string            // the content of the archive
	views   map[string][]view // by the servers that they need
	loose   map[string][]byte // the files beside the archive

	offline []string // the command lines that read the files in dir
}

func (f *freezer) path(name string) string { return filepath.Join(f.dir, name) }

func (f *freezer) keepDir(name, dir string) { must(f.t, os.CopyFS(f.path(name), os.DirFS(dir))) }

func (f *freezer) writeJSON(name string, value any) {
	b, err := json.Marshal(value)
	must(f.t, err)
	write(f.t, f.path(name), b)
}

func (f *freezer) newCluster() *cluster {
	c := newCluster(f.t)
	c.useTLS(f.release) // only authenticated callers are recorded as owners
	c.env = []string{"CERTIFICATE=admin"}
	return c
}

const schemasFile = "schemas.json"

// writeSchemas lets the next release find out which fields it has added.
func (f *freezer) writeSchemas() {
	own := map[string]json.RawMessage{}
	for _, format := range []string{"log", "snapshot"} {
		own[format] = output(f.t, newCluster(f.t).command(f.release.client(), "schema", format))
	}
	f.writeJSON(schemasFile, own)
}

func (f *freezer) olderSchemas() (older schemas) {
	all := releases(f.t)
	dir := f.t.TempDir()
	unpack(f.t, all[len(all)-2].name, dir)
	must(f.t, json.Unmarshal(read(f.t, filepath.Join(dir, schemasFile)), &older))
	return older
}

func (f *freezer) writeCluster() {
	c := f.newCluster()
	f.views["cluster"] = writeData(c, f.release, f.olderSchemas())
	for _, s := range c.servers {
		f.keepDir(s.name, c.path(s.name))
		f.offline = append(f.offline, "snapshot save "+s.name+".berth --data-dir "+s.name)
	}
	write(f.t, f.path(savedFile), read(f.t, c.path(savedFile)))
	f.offline = append(f.offline, "snapshot inspect "+savedFile)
	f.keepDir(revokedDir, c.path(revokedDir))
	for _, name := range []string{"founding-level", "revocations"} {
		f.loose[name] = read(f.t, c.path("s1/"+name))
	}
}

// writeSingleServer leaves a history and events that are older than the server's snapshot, so that no
// replay of the log can replace their files.
func (f *freezer) writeSingleServer() {
	c, v := f.newCluster(), f.release
	c.servers = c.servers[:1]
	s := c.servers[0]
	flags := []string{"--member-ttl=1h", "--history-mib=1"}
	c.serveAll(v, append(flags, "--snapshot-entries=1")...)
	member := c.host(v, "m1", facts{})
	c.call(v, "place", "cart/1")
	c.call(v, "remove", "cart/1", "--wait=10s")
	c.call(v, "place", "cart/1")
	c.call(v, "kind", "set", "in-the-snapshot", "--attempts=7")
	eventually(f.t, "a snapshot", func() error { return findInFiles(c.path("s1/snapshots/*[0-9]"), "in-the-snapshot") })

	c.restart(v, s, flags...)
	c.call(v, "lock", "acquire", "in-the-log", "--ttl=5m", "--holder=me")
	f.writeRunRecord(c)
	f.views["single"] = c.views(v, "kind list", "lock list", "list --all", "lookup cart/1 --history", "events --since 0")
	s.stop(syscall.SIGKILL)
	member.stop(syscall.SIGKILL)
	f.keepDir("single/s1", c.path(s.name))
	f.offline = append(f.offline, "snapshot save single.berth --data-dir single/s1")
}

func (f *freezer) writeRunRecord(c *cluster) {
	must(f.t, os.Mkdir(c.path("run"), 0o700))
	member := start(f.t, c.command(f.release.client(), "recorded", c.addresses(), "crashed"))
	member.next()
	eventually(f.t, "the run record", func() error { return findInFiles(c.path("run/*"), "crashed") })
	member.stop(syscall.SIGKILL)
	files, err := filepath.Glob(c.path("run/*"))
	must(f.t, err)
	f.loose["run.member"] = read(f.t, files[0])
}

func (f *freezer) writeContexts() {
	c := f.newCluster()
	c.env = append(c.env, "XDG_CONFIG_HOME="+f.path("config"))
	c.offlineViews(f.release,
		"context set prod --server s1.invalid:7420,s2.invalid:7420 "+strings.Join(c.clientTLS, " "),
		"context set staging --server staging.invalid:7420",
		"context use prod")
	f.offline = append(f.offline, "context list")
}

func (f *freezer) writeRows() {
	c := startOneServer(f.t, f.release)
	cmd := c.command(f.release.statePrograms(), "rows")
	cmd.Env = append(cmd.Env, "BERTH_SERVER="+c.addresses())
	write(f.t, f.path("rows.json"), output(f.t, cmd))
}

// writeFaultRun keeps the history of a fault test of the README's counter.
func (f *freezer) writeFaultRun() {
	c := newCluster(f.t)
	output(f.t, c.command(f.release.berth(), "fault", "app", "--faults=move", "--lease=20s", "--store=runs",
		"--write=POST /counters/{key}", "--", "env", "LISTEN={listen}", f.release.counter()))
	histories, err := filepath.Glob(c.path("runs/latest/history*"))
	must(f.t, err)
	name := filepath.Base(histories[0])
	write(f.t, f.path(name), read(f.t, histories[0]))
	f.offline = append(f.offline, "check "+name)
}

// writeLibraryRows has each service of berth-state write the rows that checkFrozenRows expects.
func (f *freezer) writeLibraryRows() {
	server := startPostgres(f.t)
	for _, s := range installLibraries(f.t, f.release).startServices(f.t, server.newDatabase("frozen")) {
		writeFrozenRows(s)
	}
	f.loose[libraryRowsFile] = server.dump("frozen")
}

// writeInitFiles keeps the working directory of berth init, with the context that it has added.
func (f *freezer) writeInitFiles() {
	c := newCluster(f.t)
	c.env = []string{"XDG_CONFIG_HOME=" + c.path("config")}
	output(f.t, c.command(f.release.berth(), "init", "127.0.0.1", "127.0.0.2", "127.0.0.3"))

	var b bytes.Buffer
	archive := zip.NewWriter(&b)
	must(f.t, archive.AddFS(os.DirFS(c.dir)))
	must(f.t, archive.Close())
	f.loose["init.zip"] = b.Bytes()
}

// readOffline lets the release read a copy of the files, because opening a data directory changes it.
func (f *freezer) readOffline() {
	c := newCluster(f.t)
	c.dir = copyDir(f.t, f.dir)
	c.env = []string{"XDG_CONFIG_HOME=" + c.path("config")}
	f.views["offline"] = c.offlineViews(f.release, f.offline...)
}
