package runner

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/lossyfs"
	"github.com/berth/berth/jepsen-lite/internal/procs"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/lookupclient/apiv1"
)

// cluster holds the processes of a run and implements nemesis.World (see world.go). It is safe for
// concurrent use.
type cluster struct {
	*hosts
	config   *Config
	dir      rundir.Dir        // the run directory
	rec      *history.Recorder // the test process's own history
	start    int64             // start of the run, from history.Now
	certs    certificates
	balancer *proxy // in front of the servers' gRPC ports, or nil
	// resourceSocket is the path of the fenced resource's socket.
	resourceSocket string
	// identities returns some of the identities that clients are using. It is set before faults
	// start.
	identities func() []string

	mu struct {
		sync.Mutex
		servers    []*server       // current servers
		removed    []*server       // servers that have left the cluster
		nextServer int             // index of the next server
		disks      []*lossyfs.Disk // every lossy disk that was started
		leader     string          // the last known leader
		baseline   history.Usage   // highest usage of any server before clients started
		// restored holds the processes of the cluster that is restored from a snapshot.
		restored []*worker
	}
	members, lockers, clientProcs []*worker    // fixed after the set-up
	reapers                       []*worker    // of the members, or none
	agents                        []*worker    // with their gateway, or none
	floods                        atomic.Int64 // calls of Overload so far
	// membershipMu is held while a server is replaced or corrupted. Two such faults at the same
	// time could leave no majority.
	membershipMu sync.Mutex
	// powerMu is locked while disks discard unsynced data, so that a server that was killed for a
	// power loss cannot restart too early.
	powerMu      sync.RWMutex
	exitWatchers sync.WaitGroup // goroutines that wait for processes to exit
}

// server is a server process with its addresses and storage.
type server struct {
	*worker
	grpc, raft, http string
	data             string        // data directory
	keepsLog         bool          // never compacts its log, even if the other servers do
	disk             *lossyfs.Disk // holds the data directory; nil if that is on the machine's disk
	proxy            *proxy        // in front of the Raft port, or nil

	observed atomic.Pointer[apiv1.ServerStatusResponse] // its latest status, or nil
}

// newCluster configures the processes of a run without starting them.
func newCluster(r *run) (*cluster, error) {
	c, h := r.config, r.hosts
	k := &cluster{hosts: h, config: c, dir: r.dir, rec: r.rec, start: r.start, resourceSocket: r.resourcePath()}
	if c.Scenario.TLS || c.Scenario.inSite() {
		var err error
		if k.certs, err = newCertificates(filepath.Join(r.tmp, "certs")); err != nil {
			return k, err
		}
	}
	var joined []string
	for i := range c.Scenario.Servers {
		_, raft, _ := h.addresses(fmt.Sprintf("s%d", i+1), i)
		joined = append(joined, raft)
	}
	keeper := rand.New(rand.NewPCG(c.Seed, 9)).IntN(c.Scenario.Servers)
	for i := range c.Scenario.Servers {
		s, err := k.newServerLocked(joined, len(joined), i == keeper)
		if err != nil {
			return k, err
		}
		k.mu.servers = append(k.mu.servers, s)
	}
	if k.balanced {
		if err := k.startBalancer(); err != nil {
			return k, err
		}
	}
	var first []string // clients discover the servers that are added later
	for _, x := range k.mu.servers {
		first = append(first, x.grpc)
	}
	kinds := identityKind + "," + onDemandKind
	if c.Scenario.overloads() || c.Scenario.hasArrivals() {
		kinds += "," + workload.FloodKind
	}
	for i := range c.Members {
		name := fmt.Sprintf("m%d", i+1)
		args := slices.Concat(c.workloadArgs(), k.chatArgs(name), r.jobArgs())
		args = append(args, "--kinds", kinds, "--summons", c.Scenario.summoned(), "--servers", strings.Join(first, ","))
		m, err := k.newWorker(name, "member", args...)
		if err != nil {
			return k, err
		}
		k.members = append(k.members, m)
	}
	var keepers []string
	switch lockers := strings.Join(hostNames(0, 0, c.Lockers, 0)[:c.Lockers], ","); {
	case c.Scenario.Unfenced:
		keepers = []string{"--careless", lockers}
	case c.Scenario.witnessed:
		keepers = []string{pinnedFlag, lockers}
	}
	for i := range c.Lockers {
		args := []string{
			"--locks", strings.Join(lockNames, ","), "--ttl", sessionTTL.String(),
			"--seed", fmt.Sprint(c.Seed + uint64(i)), "--servers", strings.Join(first, ","),
		}
		l, err := k.newWorker(fmt.Sprintf("l%d", i+1), "locker", append(args, keepers...)...)
		if err != nil {
			return k, err
		}
		l.kind = "client"
		k.lockers = append(k.lockers, l)
	}
	for i := range c.Askers {
		a, err := k.newWorker(fmt.Sprintf("a%d", i+1), "asker",
			"--kind", identityKind, "--members", strings.Join(k.Members(), ","), "--every", max(clientInterval, c.Rest).String(),
			"--seed", fmt.Sprint(c.Seed+uint64(i)), "--servers", strings.Join(first, ","))
		if err != nil {
			return k, err
		}
		a.kind = "client"
		k.clientProcs = append(k.clientProcs, a)
	}
	return k, errors.Join(k.addReapers(r.tmp), k.addAgents(first))
}

// clientInterval is the mean delay between operations in a client process. It gives each identity a
// few hundred operations while it is in use.
const clientInterval = 60 * time.Millisecond

// nonServers returns the members, lock holders and client processes.
func (k *cluster) nonServers() []*worker { return slices.Concat(k.members, k.lockers, k.clientProcs) }

const identityKind = "room"

// onDemandKind is the kind of the identities that members activate on their own initiative.
const onDemandKind = "note"

var lockNames = []string{"nightly", "gate", "printer"}

// neverSnapshot is a --snapshot-entries value that no run reaches, so the server keeps its whole
// log. Even after a snapshot it would retain a quarter of that many entries.
const neverSnapshot = 1 << 30

// newServerLocked configures the next server. expect is the size of the cluster to bootstrap, or
// zero to join an existing one. If keepsLog is set, the server keeps its whole log even in a
// scenario with compaction.
func (k *cluster) newServerLocked(joined []string, expect int, keepsLog bool) (*server, error) {
	i := k.mu.nextServer
	k.mu.nextServer++
	name := fmt.Sprintf("s%d", i+1)
	dir, err := k.dir.Server(name)
	if err != nil {
		return nil, err
	}
	s := &server{data: filepath.Join(dir, "data"), keepsLog: keepsLog || !k.config.Scenario.Compact}
	s.grpc, s.raft, s.http = k.addresses(name, i)
	if k.config.Scenario.needsLossyDisks() {
		if s.disk, err = lossyfs.Start(append([]string{k.config.Binary}, append(k.config.Command, "disk")...)); err != nil {
			if errors.Is(err, lossyfs.ErrUnavailable) {
				err = &UnavailableError{err}
			}
			return nil, err
		}
		k.mu.disks = append(k.mu.disks, s.disk)
		s.data = filepath.Join(s.disk.Dir(), "data")
		if err := s.disk.SetFaults(healthyDisk); err != nil {
			return nil, errors.Join(err, s.disk.Close())
		}
	}
	serve := child.Server{
		Name: name, DataDir: s.data,
		Raft: k.resolve(s.raft), GRPC: k.resolve(s.grpc), HTTP: k.resolve(s.http),
		Join: joined, Expect: expect,
	}
	if k.config.Scenario.proxied() {
		serve.Raft = proxiedRaft
		s.proxy = newSidecar(k.site(name))
	}
	args := append([]string{k.config.Binary}, serve.Args(k.config.Scenario.timingArgs()...)...)
	if k.named {
		args = append(args, "--advertise", k.publicName(name))
	}
	hosts := []string{k.publicName(name)}
	if k.balanced {
		hosts = append(hosts, k.publicName(balancerHost))
	}
	security, err := k.certs.serverArgs(name, hosts)
	if err != nil {
		return nil, err
	}
	args = append(args, security...)
	entries := neverSnapshot
	if !s.keepsLog {
		entries = 300
	}
	args = append(args, "--pprof", "--snapshot-entries", fmt.Sprint(entries))
	process := procs.Config{
		Name: name, Args: args, Log: filepath.Join(dir, "stdout.log"),
		Site: k.site(name), Env: k.env(name),
	}
	s.worker = &worker{kind: "server", mustExitCleanly: true, Process: &procs.Process{Config: process}}
	if s.proxy != nil {
		return s, s.proxy.start()
	}
	return s, nil
}

// timingArgs returns the servers' flags for timeouts and leases.
func (s *Scenario) timingArgs() []string {
	args := []string{"--timing", cmp.Or(s.Site.Timing, "lan")}
	if s.noReadLeases {
		args = append(args, "--read-leases=off")
	}
	if s.Available && s.Site.shortLease > 0 {
		return append(args, "--member-ttl", s.Site.shortLease.String())
	}
	if s.Available {
		return args
	}
	return append(args,
		"--member-ttl", memberTTL.String(),
		"--read-lease", cmp.Or(s.ReadLease, readLease).String(),
		"--activation-timeout", "1s")
}

// env returns the additional environment of a process.
func (k *cluster) env(name string) []string {
	env := k.clockEnv(name)
	if k.config.Scenario.Available {
		env = append(env, "GOMAXPROCS=1") // idle threads spin, and the load is light
	}
	return env
}

// newWorker configures a member, lock holder or client process.
func (k *cluster) newWorker(name, what string, args ...string) (*worker, error) {
	dir, err := k.dir.Member(name)
	if err != nil {
		return nil, err
	}
	security, err := k.certs.args(name, mtls.Profile{Role: workerRoles[what]})
	if err != nil {
		return nil, err
	}
	args = append(args, security...)
	line := append([]string{k.config.Binary}, k.config.Command...)
	line = append(line, what, "--name", name, "--resource", k.resourceSocket, "--dir", dir, "--start", fmt.Sprint(k.start))
	return &worker{
		kind:            what,
		mustExitCleanly: k.config.Scenario.orderly(),
		Process: &procs.Process{Config: procs.Config{
			Name: name, Args: append(line, args...), Log: filepath.Join(dir, "stdout.log"),
			Site: k.site(name), Env: k.env(name),
		}},
	}, nil
}

// launch starts a process and records the start. When the process exits, launch records a crash
// unless the exit was allowed.
func (k *cluster) launch(w *worker) error {
	w.mu.Lock()
	noted := w.exitRecorded
	w.mu.Unlock()
	if noted != nil && !w.Runs() {
		<-noted // otherwise the previous exit would be judged by the flags reset below
	}
	w.mu.Lock()
	w.exitExpected, w.stopRequested, w.diskErrors = w.leaving, false, nil
	for _, f := range w.diskFaults {
		w.diskErrors = append(w.diskErrors, diskErrorStrings(*f)...)
	}
	w.mu.Unlock()
	k.updateServerList(w)
	if err := w.Process.Start(); err != nil {
		return err
	}
	started := history.Process{Name: w.Name, Kind: w.kind, What: history.ProcessStart, PID: w.PID()}
	if ahead := k.startClock(w.Name).Step; ahead > 0 {
		started.Status = fmt.Sprintf("its clock is %v ahead", ahead.Round(time.Second))
	}
	k.rec.Record(history.Event{Process: &started})
	done, noted := w.Done(), make(chan struct{})
	w.mu.Lock()
	w.exitRecorded = noted
	w.mu.Unlock()
	k.exitWatchers.Go(func() {
		defer close(noted)
		<-done
		what := history.ProcessExit
		if !w.exitAllowed() {
			what = history.ProcessCrash
		}
		k.rec.Record(history.Event{Process: &history.Process{Name: w.Name, Kind: w.kind, What: what, Status: w.ExitStatus()}})
		if what == history.ProcessCrash {
			k.config.Note("%s exited unexpectedly (%s): %s", w.Name, w.ExitStatus(), w.Tail(400))
		}
	})
	return nil
}

// updateServerList puts the current servers on the command line of a member, lock holder or client.
// A process that knows only removed servers could not find the cluster.
func (k *cluster) updateServerList(w *worker) {
	if !slices.Contains(k.nonServers(), w) {
		return
	}
	w.Args[slices.Index(w.Args, "--servers")+1] = strings.Join(k.serverAddresses(w.Name), ",")
}

// logTailBytes is how much of the end of a log is searched for the reason of an exit.
const logTailBytes = 2000

// recordProcess records a process event in the history.
func (k *cluster) recordProcess(w *worker, what string) {
	k.rec.Record(history.Event{Process: &history.Process{Name: w.Name, Kind: w.kind, What: what, PID: w.PID()}})
}

// launchAll starts all processes.
func (k *cluster) launchAll() error {
	for _, s := range k.currentServers() {
		if err := k.launch(s.worker); err != nil {
			return err
		}
	}
	for _, w := range slices.Concat(k.reapers, k.nonServers(), k.agents) {
		if err := k.launch(w); err != nil {
			return err
		}
	}
	return nil
}

// currentServers returns the servers that have not been removed.
func (k *cluster) currentServers() []*server {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.mu.servers)
}

// find returns the named process, or nil if it is unknown or was removed.
func (k *cluster) find(name string) *worker {
	for _, s := range k.currentServers() {
		if s.Name == name {
			return s.worker
		}
	}
	for _, w := range slices.Concat(k.nonServers(), k.agents) {
		if w.Name == name {
			return w
		}
	}
	return nil
}

// server returns the named server, or nil if it is unknown or was removed.
func (k *cluster) server(name string) *server {
	for _, s := range k.currentServers() {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// stopTimeout is how long a graceful shutdown may take.
const stopTimeout = 10 * time.Second

// allProcesses returns every process of the run, including removed servers.
func (k *cluster) allProcesses() []*worker {
	k.mu.Lock()
	defer k.mu.Unlock()
	var list []*worker
	for _, s := range slices.Concat(k.mu.servers, k.mu.removed) {
		list = append(list, s.worker)
	}
	return slices.Concat(list, k.nonServers(), k.reapers, k.agents, k.mu.restored)
}

// recordCrashes searches the logs for crashes and records them in the history.
func (k *cluster) recordCrashes() error {
	var errs []error
	for _, w := range k.allProcesses() {
		lines, err := w.Crashes()
		errs = append(errs, err)
		for _, line := range lines {
			k.rec.Record(history.Event{Process: &history.Process{
				Name: w.Name, Kind: w.kind, What: history.ProcessCrash, Status: line[:min(len(line), 300)],
			}})
			k.config.Note("%s crashed: %s", w.Name, line)
		}
	}
	return errors.Join(errs...)
}

// checkHistoriesComplete returns an error if a member, lock holder or client exited without writing
// its complete history.
func (k *cluster) checkHistoriesComplete() error {
	var errs []error
	for _, w := range k.nonServers() {
		if w.PID() == 0 || strings.HasPrefix(w.ExitStatus(), "signal: ") {
			continue // it never ran or was killed
		}
		dir := filepath.Dir(w.Log)
		whole, err := workload.Whole(dir)
		if err == nil && !whole {
			err = fmt.Errorf("the history of %s in %s is truncated: it could not be written", w.Name, dir)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// shutdown stops all processes, servers last, then copies the Raft logs and closes the disks.
func (k *cluster) shutdown() error {
	k.mu.Lock()
	all, restored := slices.Concat(k.mu.servers, k.mu.removed), slices.Clone(k.mu.restored)
	k.mu.Unlock()
	err := errors.Join(stopAll(k.nonServers()), stopAll(k.reapers), stopAll(k.agents), stopAll(restored), k.checkHistoriesComplete())
	var servers []*worker
	for _, s := range all {
		servers = append(servers, s.worker)
	}
	err = errors.Join(err, stopAll(servers))
	k.balancer.stop()
	k.exitWatchers.Wait()
	err = errors.Join(err, k.copyLogs())
	for _, s := range all {
		s.proxy.stop()
		if s.disk != nil {
			err = errors.Join(err, s.disk.Close())
		}
	}
	return err
}
