//go:build linux

package once

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

const callers = 16

// bank is two processes, one of which owns the account that all callers pay into.
type bank struct {
	*proctest.Lab
	database  string
	processes []*proctest.Process
	addresses []string

	acknowledged [callers]atomic.Int64
	retries      atomic.Int64
}

func startBank(t *testing.T) *bank {
	b := &bank{database: proctest.StartPostgres(t), Lab: proctest.New(t)}
	b.StartServers(1, "--member-ttl=3s")
	program, err := os.Executable()
	b.Must(err)
	runDir, err := os.MkdirTemp("/dev/shm", "once-") // RunDir accepts no overlay file system
	b.Must(err)
	t.Cleanup(func() { _ = os.RemoveAll(runDir) })
	for _, name := range []string{"p1", "p2"} {
		address := b.Address()
		b.addresses = append(b.addresses, address)
		b.processes = append(b.processes, b.Command(name, program, "-listen", address, b.database, b.Servers[0], runDir).Start())
	}
	return b
}

var client = &http.Client{Timeout: time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: callers}}

// post sends a request to a random process, and leaves the retry to its caller.
func (b *bank) post(path string) (string, error) {
	resp, err := client.Post("http://"+b.addresses[rand.N(len(b.addresses))]+"/shop"+path, "", nil)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", resp.Status, body)
	}
	return strings.TrimSpace(string(body)), err
}

// pay retries a user's nth payment until it succeeds. The result must then be n.
func (b *bank) pay(user int, n int64) {
	for deadline := time.Now().Add(proctest.Timeout); !b.T.Failed(); time.Sleep(20 * time.Millisecond) {
		got, err := b.post(fmt.Sprintf("/pay?user=%d&number=%d", user, n))
		if err == nil && got == fmt.Sprint(n) {
			return
		}
		if err == nil || time.Now().After(deadline) {
			b.T.Errorf("user %d: got the result %q, %v; want %d", user, got, err, n)
		}
		b.retries.Add(1)
	}
}

func (b *bank) startCallers() (stop func()) {
	var stopped atomic.Bool
	var all sync.WaitGroup
	for user := range callers {
		all.Go(func() {
			for n := int64(1); !stopped.Load(); n++ {
				b.pay(user, n)
				b.acknowledged[user].Store(n)
				b.pay(user, 1+rand.N(n)) // a late copy
				time.Sleep(5 * time.Millisecond)
			}
		})
	}
	return func() {
		stopped.Store(true)
		all.Wait()
	}
}

func (b *bank) awaitProgress() {
	for user := range callers {
		before := b.acknowledged[user].Load()
		proctest.Await(b.T, "a payment", func() bool { return b.acknowledged[user].Load() > before })
	}
	if b.T.Failed() {
		b.T.FailNow()
	}
}

// inject makes a fault strike at the owner's next write, and then brings that process back.
func (b *bank) inject(number int, f fault) {
	mark := fmt.Sprintf("fault-%d.", number)
	query := url.Values{"action": {f.Action}, "after": {fmt.Sprint(f.AfterWrite)}, "mark": {b.Path(mark)}}
	victim := -1
	proctest.Await(b.T, "the fault", func() bool {
		victim = slices.IndexFunc(b.processes, func(p *proctest.Process) bool { return strings.Contains(p.Log(), mark) })
		if victim < 0 {
			_, _ = b.post("/fault?" + query.Encode()) // each time, because the account may have moved
		}
		return victim >= 0
	})
	switch p := b.processes[victim]; f.Action {
	case "kill":
		<-p.Done()
		p.Restart()
	case "freeze":
		proctest.Await(b.T, "the freeze", func() bool { return proctest.Stopped(p.PID()) })
		b.awaitProgress() // on the other process
		p.Signal(syscall.SIGCONT)
	}
}

func TestRetries_ThroughFaults(t *testing.T) {
	b := startBank(t)
	stop := b.startCallers()
	defer stop()
	kills := slices.Repeat([]fault{{Action: "kill"}, {Action: "kill", AfterWrite: true}}, 2)
	others := []fault{
		{Action: "reject"},
		{Action: "time out"},
		{Action: "time out", AfterWrite: true},
		{Action: "freeze"},
		{Action: "freeze", AfterWrite: true},
	}
	b.awaitProgress()
	for i, f := range slices.Concat(kills, others) {
		begin := time.Now()
		b.inject(i, f)
		b.awaitProgress()
		t.Logf("%s, after the write %v: all callers continued within %v", f.Action, f.AfterWrite, time.Since(begin))
	}
	stop()

	db, err := sql.Open("pgx", b.database)
	b.Must(err)
	defer db.Close()
	var text []byte
	var stored account
	b.Must(db.QueryRow("SELECT value FROM berth_state WHERE identity LIKE '%/%'").Scan(&text))
	b.Must(json.Unmarshal(text, &stored))
	var total int64
	for user := range callers {
		want := b.acknowledged[user].Load()
		if got := stored.Paid[fmt.Sprint(user)]; int64(got) != want {
			t.Errorf("user %d: got %d stored payments, want %d", user, got, want)
		}
		total += want
	}
	t.Logf("%d payments took %d retries", total, b.retries.Load())
}
