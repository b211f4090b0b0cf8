package bench

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

var plainPeers = flag.Bool("plain-peers", false, "graphile-worker and River serve HTTP without TLS")

// language has the commands of a service with counters. POST /counters/KEY adds one to a count, and
// responds with the time of its commit, in Unix microseconds. On berth, the query says what else it does:
//
//	work=update             nothing
//	work=job[&sample=ID]    it schedules a job, which logs "started ID TIME" if it has an ID
//	work=message&to=KEY     it sends a message
//	work=fan-out&to=P&n=N   it sends a message to each of N keys, whose names are P and a number
//	work=waiting            it schedules 1,000 jobs for the next day
//
// A job or a message adds one to its key's "done". A peer's request always has a job.
type language struct {
	name          string
	runtime, file string // of a service behind an agent; empty for Go
	peerName      string
	peer          func(b *testing.B) []string
}

var languages = []language{
	{"node", "node", "counters.js", "graphile", func(*testing.B) []string {
		return []string{"env", "NODE_ENV=production", "node", proctest.RepoPath("test/peers/graphile/counters.js")}
	}},
	{"python", "/usr/bin/python3", "counters.py", "", nil},
	{"go", "", "", "river", func(b *testing.B) []string { return []string{build(b, "river", "test/peers/river", ".")} }},
}

// peerTunings are the two sets of options that each peer has. The faster one counts.
var peerTunings = []string{"eager", "batching"}

// BenchmarkJobs reports what a job and a message cost, and compares the rate of jobs with a peer's.
// Each service has its own database and cluster, so none pays for what another has left behind.
func BenchmarkJobs(b *testing.B) {
	for _, lang := range languages {
		b.Run(lang.name, func(b *testing.B) {
			var peerRate float64
			for _, tuning := range peerTunings {
				if lang.peer != nil {
					b.Run(lang.peerName+"-"+tuning, func(b *testing.B) {
						c := startPeer(b, append(lang.peer(b), tuning))
						peerRate = max(peerRate, c.measure(b, fullLoad("job")).rate)
					})
				}
			}
			b.Run("berth", func(b *testing.B) { newSite(b).startCounters(b, lang).runRows(b, peerRate) })
		})
	}
}

func (c *counters) runRows(b *testing.B, peerRate float64) {
	// row reports a CPU time as a multiple of an earlier row's too, if that has run.
	results := map[string]outcome{}
	row := func(name string, load jobLoad, base string) {
		b.Run(name, func(b *testing.B) {
			got := c.measure(b, load)
			results[name] = got
			if other, ok := results[base]; ok {
				b.ReportMetric(float64(got.cpu)/float64(other.cpu), "cpu/"+base)
			}
			if name == "full-job" && peerRate > 0 {
				b.ReportMetric(got.rate/peerRate, "rate/peer")
			}
		})
	}
	// A full load comes first, while V8 is still compiling. The others come last, because their alarms and
	// delivery records would outlast the warm-up of a paced row.
	row("full-update", fullLoad("update"), "")
	row("paced-update", pacedLoad("update"), "")
	row("paced-job", pacedLoad("job"), "paced-update")
	row("empty-key", loadOnOneKey(false), "")
	row("beside-1000", loadOnOneKey(true), "empty-key")
	row("paced-message", pacedLoad("message"), "paced-update")
	row("full-job", fullLoad("job"), "full-update")
	row("full-message", fullLoad("message"), "full-update")
}

// startCounters starts the instances on berth, with TLS between them and to the servers.
func (s *site) startCounters(b *testing.B, lang language) *counters {
	c := &counters{site: s, client: client}
	c.doneQuery = `SELECT coalesce(sum(substring(value FROM '"done": ?(\d+)')::bigint), 0) FROM berth_state WHERE identity LIKE 'counter/' || $1 || '%'`
	l, tlsFlags := c.lab, c.issue("counter", "--role=member")
	var goProgram string
	if lang.runtime == "" {
		goProgram = build(b, "counters-"+s.name, s.source+"/test/database", proctest.RepoPath("test/database/state/bench/counters/main.go"))
	}
	for i := range instances {
		var a *proctest.Agent
		if name := fmt.Sprint("counter-", i); goProgram != "" {
			a = c.newGoInstance(name, goProgram)
		} else {
			service := func(port string) []string {
				return append(withLibraries(s.source), lang.runtime, s.services+"/"+lang.file, port, c.url)
			}
			a = l.NewAgent(name, service, append(tlsFlags, "--route=counter=/counters/{key}", "--peer-listen", l.Address())...)
		}
		a.Start()
		a.AwaitReady()
		c.urls, c.processes = append(c.urls, "http://"+a.Listen), append(c.processes, a.Process)
	}
	c.idleShare = c.idleCPUShare()
	return c
}

func (s *site) newGoInstance(name, program string) *proctest.Agent {
	l := s.lab
	a := &proctest.Agent{Daemon: proctest.Daemon{Admin: l.Address()}, Listen: l.Address()}
	a.Process = l.Command(name, program, a.Listen, l.Address(), a.Admin, s.url)
	a.Cmd.Env = append(a.Cmd.Env, "BERTH_SERVER="+strings.Join(l.Servers, ","),
		"BERTH_TLS_CERT=certs/counter.crt", "BERTH_TLS_KEY=certs/counter.key", "BERTH_TLS_CA=certs/ca.crt")
	return a
}

// startPeer starts a peer's instances. Each migrates the database, so they start one after another.
func startPeer(b *testing.B, command []string) *counters {
	c := &counters{site: newSite(b), doneQuery: "SELECT coalesce(sum(done), 0) FROM counters WHERE key LIKE $1 || '%'"}
	l := c.lab
	_, err := c.db.Exec(`CREATE TABLE counters (key text COLLATE "C" PRIMARY KEY, count bigint, done bigint)`)
	l.Must(err)

	c.issue("peer", "--host=127.0.0.1")
	ca, err := os.ReadFile(l.Path("certs/ca.crt"))
	l.Must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	c.client = &http.Client{
		Timeout:   20 * time.Second,
		Transport: &http.Transport{MaxIdleConnsPerHost: callersMax, TLSClientConfig: &tls.Config{RootCAs: roots}},
	}
	scheme, tlsFiles := "https://", []string{"certs/peer.crt", "certs/peer.key"}
	if *plainPeers {
		scheme, tlsFiles = "http://", nil
	}

	for i := range instances {
		address := l.Address()
		l.Command(fmt.Sprint("peer-", i), slices.Concat(command, []string{proctest.Port(address), c.url}, tlsFiles)...).Start()
		l.AwaitListener("tcp", address)
		c.urls = append(c.urls, scheme+address)
	}
	return c
}
