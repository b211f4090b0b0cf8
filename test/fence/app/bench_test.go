package app

import (
	"database/sql"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/slowdisk"
)

var roundLength = flag.Duration("for", time.Second, "how long each service gets requests in one round")

// load is one row of the results.
type load struct {
	name                          string
	keys                          int // zero means a new key for each request
	callers, percentWrites, items int
}

var loads = []load{
	{"one-key", 1, 64, 100, 5},
	{"500-items", 1, 64, 100, 500},
	{"mostly-reads", 1, 64, 10, 5},
	{"only-reads", 1, 64, 0, 5},
	{"one-caller", 1, 1, 100, 5},
	{"300-keys", 300, 64, 100, 5},
	{"new-keys", 0, 64, 100, 5},
}

// BenchmarkApp reports the median rate of each service, and berth's rates as multiples of the others.
// In each iteration, the services take turns.
func BenchmarkApp(b *testing.B) {
	b.Run("2ms-syncs", func(b *testing.B) {
		proctest.Binary(b)     // the build needs no slow disk
		runtime.LockOSThread() // for ever
		delayer, err := slowdisk.Start()
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = delayer.Kill() })
		compareAll(b)
	})
	b.Run("fast-syncs", compareAll)
}

// compareAll starts PostgreSQL and berth's servers on the calling thread, whose syncs may be slow.
func compareAll(b *testing.B) {
	database := proctest.StartPostgres(b, "fsync=on", "max_connections=300")
	lab := proctest.New(b)
	for _, s := range lab.NewServers(3) {
		lab.Must(s.StartOnThisThread())
	}
	db, err := sql.Open("pgx", database)
	lab.Must(err)
	defer db.Close()
	_, err = db.Exec(statelessSchema)
	lab.Must(err)

	var services []deployment
	for _, name := range []string{rowLock, oneStatement, berthUpdate, berthBatch} {
		services = append(services, deploy(lab, name, database))
	}
	for _, l := range loads {
		b.Run(l.name, func(b *testing.B) { compare(b, db, services, l) })
	}
}

// deployment is the three processes of a service.
type deployment struct {
	name      string
	addresses []string
}

func deploy(lab *proctest.Lab, name, database string) deployment {
	program, err := os.Executable()
	lab.Must(err)
	d := deployment{name: name}
	for range 3 {
		address := lab.Address()
		args := append([]string{program, "-role", name, "-profiles", *profiles, address, database}, lab.Servers...)
		p := lab.Command(name, args...).Start()
		lab.T.Cleanup(func() { // gracefully, so that it writes its profile
			p.Signal(syscall.SIGTERM)
			<-p.Done()
		})
		lab.Await(name, func() error { return send("POST", address, "start", 0) })
		d.addresses = append(d.addresses, address)
	}
	return d
}

var client = &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 64}}

func send(method, address, key string, items int) error {
	req, err := http.NewRequest(method, fmt.Sprintf("http://%s/%s?%d", address, key, items), nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s: %s", method, key, resp.Status, strings.TrimSpace(string(body)))
	}
	return err
}

func compare(b *testing.B, db *sql.DB, services []deployment, l load) {
	var all []*measurement
	for _, d := range services {
		m := &measurement{service: d, load: l, prefix: fmt.Sprint(rand.Int(), "-")}
		for key := range l.keys {
			m.request(b, "POST", key)
		}
		m.rate(b, *roundLength/2) // which opens the connections
		all = append(all, m)
	}
	for b.Loop() {
		for _, m := range all {
			m.rates = append(m.rates, m.rate(b, *roundLength))
		}
	}
	medians := map[string]float64{}
	for _, m := range all {
		m.checkStored(b, db)
		slices.Sort(m.rates)
		medians[m.service.name] = m.rates[len(m.rates)/2]
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(medians[rowLock], rowLock+"/s")
	for _, pair := range [][2]string{{berthUpdate, rowLock}, {berthBatch, rowLock}, {berthBatch, oneStatement}} {
		b.ReportMetric(medians[pair[0]]/medians[pair[1]], pair[0]+"/"+pair[1])
	}
}

// measurement is one load on one service.
type measurement struct {
	service deployment
	load    load
	prefix  string // of its keys

	writes atomic.Int64 // that the service has acknowledged
	rates  []float64
}

// request sends a request to a random process.
func (m *measurement) request(b *testing.B, method string, key int) {
	address := m.service.addresses[rand.N(len(m.service.addresses))]
	if err := send(method, address, fmt.Sprint(m.prefix, key), m.load.items); err != nil {
		b.Errorf("%s: %v", m.service.name, err)
	} else if method == "POST" {
		m.writes.Add(1)
	}
}

// rate runs closed loops, and returns the requests per second.
func (m *measurement) rate(b *testing.B, length time.Duration) float64 {
	var callers sync.WaitGroup
	var requests atomic.Int64
	begin := time.Now()
	for range m.load.callers {
		callers.Go(func() {
			for time.Since(begin) < length && !b.Failed() {
				method, key := "GET", rand.Int()
				if rand.N(100) < m.load.percentWrites {
					method = "POST"
				}
				if m.load.keys > 0 {
					key %= m.load.keys
				}
				m.request(b, method, key)
				requests.Add(1)
			}
		})
	}
	callers.Wait()
	return float64(requests.Load()) / time.Since(begin).Seconds()
}

const sumOfCounts = `SELECT sum(count) FROM (
	SELECT identity, count FROM counts
	UNION ALL SELECT identity, (value::json ->> 'Count')::bigint FROM documents
	UNION ALL SELECT identity, (value::json ->> 'Count')::bigint FROM berth_state
) AS carts WHERE identity LIKE $1`

func (m *measurement) checkStored(b *testing.B, db *sql.DB) {
	var stored int64
	err := db.QueryRow(sumOfCounts, m.service.name+"/"+m.prefix+"%").Scan(&stored)
	if want := m.writes.Load(); stored != want || err != nil {
		b.Errorf("%s: got %d stored writes and %v, want the %d that it has acknowledged", m.service.name, stored, err, want)
	}
}
