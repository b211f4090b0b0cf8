//go:build linux

package bench

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// The configurations of HAProxy that the manual recommends.
const (
	roundRobin   = "examples/wallet/deploy/haproxy.cfg"
	learnsOwners = "examples/wallet/deploy/haproxy-owners.cfg"
)

// delayBehindBalancer is a ShutdownDelay that outlasts two failed checks.
const delayBehindBalancer = 3 * time.Second

// copyHints lets a caller see the hints, although HAProxy strips them.
const copyHints = "    http-response set-header Copied-Hints %[res.hdr(Berth-Receiver)],%[res.hdr(Berth-Owner)]\n"

// balancer is HAProxy in front of a deployment.
type balancer struct {
	*proctest.Process
	lab     *proctest.Lab
	address string

	served, forwarded atomic.Int64 // a response without Berth-Owner counts as forwarded
}

var serverLine = regexp.MustCompile(`(?m)^ +server .*\n`)

// startBalancer runs HAProxy with the variant's configuration, and with the deployment's addresses.
func (d *deployment) startBalancer() *balancer {
	b := &balancer{lab: d.lab, address: d.lab.Address()}
	sample, err := os.ReadFile(proctest.RepoPath(d.balancing))
	d.lab.Must(err)
	config := strings.Replace(serverLine.ReplaceAllString(string(sample), ""), "bind :80", "bind "+b.address, 1)
	if strings.Contains(config, "example.com") || strings.Contains(config, "bind :") {
		d.lab.T.Fatalf("the configuration still has an address that is not the test's:\n%s", config)
	}
	config = "global\n    maxconn 1000\n" + config + copyHints
	for _, p := range slices.Concat(d.started, d.spares) {
		config += fmt.Sprintf("    server %s %s port %s\n", p.Name, p.address, proctest.Port(p.admin))
	}
	d.lab.Must(os.WriteFile(d.lab.Path("haproxy.cfg"), []byte(config), 0o600))
	b.Process = d.lab.Command("haproxy", "/usr/sbin/haproxy", "-db", "-f", "haproxy.cfg").Start()
	d.lab.AwaitListener("tcp", b.address)
	for _, p := range d.spares {
		b.awaitState(p, false)
	}
	return b
}

// awaitState waits until HAProxy has noticed that a process is up or down. At first, all count as up.
func (b *balancer) awaitState(p *instance, wantUp bool) {
	proctest.Await(b.lab.T, "HAProxy to notice the state of "+p.Name, func() bool {
		log, prefix := b.Log(), "Server wallet/"+p.Name+" is "
		isUp := strings.Count(log, prefix+"UP") == strings.Count(log, prefix+"DOWN")
		return isUp == wantUp
	})
}

// countResponse returns an error if a hint has reached the caller.
func (b *balancer) countResponse(header http.Header) error {
	receiver, owner, _ := strings.Cut(header.Get("Copied-Hints"), ",")
	b.served.Add(1)
	if owner == "" || owner != receiver {
		b.forwarded.Add(1)
	}
	for name := range header {
		if strings.HasPrefix(name, "Berth-") {
			return fmt.Errorf("the response has the header %s", name)
		}
	}
	return nil
}

// takeForwardedPercent returns the share of forwarded requests since the last call.
func (b *balancer) takeForwardedPercent() float64 {
	return 100 * float64(b.forwarded.Swap(0)) / float64(b.served.Swap(0))
}

// rollOut replaces each process behind the balancer: it starts one, and then stops one.
func (d *deployment) rollOut() {
	for i := range d.instances {
		next := d.start()
		d.balancer.awaitState(next, true)
		d.stopGracefully(d.instances[i].Swap(next))
	}
}

func (d *deployment) stopGracefully(p *instance) {
	p.Signal(syscall.SIGTERM)
	if status := p.Status(); status != 0 {
		d.lab.T.Errorf("%s exited with status %d, want 0", p.Name, status)
	}
}
