//go:build system && linux

package main

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
)

// deployment is three processes behind HAProxy, with PostgreSQL, a reaper, TLS and roles.
type deployment struct {
	*proctest.Lab
	url       string // of HAProxy
	database  string
	processes []*process
}

type process struct {
	proctest.Daemon
	listen, peerListen string
}

func startDeployment(t *testing.T) *deployment {
	d := &deployment{Lab: proctest.New(t)}
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", d.Path("wallet"), ".").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	d.startCluster()
	d.database = proctest.StartPostgres(t)
	runDir, err := os.MkdirTemp("/dev/shm", "wallet-") // RunDir accepts no overlay file system
	d.Must(err)
	t.Cleanup(func() { _ = os.RemoveAll(runDir) })
	variables := []string{
		"BERTH_SERVER=" + d.Servers[0],
		"BERTH_TLS_CERT=certs/wallet.crt", "BERTH_TLS_KEY=certs/wallet.key", "BERTH_TLS_CA=certs/ca.crt",
		"DATABASE_URL=" + d.database, "WALLET_SECRET=" + secret, "BERTH_RUN_DIR=" + runDir,
	}
	reaper := d.Berth("reaper", "member", "reap", runDir)
	reaper.Cmd.Env = append(reaper.Cmd.Env, variables...)
	reaper.Start()
	for i := range 3 {
		port, err := freeport.Take(1)
		d.Must(err)
		port.Close() // a reservation would conflict with a listener on all addresses
		p := &process{listen: fmt.Sprint("127.0.0.1:", port.First), peerListen: d.Address()}
		p.Admin = d.Address()
		p.Process = d.Command(fmt.Sprint("w", i+1), d.Path("wallet"))
		p.Cmd.Env = append(p.Cmd.Env, variables...)
		wildcard := fmt.Sprint(":", port.First) // on loopback, a service has no ShutdownDelay
		p.Cmd.Env = append(p.Cmd.Env, "BERTH_LISTEN="+wildcard, "BERTH_PEER_LISTEN="+p.peerListen, "BERTH_ADMIN_LISTEN="+p.Admin)
		p.Start()
		d.processes = append(d.processes, p)
	}
	for _, p := range d.processes {
		p.AwaitReady()
	}
	d.startHAProxy()
	return d
}

// startCluster starts one server. Its long lease outlasts a busy machine, and leaves it to the
// reaper or the restarted member to free the wallets of a crashed process.
func (d *deployment) startCluster() {
	for _, args := range []string{"s1 --host 127.0.0.1", "wallet --role member --kinds wallet", "admin --role admin"} {
		if status := d.Berth("certs", strings.Fields("certs "+args)...).Start().Status(); status != 0 {
			d.T.Fatalf("berth certs %s: got status %d, want 0", args, status)
		}
	}
	d.TLS = lookupclient.TLSFiles{Cert: d.Path("certs/admin.crt"), Key: d.Path("certs/admin.key"), CA: d.Path("certs/ca.crt")}
	d.StartServers(1, "--tls-cert=certs/s1.crt", "--tls-key=certs/s1.key", "--tls-ca=certs/ca.crt", "--member-ttl=30s")
}

// startHAProxy runs the example's configuration, with the manual's retries and the addresses of the test.
func (d *deployment) startHAProxy() {
	config, err := os.ReadFile("deploy/haproxy.cfg")
	d.Must(err)
	page, err := os.ReadFile("../../docs/retries.md")
	d.Must(err)
	_, retries, _ := strings.Cut(string(page), "```haproxy\n")
	retries, _, found := strings.Cut(retries, "```")
	if !found {
		d.T.Fatal("retries.md has no lines for HAProxy")
	}
	config = append(config, retries...)
	address := d.Address()
	replacements := []string{"bind :80", "bind " + address}
	for _, p := range d.processes {
		replacements = append(replacements, p.Name+".example.com:8080 port 8082", p.listen+" port "+proctest.Port(p.Admin))
	}
	text := "global\n    maxconn 100\n" + strings.NewReplacer(replacements...).Replace(string(config))
	if strings.Contains(text, "example.com") || strings.Contains(text, "bind :") {
		d.T.Fatalf("the configuration still has an address that is not the test's:\n%s", text)
	}
	d.Must(os.WriteFile(d.Path("haproxy.cfg"), []byte(text), 0o600))
	d.Command("haproxy", "/usr/sbin/haproxy", "-db", "-f", "haproxy.cfg").Start()
	d.AwaitListener("tcp", address)
	d.url = "http://" + address
}

// replace stops a process, starts it again, and waits until HAProxy uses it.
func (d *deployment) replace(p *process, signal syscall.Signal) {
	isUp := "Server wallet/" + p.Name + " is UP"
	isDown := "Server wallet/" + p.Name + " is DOWN"
	p.Signal(signal)
	if status := p.Status(); signal == syscall.SIGTERM && status != 0 {
		d.T.Errorf("%s exited with status %d, want 0", p.Name, status)
	}
	p.Restart()
	p.AwaitReady()
	proctest.Await(d.T, isUp, func() bool {
		log := d.Read("haproxy.log")
		return strings.Count(log, isUp) == strings.Count(log, isDown)
	})
}

func (d *deployment) ownerOf(user string) *process {
	row := d.Run("place", "wallet/"+user, "--tls-cert="+d.TLS.Cert, "--tls-key="+d.TLS.Key, "--tls-ca="+d.TLS.CA)
	for _, p := range d.processes {
		if strings.Contains(row, p.peerListen) {
			return p
		}
	}
	d.T.Fatalf("no process owns the wallet of %s:\n%s", user, row)
	return nil
}

const users = 8

func userName(i int) string { return fmt.Sprint("user", i) }

// load has pairs of users who pay each other, and retry each payment until it succeeds.
type load struct {
	acknowledged, failed [users]atomic.Int64
	stop                 func()
}

func (d *deployment) startLoad() *load {
	l := &load{}
	var stopped atomic.Bool
	var payers sync.WaitGroup
	for i := range users {
		payers.Go(func() {
			payment := fmt.Sprintf(`{"to": %q, "amount": 1}`, userName(i^1))
			for mustRetry := false; mustRetry || !stopped.Load(); time.Sleep(50 * time.Millisecond) {
				key := fmt.Sprint(l.acknowledged[i].Load())
				_, err := call(d.url, userName(i), "/payments", payment, key)
				mustRetry = err != nil && !d.T.Failed()
				if err != nil {
					d.T.Log(err)
					l.failed[i].Add(1)
				} else {
					l.acknowledged[i].Add(1)
				}
			}
		})
	}
	l.stop = func() {
		stopped.Store(true)
		payers.Wait()
	}
	d.T.Cleanup(l.stop)
	return l
}

func (l *load) awaitProgress(t *testing.T) {
	for i := range users {
		before := l.acknowledged[i].Load()
		proctest.Await(t, "payments of "+userName(i), func() bool { return l.acknowledged[i].Load() > before+2 })
	}
}

func (l *load) totals() (acknowledged, failed int64) {
	for i := range users {
		acknowledged += l.acknowledged[i].Load()
		failed += l.failed[i].Load()
	}
	return acknowledged, failed
}

func TestDeployment(t *testing.T) {
	d := startDeployment(t)
	l := d.startLoad()
	l.awaitProgress(t)
	if p := d.processes[0]; p.Metric("process_start_time_seconds") == 0 {
		t.Errorf("%s serves no metrics", p.Name)
	}

	for _, p := range d.processes {
		d.replace(p, syscall.SIGTERM)
		l.awaitProgress(t)
	}
	acknowledged, failed := l.totals()
	t.Logf("the rolling deployment had %d payments", acknowledged)
	if failed > 0 {
		t.Errorf("%d requests failed in the rolling deployment, want none", failed)
	}

	d.replace(d.ownerOf(userName(0)), syscall.SIGKILL)
	l.awaitProgress(t)
	l.stop()
	d.Await("each payment to arrive once", func() error {
		var wallets [users]balance
		for i := range users {
			var err error
			if wallets[i], err = call(d.url, userName(i), "/balance", ""); err != nil {
				return err
			}
		}
		for i, w := range wallets {
			if want := l.acknowledged[i].Load(); w.Sent != want {
				return fmt.Errorf("%s has sent %d payments, want %d", userName(i), w.Sent, want)
			}
			if want := wallets[i^1].Sent - w.Sent; w.Balance != want {
				return fmt.Errorf("%s has the balance %d, want %d", userName(i), w.Balance, want)
			}
		}
		return nil
	})
	d.wantHealthyWithoutLogins(d.ownerOf(userName(0)))
}

// wantHealthyWithoutLogins makes the database reject new connections, as after a change of the password.
// A process whose pool still works must pass its checks.
func (d *deployment) wantHealthyWithoutLogins(p *process) {
	db, err := sql.Open("pgx", d.database)
	d.Must(err)
	defer db.Close()
	countChecks := func(outcome string) float64 {
		return p.Metric(`berth_member_health_checks_total{member="` + p.memberName() + `",outcome="` + outcome + `"}`)
	}
	passed, failed := countChecks("ok"), countChecks("error")
	_, err = db.Exec("ALTER ROLE test NOLOGIN")
	d.Must(err)
	const checks = 3 // as many as make a process sick
	proctest.Await(d.T, "further health checks", func() bool {
		return countChecks("ok")+countChecks("error") >= passed+failed+checks
	})
	if got := countChecks("error") - failed; got > 0 {
		d.T.Errorf("%s has failed %v health checks, want none", p.Name, got)
	}
}

func (p *process) memberName() string { return strings.Replace(p.peerListen, ":", "-", 1) }
