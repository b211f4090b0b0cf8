package bench

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

var profiles = flag.String("profiles", "", "absolute directory for the CPU profiles of the services")

// variant is one way to run the application.
type variant struct {
	name       string // also the kind of its identities
	argument   string // of the program carts
	isBaseline bool   // it is built against 0.7.0
	hasAgent   bool   // it runs behind berth agent
	strategy   string // of its kind, unless that is the default
}

var (
	rowLock      = variant{name: "row-lock", argument: "row-lock"}
	oneStatement = variant{name: "one-statement", argument: "one-statement"}
	baseline     = variant{name: "v0.7.0", argument: "update", isBaseline: true}
	berthUpdate  = variant{name: "update", argument: "update"}
	berthBatch   = variant{name: "batch", argument: "batch"}
	berthOnce    = variant{name: "once", argument: "once"}
	production   = variant{name: "production", argument: "production"}
	balanced     = variant{name: "balanced", argument: "production", strategy: "balanced"}
	behindAgents = variant{name: "agents", argument: "one-statement", hasAgent: true}
)

// deployment is the processes of a service.
type deployment struct {
	variant
	site *site
	lab  *proctest.Lab
	// instances get the requests, as from a load balancer.
	instances []atomic.Pointer[instance]
	started   []*instance // including those that were replaced
}

type instance struct {
	*proctest.Process
	address string
}

// deploy starts a service with three processes, which runs until the end of b, or until stop.
func (s *site) deploy(b *testing.B, v variant) *deployment { return s.deployFleet(b, v, 3) }

func (s *site) deployFleet(b *testing.B, v variant, processes int) *deployment {
	d := &deployment{variant: v, site: s, lab: proctest.New(b)}
	d.instances = make([]atomic.Pointer[instance], processes)
	d.lab.Servers = s.servers
	if v.strategy != "" {
		d.lab.Run("kind", "set", v.name, "--strategy", v.strategy)
	}
	b.Cleanup(d.stop)
	for i := range d.instances {
		d.instances[i].Store(d.start())
	}
	return d
}

// start starts a process, and waits until it serves.
func (d *deployment) start() *instance {
	name := fmt.Sprint(d.name, "-", len(d.started))
	var p *instance
	if d.hasAgent {
		command := func(port string) []string { return d.command("127.0.0.1:" + port) }
		agent := d.lab.NewAgent(name, command, "--route="+d.name+"=/{key}", "--shutdown-delay=1s")
		p = &instance{agent.Start(), agent.Listen}
		agent.AwaitReady()
	} else {
		address := d.lab.Address()
		p = &instance{d.lab.Command(name, d.command(address)...).Start(), address}
		d.awaitServing(p)
	}
	d.started = append(d.started, p)
	return p
}

func (d *deployment) command(address string) []string {
	program := d.site.program
	if d.isBaseline {
		program = d.site.baselineProgram
	}
	args := []string{program, "-kind", d.name, "-run-dir", d.lab.Dir, "-profiles", *profiles}
	args = append(args, d.argument, address, d.site.database)
	return append(args, d.site.servers...)
}

// awaitServing requests a path without a route, so that it does not depend on the other processes.
func (d *deployment) awaitServing(p *instance) {
	d.lab.Await(p.Name, func() error {
		if err := send("GET", p.address, "", 0); err != statusError(http.StatusNotFound) {
			return fmt.Errorf("got %v, want status 404", err)
		}
		return nil
	})
}

// stop ends the processes gracefully, so that they write their profiles.
func (d *deployment) stop() {
	client.CloseIdleConnections() // a server waits for those that have had no request
	for _, p := range d.started {
		_ = p.Cmd.Process.Signal(syscall.SIGTERM) // it may have exited
	}
	for _, p := range d.started {
		<-p.Done()
	}
}

func (d *deployment) anyAddress() string { return d.instances[rand.N(len(d.instances))].Load().address }

// residentBytes returns the memory of the largest process.
func (d *deployment) residentBytes() (largest int) {
	for i := range d.instances {
		if stat, err := proctest.Stat(d.instances[i].Load().PID()); err == nil {
			largest = max(largest, stat.ResidentMemory())
		}
	}
	return largest
}

const selectCounts = `SELECT substr(identity, length($1) + 1), coalesce(count, 0) FROM (
	SELECT identity, count FROM counts
	UNION ALL SELECT identity, (value::json ->> 'Count')::bigint FROM documents
	UNION ALL SELECT identity, (value::json ->> 'Count')::bigint FROM berth_state
) AS carts WHERE starts_with(identity, $1)`

// storedCounts returns the count of each cart whose key is a number after prefix.
func (d *deployment) storedCounts(prefix string) map[int]int64 {
	rows, err := d.site.db.Query(selectCounts, d.name+"/"+prefix)
	d.lab.Must(err)
	defer rows.Close()
	counts := map[int]int64{}
	for rows.Next() {
		var key int
		var count int64
		d.lab.Must(rows.Scan(&key, &count))
		counts[key] = count
	}
	d.lab.Must(rows.Err())
	return counts
}

func (d *deployment) storedWrites(prefix string) (sum int64) {
	for _, count := range d.storedCounts(prefix) {
		sum += count
	}
	return sum
}

func (d *deployment) newestEpoch() (epoch int64) {
	d.lab.Must(d.site.db.QueryRow("SELECT coalesce(max(epoch), 0) FROM berth_state").Scan(&epoch))
	return epoch
}

// claimedSince returns how many keys have had a new activation.
func (d *deployment) claimedSince(epoch int64) (keys int) {
	d.lab.Must(d.site.db.QueryRow("SELECT count(*) FROM berth_state WHERE epoch > $1", epoch).Scan(&keys))
	return keys
}

// client does not retry.
var client = &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 1024}}

type statusError int

func (e statusError) Error() string { return fmt.Sprint("status ", int(e)) }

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
	_, err = io.Copy(io.Discard, resp.Body)
	if resp.StatusCode != http.StatusOK {
		return statusError(resp.StatusCode)
	}
	return err
}

// forEachKey calls visit for the keys below n, from a limited number of goroutines.
func forEachKey(n int, visit func(key int)) {
	const callers = 128
	var all sync.WaitGroup
	for first := range callers {
		all.Go(func() {
			for key := first; key < n; key += callers {
				visit(key)
			}
		})
	}
	all.Wait()
}
