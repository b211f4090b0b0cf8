//go:build linux

package database

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// This file fills cells of the table of database faults, with a process of faultwriter for each.

const (
	faultWarmUp    = 2 * time.Second
	cellStagger    = 170 * time.Millisecond
	sampleInterval = 500 * time.Millisecond
)

// buildFaultWriters returns the path of a program, by whether it has the last release's library.
func buildFaultWriters(t *testing.T, columns []version) map[bool]string {
	programs := map[bool]string{}
	for _, v := range columns {
		if programs[v.isRelease()] != "" {
			continue
		}
		program := filepath.Join(t.TempDir(), "faultwriter")
		build := exec.Command("go", "build", "-buildvcs=false", "-o", program, "./faultwriter")
		if v.isRelease() {
			build.Env = append(os.Environ(), "GOWORK="+releaseWorkspace(t))
		}
		outputOf(t, build)
		programs[v.isRelease()] = program
	}
	return programs
}

// releaseWorkspace returns the path of a go.work that joins this module with the last release.
func releaseWorkspace(t *testing.T) string {
	extract := exec.Command(".ci/scripts/earlier-source")
	extract.Dir = "../.."
	module, err := os.Getwd()
	check(t, err)
	create := exec.Command("go", "work", "init", module, outputOf(t, extract))
	create.Dir = t.TempDir()
	outputOf(t, create)
	return filepath.Join(create.Dir, "go.work")
}

func outputOf(t *testing.T, c *exec.Cmd) string {
	t.Helper()
	c.Stderr = t.Output()
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%v: %v", c, err)
	}
	return strings.TrimSpace(string(out))
}

// measureFault runs all cells through one fault of the same new servers.
func measureFault(t *testing.T, f fault, cells []*cell, programs map[bool]string) {
	byKind := map[bool]*faultServer{}
	var writers []*cellWriter
	for i, c := range cells {
		isMySQL := c.pool.driver == "mysql"
		if byKind[isMySQL] == nil {
			byKind[isMySQL] = startFaultServer(t, isMySQL)
		}
		w := &cellWriter{cell: c, server: byKind[isMySQL], schema: fmt.Sprint("cell", i)}
		w.start(t, programs[c.version.isRelease()], f)
		writers = append(writers, w)
	}
	var lastStart time.Duration
	for i, w := range writers {
		if f.begin == nil { // each cell has its own network, so they need not all reconnect at once
			lastStart = time.Duration(i) * cellStagger
		}
		time.AfterFunc(lastStart, func() { _ = w.stdin.Close() })
	}
	time.Sleep(faultWarmUp)

	var background sync.WaitGroup
	for _, s := range byKind {
		background.Go(func() { s.sampleConnections(lastStart + f.duration) })
		background.Go(func() {
			if err := f.inject(s); err != nil {
				t.Error(err)
			}
		})
	}
	background.Wait()
	for _, w := range writers {
		w.finish(t)
	}
}

// inject causes the server's part of a fault.
func (f fault) inject(s *faultServer) (err error) {
	ended := time.After(f.outage)
	if f.begin != nil {
		err = f.begin(s)
	}
	<-ended
	if f.end != nil {
		err = errors.Join(err, f.end(s))
	}
	return err
}

// cellWriter is a process of faultwriter.
type cellWriter struct {
	cell   *cell
	server *faultServer
	schema string

	process *exec.Cmd
	stdin   io.Closer
	stdout  *bufio.Reader
	stderr  strings.Builder
}

func (w *cellWriter) start(t *testing.T, program string, f fault) {
	check(t, w.server.exec("CREATE SCHEMA "+w.schema))
	w.process = exec.CommandContext(t.Context(), program)
	for name, value := range map[string]any{
		"socket":          w.server.socket,
		"schema":          w.schema,
		"driver":          w.cell.pool.driver,
		"limit":           w.cell.pool.limit,
		"connect-timeout": w.cell.pool.connectTimeout,
		"options":         w.cell.version.options,
		"checked":         w.cell.version.isChecked(),
		"network":         f.network,
		"warm-up":         faultWarmUp,
		"outage":          f.outage,
		"duration":        f.duration,
		"interval":        time.Second / time.Duration(f.rate),
	} {
		w.process.Args = append(w.process.Args, fmt.Sprintf("-%s=%v", name, value))
	}
	w.process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	w.process.Env = append(os.Environ(), "GOMAXPROCS=1") // idle threads would spin
	w.process.Stderr = &w.stderr
	stdout, err := w.process.StdoutPipe()
	check(t, err)
	w.stdout = bufio.NewReader(stdout)
	w.stdin, err = w.process.StdinPipe()
	check(t, err)
	check(t, w.process.Start())
	if _, err := w.stdout.ReadString('\n'); err != nil {
		t.Fatalf("%v: %v\n%s", w.process, w.process.Wait(), &w.stderr)
	}
}

func (w *cellWriter) finish(t *testing.T) {
	if err := errors.Join(json.NewDecoder(w.stdout).Decode(w.cell), w.process.Wait()); err != nil {
		t.Fatalf("%v: %v\n%s", w.process, err, &w.stderr)
	}
	w.cell.held = w.server.held[w.schema]
}
