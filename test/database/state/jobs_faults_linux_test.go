package state

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient/apiv1"
)

// accountServices has the command of each service with accounts that runs behind an agent.
var accountServices = map[string]proctest.Service{
	"express": func(port string) []string { return []string{"node", testDir + "/services/accounts.js", port} },
	"fastapi": func(port string) []string {
		return []string{frameworks + "/python", "-m", "uvicorn", "accounts_fastapi:app", "--port", port, "--log-level", "warning"}
	},
	"flask": func(port string) []string {
		return []string{python, "-m", "gunicorn", "--preload", "--threads", "16", "--bind", "127.0.0.1:" + port, "accounts_flask:app"}
	},
}

// bank is a shop whose three instances have the same accounts, in Node.js, Python and Go.
type bank struct {
	*shop
	ledger jobsLedger
}

// Whatever fails, no job or message is lost, applied twice, applied although canceled or dropped, or out of order.
// The short form takes one of Python's classes, and one victim for each fault.
func TestJobs_Ledger(t *testing.T) {
	t.Parallel()
	seed := int(testseed.Get(t) % 6)
	classes := []string{"fastapi", "flask"}
	if !longtest.Full() {
		classes = classes[seed%2:][:1]
	}
	program := buildService(t, "accounts")
	for _, class := range classes {
		t.Run(class, func(t *testing.T) {
			b := startBank(t, class, program)
			stopCustomers := b.startCustomers()
			defer stopCustomers()
			for round := range longtest.Rounds(3, 1) {
				b.injectFaults(seed + round)
			}
			b.awaitEachLanguage()
			stopCustomers()
			b.check()
		})
	}
}

// buildService returns the path of a service in Go. It stays in the cache, so that a later test links nothing.
func buildService(t testing.TB, name string) string {
	path := proctest.RepoPath(".ci/cache/" + name)
	build := exec.Command("go", "-C", testDir, "build", "-buildvcs=false", "-ldflags=-w", "-o", path, "./services/"+name)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return path
}

// newInstanceInGo prepares the process of a program from buildService.
func (s *shop) newInstanceInGo(program string) *proctest.Agent {
	a := &proctest.Agent{Daemon: proctest.Daemon{Admin: s.Address()}, Listen: s.Address()}
	a.Process = s.Command("go", program, a.Listen, s.Address(), a.Admin)
	a.Cmd.Env = append(a.Cmd.Env, "BERTH_SERVER="+strings.Join(s.Servers, ","),
		"BERTH_TLS_CERT="+s.TLS.Cert, "BERTH_TLS_KEY="+s.TLS.Key, "BERTH_TLS_CA="+s.TLS.CA)
	return a
}

func startBank(t *testing.T, class, program string) *bank {
	return startBankOf(t, 3, program, "express", class, "go")
}

// startBankOf starts an instance for each name: "go" for program, or one of accountServices.
func startBankOf(t testing.TB, servers int, program string, names ...string) *bank {
	b := &bank{shop: newShop(t, "express", servers)}
	for i, name := range names {
		if name == "go" {
			b.agents = append(b.agents, b.newInstanceInGo(program))
			continue
		}
		flags := []string{"--route=account=/accounts/{key}", "--leave-rate=1000", "--idle-timeout=2s", "--peer-listen=" + b.Address()}
		b.agents = append(b.agents, b.NewAgent(fmt.Sprint(name, "-", i+1), accountServices[name], slices.Concat(flags, b.tls)...))
	}

	for _, a := range b.agents {
		a.Cmd.Env = append(a.Cmd.Env, "DATABASE_URL=postgres://test@"+b.proxy.address.String()+"/postgres?sslmode=disable")
		original.withLibrary(a.Process).Start()
	}
	for _, a := range b.agents {
		a.AwaitReady()
	}
	return b
}

// startCustomers makes about 20 orders a second, or 60 in the long form. Each customer waits for its
// response, so a slow machine gets fewer.
func (b *bank) startCustomers() (stop func()) {
	var addresses []string
	for _, a := range b.agents {
		addresses = append(addresses, a.Listen)
	}
	b.ledger.drops, b.ledger.repair = map[string]bool{}, b.repairJob
	var isStopped atomic.Bool
	var customers sync.WaitGroup
	for range longtest.Rounds(36, 12) {
		customers.Go(func() {
			for !isStopped.Load() {
				time.Sleep(rand.N(time.Second))
				b.ledger.order(addresses)
			}
		})
	}
	return func() {
		isStopped.Store(true)
		customers.Wait()
	}
}

// repairJob retries or drops the job of an order, if that job is still stored.
func (b *bank) repairJob(key, id string) {
	ctx, cancel := context.WithTimeout(b.T.Context(), 2*time.Second)
	defer cancel()
	api := apiv1.NewJobsClient(b.Client.Conn())
	list, _ := api.ListJobs(ctx, &apiv1.ListJobsRequest{Kind: "account", Key: key}) // it fails during some faults
	i := slices.IndexFunc(list.GetJobs(), func(job *apiv1.Job) bool { return job.Id == id })
	switch {
	case i < 0:
	case rand.N(2) == 0:
		_, _ = api.RetryJobs(ctx, &apiv1.RetryJobsRequest{Kind: "account", Key: key, Token: list.Jobs[i].Token})
	default:
		_, err := api.DropJob(ctx, &apiv1.DropJobRequest{Kind: "account", Key: key, Token: list.Jobs[i].Token})
		b.ledger.recordDrop(id, err == nil)
	}
}

func (b *bank) injectFaults(round int) {
	inject := func(name string, fault func()) {
		b.awaitOrders()
		begin := time.Now()
		fault()
		b.T.Logf("%s: from %s for %v", name, begin.Format(time.TimeOnly), time.Since(begin).Round(time.Millisecond))
	}
	inject("rollback", func() { b.release("ROLLED_BACK=1") })
	inject("rollout", func() { b.release("ROLLED_BACK=") })
	inject("kill", func() { b.killAgent(round) })
	inject("freeze", func() { b.freezeInstance(round) })
	inject("killed leader", func() { b.killLeader(round) })
	inject("restart of the database", func() { b.restartDatabase(round) })
}

// release rolls out a setting. A release that is rolled back has no job and no message.
func (b *bank) release(setting string) {
	for _, a := range b.agents {
		a.Cmd.Env = append(a.Cmd.Env, setting)
	}
	b.rollOut(0)
}

func (b *bank) awaitOrders() {
	want := b.ledger.countAcknowledged() + 20
	proctest.Await(b.T, "the services acknowledge no orders", func() bool { return b.ledger.countAcknowledged() >= want })
}

// awaitEachLanguage makes sure that the ledger is not right for lack of work.
func (b *bank) awaitEachLanguage() {
	b.awaitOrders()
	b.Await("results in each language, and a canceled job", func() error {
		logs, _, err := b.readAccounts()
		if got := tallyOf(nil, logs); err == nil && (len(got.results) < 3 || got.canceled == 0) {
			err = fmt.Errorf("got the results %v, and %d canceled jobs", got.results, got.canceled)
		}
		return err
	})
}

// readAccounts reads the table directly, which wakes no key. pending has the headers with an entry.
func (b *bank) readAccounts() (logs accountLogs, pending []string, err error) {
	rows, err := b.database.Query("SELECT identity, value FROM berth_state WHERE identity LIKE 'account/%' AND value IS NOT NULL")
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	logs = accountLogs{}
	for rows.Next() {
		var identity, column string
		if err := rows.Scan(&identity, &column); err != nil {
			return nil, nil, err
		}
		header, rest, err := parseColumn(column)
		var value struct{ Log []string }
		if err == nil && rest != "" {
			err = json.Unmarshal([]byte(rest), &value)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", identity, err)
		}
		logs[strings.TrimPrefix(identity, "account/")] = value.Log
		if len(header.Entries) > 0 {
			pending = append(pending, fmt.Sprintf("%s has %s", identity, toJSON(header)))
		}
	}
	return logs, pending, rows.Err()
}

// check waits for the end of all work, without a request, and then checks the ledger.
func (b *bank) check() {
	var logs accountLogs
	var pending []string
	var err error
	proctest.Eventually(func() bool {
		time.Sleep(200 * time.Millisecond) // the table is large for a poll
		logs, pending, err = b.readAccounts()
		return err == nil && len(pending) == 0
	})
	b.Must(err)
	if len(pending) > 0 {
		b.T.Errorf("%d accounts still have work: %s", len(pending), pending[0])
	}

	got := tallyOf(b.ledger.responses, logs)
	dropped := got.excuseDrops(b.ledger.drops)
	for what, ids := range got.violations {
		b.T.Errorf("got %d %s, want 0: %.20q", len(ids), what, ids)
	}
	b.T.Logf("%d jobs, of which %d canceled and %d dropped; results %v; %d messages", got.jobs, got.canceled, dropped, got.results, got.messages)
}
