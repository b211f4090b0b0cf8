package state

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/longtest"
)

// expiryServices has the command of a service with carts that expire, for each class.
var expiryServices = map[string]proctest.Service{
	"express": func(port string) []string { return []string{"node", testDir + "/services/expiry.js", port} },
	"fastapi": func(port string) []string {
		return []string{frameworks + "/python", "-m", "uvicorn", "expiry_fastapi:app", "--port", port, "--log-level", "warning"}
	},
	"flask": func(port string) []string {
		return []string{python, "-m", "gunicorn", "--preload", "--threads", "16", "--bind", "127.0.0.1:" + port, "expiry_flask:app"}
	},
}

const shopLease = 4 * time.Second

// shop is a cluster, a database, and the instances of one of those services, all with TLS.
type shop struct {
	*proctest.Lab
	database *database
	servers  []*proctest.Server
	agents   []*proctest.Agent
	tls      []string
	proxy    *proxy // in front of the database
}

func startShop(t *testing.T, service string, servers, instances int) *shop {
	s := newShop(t, service, servers)
	s.startInstances(instances, expiryServices[service])
	return s
}

// newShop starts the database and the servers.
func newShop(t testing.TB, service string, servers int) *shop {
	s := &shop{}
	if service == "flask" {
		s.database = startMariaDB(t)
	} else {
		s.database = startPostgres(t)
	}
	s.proxy = newProxy(t, s.database)
	s.Lab = proctest.New(t)
	s.tls = s.IssueForAll()
	s.servers = s.StartServers(servers, append(s.tls, "--member-ttl="+shopLease.String())...)
	return s
}

func (s *shop) startInstances(n int, service proctest.Service, moreFlags ...string) {
	address := s.proxy.address
	for i := range n {
		flags := []string{
			"--route=cart=/carts/{key}", "--route=reminder=/reminders/{key}", "--pass=/admin",
			"--leave-rate=1000", "--idle-timeout=2s", "--peer-listen=" + s.Address(),
		}
		a := s.NewAgent(fmt.Sprint("a", i+1), service, slices.Concat(flags, s.tls, moreFlags)...)
		a.Cmd.Env = append(a.Cmd.Env, fmt.Sprint("LIFETIME_MS=", cartLifetime.Milliseconds()),
			"DATABASE_URL=postgres://test@"+address.String()+"/postgres?sslmode=disable", "DATABASE_PORT="+strconv.Itoa(address.Port))
		original.withLibrary(a.Process).Start()
		s.agents = append(s.agents, a)
	}
	for _, a := range s.agents {
		a.AwaitReady()
	}
}

// send repeats a request to the first instance until it succeeds.
func (s *shop) send(method, path, body string) {
	s.Await(method+" "+path, func() error {
		_, err := request(method, "http://"+s.agents[0].Listen+path, body)
		return err
	})
}

var shopFaults = []struct {
	name   string
	inject func(s *shop, round int)
}{
	{"rollout", (*shop).rollOut},
	{"kill", (*shop).killAgent},
	{"freeze", (*shop).freezeInstance},
	{"killed leader", (*shop).killLeader},
	{"restart of the database", (*shop).restartDatabase},
}

// The manual's carts lose no deadline, expire no earlier, undo no change, and keep no released item,
// whatever fails.
// The three clusters need the processors, so no other test runs meanwhile.
func TestDeadlines_Ledger(t *testing.T) {
	for service := range expiryServices {
		t.Run(service, func(t *testing.T) {
			t.Parallel()
			s := startShop(t, service, 3, 3)
			l := &ledger{sent: map[string]time.Time{}, lastSeen: map[string]time.Time{}}
			stopShoppers := s.startShoppers(l)
			defer stopShoppers()

			for round := range longtest.Rounds(5, 1) {
				for _, fault := range shopFaults {
					s.awaitTraffic(l)
					begin := time.Now()
					fault.inject(s, round)
					t.Logf("%s: from %s for %v", fault.name, begin.Format(time.TimeOnly), time.Since(begin).Round(time.Millisecond))
				}
			}
			s.awaitTraffic(l)
			stopShoppers()
			s.awaitExpiry()
			l.check(t, s.Read("released.jsonl"))
		})
	}
}

// startShoppers starts enough of them that a fault meets carts in each phase.
func (s *shop) startShoppers(l *ledger) (stop func()) {
	var addresses []string
	for _, a := range s.agents {
		addresses = append(addresses, a.Listen)
	}
	var isStopped atomic.Bool
	var keys atomic.Int64
	var shoppers sync.WaitGroup
	for range 20 {
		shoppers.Go(func() {
			for !isStopped.Load() {
				time.Sleep(rand.N(2 * time.Second))
				l.shop(addresses, fmt.Sprint(keys.Add(1)))
			}
		})
	}
	return func() {
		isStopped.Store(true)
		shoppers.Wait()
	}
}

// awaitTraffic waits until the service has acknowledged more changes.
func (s *shop) awaitTraffic(l *ledger) {
	want := l.countAcknowledged() + 30
	proctest.Await(s.T, "the service acknowledges no changes", func() bool { return l.countAcknowledged() >= want })
}

// awaitExpiry reads the table directly. A cart that stays there has lost its deadline.
func (s *shop) awaitExpiry() {
	s.Await("all carts to expire", func() error {
		var left int
		var example string
		const query = "SELECT count(*), coalesce(min(identity), '') FROM berth_state WHERE identity LIKE 'cart/%' AND value IS NOT NULL"
		if err := s.database.QueryRow(query).Scan(&left, &example); err != nil || left == 0 {
			return err
		}
		return fmt.Errorf("%d are left, such as %s", left, example)
	})
}

func (s *shop) rollOut(int) {
	for _, a := range s.agents {
		a.Signal(syscall.SIGTERM)
		a.Restart()
		a.AwaitReady()
	}
}

// serviceOf returns a function that signals the process group of an agent's service. That may have
// ended: with the agent, or after a lost lease on a busy machine. An instance in Go has none.
func serviceOf(a *proctest.Agent) (signal func(syscall.Signal)) {
	if a.Upstream == "" {
		return func(syscall.Signal) {}
	}
	group := a.ServicePID()
	return func(s syscall.Signal) { _ = syscall.Kill(-group, s) }
}

// killAgent kills an instance as the loss of its machine would.
func (s *shop) killAgent(round int) {
	a := s.agents[round%len(s.agents)]
	signalService := serviceOf(a)
	a.Kill()
	signalService(syscall.SIGKILL)
	// On a busy machine, the service can outlast the start of the next agent, which would then exit.
	proctest.Await(s.T, "the killed service still listens", func() bool {
		conn, err := net.Dial("tcp", cmp.Or(a.Upstream, a.Listen))
		if err == nil {
			_ = conn.Close()
		}
		return err != nil
	})
	a.Restart()
	a.AwaitReady()
}

// freezeInstance stops an agent and its service for longer than their lease. The service resumes first,
// and finishes its callbacks although its keys have new owners.
func (s *shop) freezeInstance(round int) {
	a := s.agents[(round+1)%len(s.agents)]
	signalService := serviceOf(a)
	a.Signal(syscall.SIGSTOP)
	signalService(syscall.SIGSTOP)
	time.Sleep(shopLease + 2*time.Second)
	signalService(syscall.SIGCONT)
	time.Sleep(200 * time.Millisecond)
	a.Signal(syscall.SIGCONT)
	a.AwaitReady()
}

func (s *shop) killLeader(int) {
	leader := s.Leader(s.servers)
	leader.Signal(os.Kill)
	s.Leader(s.servers) // waits for the next
	leader.Restart()
}

func (s *shop) restartDatabase(int) {
	s.database.stop()
	time.Sleep(cartLifetime)
	s.database.start()
}

// The manual's reminder repeats without a request. A cart that a restore has brought back expires after
// a sweep.
func TestDeadlines_ReminderAndRestore(t *testing.T) {
	t.Parallel()
	s := startShop(t, "express", 1, 2)
	s.send("PUT", "/reminders/a%2541", "ann")
	proctest.Await(t, "no three different mails", func() bool {
		mails := slices.Compact(slices.Collect(strings.Lines(s.Read("mails.txt"))))
		return len(mails) >= 3 && strings.HasPrefix(mails[2], "ann reminder/a%2541 ")
	})

	_, err := s.database.Exec(fmt.Sprintf(`INSERT INTO berth_state VALUES ('cart/old', 1, 1, '{"items":["tea"],"expires":%d}')`, past*1000))
	s.Must(err)
	s.send("POST", "/admin/sweep", "")
	s.awaitExpiry()
	if got := s.Read("released.jsonl"); !strings.Contains(got, `["tea"]`) {
		t.Errorf("got the calls %q, want one for the restored cart", got)
	}
}

// After a restore of berth, the cart has no alarm. It expires without a call of sweep.
func TestDeadlines_SweptAfterRestore(t *testing.T) {
	for service, expires := range map[string]int64{"express": past * 1000, "fastapi": past, "flask": past} {
		t.Run(service, func(t *testing.T) {
			t.Parallel()
			s := startShop(t, service, 1, 1)
			proctest.Await(t, "no mark", func() bool {
				const query = `SELECT 1 FROM berth_state WHERE identity = 'berth-sweep-cart' AND version > 0`
				return s.database.QueryRow(query).Scan(new(int)) == nil
			})
			_, err := s.database.Exec(fmt.Sprintf(`INSERT INTO berth_state VALUES ('cart/old', 1, 1, '{"items":["tea"],"expires":%d}')`, expires))
			s.Must(err)
			s.restoreEmptyCluster()
			s.awaitExpiry()
			if got := s.Read("released.jsonl"); !strings.Contains(got, `"tea"`) {
				t.Errorf("got the calls %q, want one for the restored cart", got)
			}
		})
	}
}

// A restore of the database has brought back a cart whose alarm has ended. It expires without a call of sweep.
func TestDeadlines_SweptAtColdStart(t *testing.T) {
	for service, expires := range map[string]int64{"express": past * 1000, "fastapi": past, "flask": past} {
		t.Run(service, func(t *testing.T) {
			t.Parallel()
			s := startShop(t, service, 1, 1)
			agent := s.agents[0]
			agent.Signal(syscall.SIGTERM)
			<-agent.Done()
			_, err := s.database.Exec(fmt.Sprintf(`INSERT INTO berth_state VALUES ('cart/old', 1, 1, '{"items":["tea"],"expires":%d}')`, expires))
			s.Must(err)
			agent.Restart()
			agent.AwaitReady()
			s.awaitExpiry()
			if got := s.Read("released.jsonl"); !strings.Contains(got, `"tea"`) {
				t.Errorf("got the calls %q, want one for the restored cart", got)
			}
		})
	}
}

// restoreEmptyCluster restores the only server without a backup, and restarts the only instance.
func (s *shop) restoreEmptyCluster() {
	agent, server := s.agents[0], s.servers[0]
	agent.Signal(syscall.SIGTERM)
	<-agent.Done()
	server.Kill()
	<-server.Done()

	dataDir := s.Path(server.Name)
	s.Must(os.RemoveAll(dataDir))
	if output, status := s.Output("snapshot", "restore", "--empty", "--name", server.Name, "--data-dir", dataDir); status != 0 {
		s.T.Fatalf("the restore has failed: %s", output)
	}
	server.Restart()
	agent.Restart()
	agent.AwaitReady()
}

// Each paragraph of the manual's samples is part of a service that the tests above run.
func TestDeadlines_SamplesAreServices(t *testing.T) {
	// The manual leaves out the types that only a strict checker needs.
	typeHint := regexp.MustCompile(`/\*\* @type \{\w+\} \*/ \((\{.*?\})\)|\[Cart\]`)
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	code := read(testDir+"/services/expiry.js") + read(testDir+"/services/expiry_flask.py")
	code = typeHint.ReplaceAllString(code, "$1")

	_, text, _ := strings.Cut(read(proctest.RepoPath("docs/jobs-reference.md")), "### Deadlines\n")
	text, _, _ = strings.Cut(text, "\n### ")
	samples := regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(text, -1)
	if len(samples) == 0 {
		t.Error("the section has no samples")
	}
	for _, sample := range samples {
		for paragraph := range strings.SplitSeq(sample[1], "\n\n") {
			if !strings.Contains(code, paragraph) {
				t.Errorf("no service has this code:\n%s", paragraph)
			}
		}
	}
}
