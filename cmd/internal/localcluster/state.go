package localcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// Server is one server of the cluster.
type Server struct {
	Name string `json:"name"`
	// Role is leader, follower, nonvoter or forming, as of the last query.
	Role string `json:"role,omitempty"`
	// GRPC, HTTP and Raft are addresses, host:port.
	GRPC string `json:"grpc"`
	HTTP string `json:"http"`
	Raft string `json:"raft"`
	// PID is zero if the server is not running.
	PID int `json:"pid"`
	// Args is the server's command line, starting with the binary.
	Args []string `json:"args"`
}

// Host is one demo member.
type Host struct {
	Name string   `json:"name"`
	PID  int      `json:"pid"`
	Args []string `json:"args"`
}

// State describes a cluster's processes. It is stored in cluster.json.
type State struct {
	Servers []Server `json:"servers"`
	Hosts   []Host   `json:"hosts"`
	// Removed lists the servers that were removed from the cluster. Their files are still in the
	// directory.
	Removed []string `json:"removed,omitempty"`
	// Directory is where the state was loaded from. In the file, it is where the state was saved.
	Directory string `json:"directory"`
	// Ephemeral indicates that the directory is removed when the cluster stops.
	Ephemeral bool `json:"ephemeral,omitempty"`
	// Kinds lists the kinds that the demo members host.
	Kinds []string `json:"kinds,omitempty"`
	// Started is when the cluster was last started as a whole. It tells one run from the next.
	Started time.Time `json:"started,omitzero"`
	// Born maps each pid to its start time, so that a process that reuses the pid is never
	// signaled.
	Born map[int]string `json:"born,omitempty"`
}

const stateFile = "cluster.json"

// DefaultDir returns the default directory of a cluster: berth/dev below XDG_DATA_HOME or
// ~/.local/share.
func DefaultDir() string { return filepath.Join(baseDir(), "dev") }

// EphemeralDir returns the default directory of an ephemeral cluster.
func EphemeralDir() string { return filepath.Join(baseDir(), "ephemeral") }

func baseDir() string {
	base := os.Getenv("XDG_DATA_HOME")
	if base == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			home = os.TempDir()
		}
		base = filepath.Join(home, ".local", "share")
	}
	return filepath.Join(base, "berth")
}

// ErrNoCluster means that the directory contains no cluster.
var ErrNoCluster = errors.New("no local cluster")

// Load reads the state of the cluster in a directory. It sets the PID of each exited process to
// zero.
func Load(dir string) (*State, error) {
	b, err := os.ReadFile(filepath.Join(dir, stateFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w in %s", ErrNoCluster, dir)
	}
	if err != nil {
		return nil, err
	}
	s := &State{}
	if err := json.Unmarshal(b, s); err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, stateFile), err)
	}
	written := s.Directory
	if s.Directory, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	own := s.livePID
	if isCopy(written, s.Directory) {
		own = func(int) int { return 0 } // the processes belong to the original
	}
	for i := range s.Servers {
		s.Servers[i].PID = own(s.Servers[i].PID)
	}
	for i := range s.Hosts {
		s.Hosts[i].PID = own(s.Hosts[i].PID)
	}
	return s, nil
}

// lockDir takes an exclusive lock on a directory, which serializes starting and stopping its
// cluster. It does nothing if the file system does not support flock.
func lockDir(dir string) (release func()) {
	d, err := os.Open(dir)
	if err != nil {
		return func() {} // the caller's next operation on the directory reports the error
	}
	_ = syscall.Flock(int(d.Fd()), syscall.LOCK_EX)
	return func() { _ = d.Close() }
}

// isCopy reports whether the cluster in dir is a copy of the one saved in written. If the original
// no longer exists, the cluster was moved instead.
func isCopy(written, dir string) bool {
	original, err := os.Stat(written)
	if err != nil {
		return false
	}
	here, err := os.Stat(dir)
	if err != nil || os.SameFile(original, here) {
		return false
	}
	_, err = os.Stat(filepath.Join(written, stateFile))
	return err == nil
}

// livePID returns pid if that process of the cluster is still running, and zero otherwise.
func (s *State) livePID(pid int) int {
	if pid == 0 || !alive(pid) || s.Born[pid] != startTime(pid) {
		return 0
	}
	return pid
}

// IsRunning reports whether any process of the cluster is running.
func (s *State) IsRunning() bool { return len(s.pids()) > 0 }

// Complete reports whether all processes of the cluster are running.
func (s *State) Complete() bool { return len(s.pids()) == len(s.Servers)+len(s.Hosts) }

// pids returns the running processes, members first.
func (s *State) pids() []int {
	var list []int
	for _, h := range s.Hosts {
		if h.PID != 0 {
			list = append(list, h.PID)
		}
	}
	for _, x := range s.Servers {
		if x.PID != 0 {
			list = append(list, x.PID)
		}
	}
	return list
}

// save writes cluster.json atomically.
func (s *State) save() error {
	s.Born = map[int]string{}
	for _, pid := range s.pids() {
		s.Born[pid] = startTime(pid)
	}
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	path := filepath.Join(s.Directory, stateFile)
	if err := os.WriteFile(path+".new", append(b, '\n'), 0o600); err != nil {
		_ = os.Remove(path + ".new") // a full disk leaves a partial file
		return err
	}
	return os.Rename(path+".new", path)
}

// terminate stops the members and then the servers. Each group gets SIGTERM, and SIGKILL after the
// timeout.
func (s *State) terminate(timeout time.Duration) {
	var hosts, servers []int
	for _, h := range s.Hosts {
		hosts = append(hosts, h.PID)
	}
	for _, x := range s.Servers {
		servers = append(servers, x.PID)
	}
	for _, pids := range [][]int{hosts, servers} {
		s.terminateAll(pids, time.Now().Add(timeout))
	}
}

func (s *State) terminateAll(pids []int, deadline time.Time) {
	for _, pid := range pids {
		if s.livePID(pid) != 0 {
			_ = syscall.Kill(pid, syscall.SIGTERM)
		}
	}
	for _, pid := range pids {
		for s.livePID(pid) != 0 {
			if time.Now().After(deadline) {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// Addresses returns the gRPC addresses of the servers.
func (s *State) Addresses() []string {
	var list []string
	for _, x := range s.Servers {
		list = append(list, x.GRPC)
	}
	return list
}

// Running returns the running cluster in [DefaultDir] or [EphemeralDir], or nil if there is none.
func Running() *State {
	for _, dir := range []string{DefaultDir(), EphemeralDir()} {
		if s, err := Load(dir); err == nil && s.IsRunning() {
			return s
		}
	}
	return nil
}
