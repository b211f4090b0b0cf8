package runner

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/lossyfs"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/procs"
)

// Each disk fault maps to a file system fault, and two faults combine.
func TestCombineDiskFaults(t *testing.T) {
	type faults = nemesis.DiskFault
	for _, x := range []struct {
		faults []faults
		want   lossyfs.Faults
	}{
		{nil, healthyDisk},
		{[]faults{{Full: true}}, lossyfs.Faults{StrictDirectories: true, Capacity: fullBytes}},
		{[]faults{{Full: true, Copies: true}}, lossyfs.Faults{StrictDirectories: true, Capacity: fullBytes, Write: syscall.ENOSPC}},
		{[]faults{{BadSyncs: true}}, lossyfs.Faults{StrictDirectories: true, Sync: syscall.EIO}},
		{[]faults{{BadWrites: true}}, lossyfs.Faults{StrictDirectories: true, Write: syscall.EIO}},
		{[]faults{{BadReads: true, Files: "log.db"}}, lossyfs.Faults{StrictDirectories: true, Read: syscall.EIO, Files: "log.db"}},
		{[]faults{{Sync: ms}}, lossyfs.Faults{StrictDirectories: true, SyncDelay: ms}},
		{[]faults{{Sync: 2 * ms}, {Sync: ms}, {Full: true}}, lossyfs.Faults{StrictDirectories: true, SyncDelay: 2 * ms, Capacity: fullBytes}},
		{[]faults{{Sync: ms}, {BadReads: true, Files: "log.db"}}, lossyfs.Faults{StrictDirectories: true, SyncDelay: ms, Read: syscall.EIO}},
		{[]faults{{BadReads: true, Files: "log.db"}, {Sync: ms}}, lossyfs.Faults{StrictDirectories: true, SyncDelay: ms, Read: syscall.EIO}},
	} {
		var list []*faults
		for _, f := range x.faults {
			list = append(list, &f)
		}
		if got := combineDiskFaults(list); got != x.want {
			t.Errorf("%+v: %+v, want %+v", x.faults, got, x.want)
		}
	}
}

// A server with a failing disk may exit if it logs the disk error. Otherwise it has crashed.
func TestWorker_ExitNeedsDiskError(t *testing.T) {
	eio, enospc := diskErrorStrings(nemesis.DiskFault{BadReads: true}), diskErrorStrings(nemesis.DiskFault{Full: true})
	for _, x := range []struct {
		log     string
		blamed  []string
		excused bool
		want    bool
	}{
		{"read log.db: input/output error", eio, false, true},
		{"write log.db: no space left on device", append(enospc, eio...), false, true},
		{"read log.db: input/output error", nil, false, false},
		{"log.db is corrupt: it is not there", eio, false, false},
		{"read log.db: input/output error", enospc, false, false},
		{"", nil, true, true},
		{"", eio, true, true},
	} {
		path := filepath.Join(t.TempDir(), "log")
		must.Succeed(t, os.WriteFile(path, []byte(x.log), 0o600))
		w := &worker{Process: &procs.Process{Config: procs.Config{Log: path}}, diskErrors: x.blamed, exitExpected: x.excused}
		if got := w.exitAllowed(); got != x.want {
			t.Errorf("log %q, disk errors %q, exit expected %t: exitAllowed = %t, want %t", x.log, x.blamed, x.excused, got, x.want)
		}
	}
}

// Concurrent disk faults always leave a majority of the disks healthy.
func TestScenarios_MostDisksStayHealthy(t *testing.T) {
	for _, s := range Scenarios() {
		lanes := 1
		if s.Together {
			lanes = 2
		}
		for _, f := range s.Faults {
			one := f.Target == nemesis.Leader || f.Target == nemesis.Follower || f.Target == nemesis.Server
			if f.Fails() && (!one || 2*lanes >= s.Servers) {
				t.Errorf("%s, with %d lanes and %d servers: %v can fail a majority of the disks", s.Name, lanes, s.Servers, f)
			}
		}
	}
}
