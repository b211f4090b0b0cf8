package raftnode

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/peers/bootstrap"
)

// serveLivez succeeds as long as the process runs. It never depends on other servers, because
// restarting servers when their cluster has lost its quorum would make the outage worse. A server
// whose disk fails exits by itself.
func serveLivez(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write([]byte("ok\n"))
}

// readinessCheck is the result of one check, and one line of /readyz.
type readinessCheck struct {
	name   string
	ok     bool
	detail string
}

// readyTimeout bounds the lookup that /readyz performs.
const readyTimeout = time.Second

// readinessChecks checks whether this server can serve clients now. /readyz, the gRPC health service
// and the cluster's status all use it. checkRead is the last check,
// and exclude may be nil.
func (n *Node) readinessChecks(checkRead func() (bool, string), exclude map[string]bool) []readinessCheck {
	var list []readinessCheck
	add := func(name string, f func() (bool, string)) {
		if exclude[name] {
			return
		}
		ok, detail := f()
		if !ok && (name == "cluster" || name == "leader") {
			detail = n.loopback.explain(detail)
		}
		list = append(list, readinessCheck{name, ok, detail})
	}
	add("cluster", n.checkCluster)
	add("leader", n.checkLeader)
	add("registered", n.checkRegistered)
	if n.config.Slot != "" {
		add("voter", n.checkVoter)
	}
	if n.keys != nil {
		add("certificate", n.checkCertificate)
	}
	add("lookup", checkRead)
	return list
}

func (n *Node) checkCluster() (ok bool, detail string) {
	switch g := n.group(); {
	case g != nil && len(g.Servers()) == 0:
		return false, serving.NotTakenIn
	case g != nil:
		return true, n.Cluster()
	case n.bootstrap.Rivals() != "":
		return false, "the server once started alone or was restored, and --join leads to another cluster; see berth status"
	case n.Cluster() != "":
		return false, "the server is loading its state or, after a restore, waiting for the previous cluster's leases to expire"
	}
	return false, "the server is waiting for the others to form a cluster"
}

func (n *Node) checkLeader() (ok bool, detail string) {
	g := n.group()
	if g == nil {
		return false, "none"
	}
	switch name, term := g.Leader(); {
	case name == "":
		return false, fmt.Sprintf("none, term %d", term)
	case !g.Failover().ReachesLeader(term):
		return false, fmt.Sprintf("%s, term %d, but calls to it fail", name, term)
	case g.Failover().JustFailed():
		return false, fmt.Sprintf("%s, term %d, but this server has just failed to commit as the leader", name, term)
	default:
		return true, fmt.Sprintf("%s, term %d", name, term)
	}
}

func (n *Node) checkRegistered() (ok bool, detail string) {
	g := n.group()
	switch {
	case g == nil || !bootstrap.IsRegistered(g, n.record()):
		return false, "the server has not registered its addresses with the cluster yet, or has not caught up with the log"
	case n.identity().Joining:
		return false, "the server has not finished joining the cluster"
	}
	return true, ""
}

// checkLookup returns a check that does a real linearizable read, because status flags can look healthy
// while every call hangs. The read waits until this server has applied all committed entries.
func (n *Node) checkLookup(ctx context.Context) func() (bool, string) {
	return func() (ok bool, detail string) {
		begin := time.Now()
		ctx, cancel := context.WithTimeout(ctx, readyTimeout)
		defer cancel()
		_, err := n.readIndex.View(ctx)
		if err == nil {
			return true, time.Since(begin).Round(10 * time.Microsecond).String()
		}
		if g := n.group(); g != nil && g.Lag() > 0 {
			return false, fmt.Sprintf("the server has not caught up with the leader, and is at index %d: %v", g.View().Index, err)
		}
		return false, err.Error()
	}
}

// checkLag stands in for checkLookup where a log entry for each check would cost too much. It fails if an
// earlier read, or the renewal of a read lease, has been waiting for as long as that check would.
func (n *Node) checkLag() (ok bool, detail string) {
	g := n.group()
	return g != nil && g.Lag() < readyTimeout, ""
}

// Ready returns nil if the checks of /readyz pass, and otherwise describes the first that fails.
func (n *Node) Ready(ctx context.Context) error {
	// The read comes last, and only if it is needed: on a server that is not ready, it takes readyTimeout.
	list := n.readinessChecks(nil, map[string]bool{"lookup": true})
	if allOK(list) {
		list = n.readinessChecks(n.checkLookup(ctx), nil)
	}
	for _, c := range list {
		if !c.ok {
			return fmt.Errorf("%s: %s", c.name, c.detail)
		}
	}
	return nil
}

// WaitsForPeers reports whether the server cannot become ready until other servers respond: it has
// no cluster, it does not serve beside another, or it has loaded its state and knows no leader.
func (n *Node) WaitsForPeers() bool {
	g := n.group()
	if g == nil {
		return n.Cluster() == "" || n.bootstrap.Rivals() != ""
	}
	leader, _ := g.Leader()
	return leader == ""
}

// problems returns what keeps the server from forming or joining its cluster, each with the next step.
func (n *Node) problems() (list []string) {
	if rivals := n.bootstrap.Rivals(); rivals != "" {
		list = append(list, rivals)
	}
	if n.WaitsForPeers() {
		if cause := n.tlsProblem(); cause != "" { // the leader may be unable to fetch it
			list = append(list, "has a problem with its TLS files: "+cause+"; replace them")
		}
		list = append(list, n.bootstrap.Obstacles()...)
		if cause := n.loopback.cause.Load(); cause != nil {
			list = append(list, "is unreachable from other machines: "+*cause+"; listen on :PORT, and pass the host in --advertise")
		}
	}
	for i := range list {
		list[i] = n.config.Name + " " + list[i]
	}
	return list
}

func allOK(list []readinessCheck) bool {
	for _, c := range list {
		if !c.ok {
			return false
		}
	}
	return true
}

// serveReadyz reports whether this server can serve clients. ?verbose lists each check, and
// ?exclude=NAME skips one.
func (n *Node) serveReadyz(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	excluded := map[string]bool{}
	for _, name := range q["exclude"] {
		excluded[name] = true
	}
	list := n.readinessChecks(n.checkLookup(r.Context()), excluded)
	var b strings.Builder
	if q.Has("verbose") || !allOK(list) {
		for _, c := range list {
			mark, word := '+', "ok"
			if !c.ok {
				mark, word = '-', "failed"
			}
			line := fmt.Sprintf("[%c]%s %s", mark, c.name, word)
			if c.detail != "" {
				line += ": " + c.detail
			}
			b.WriteString(line + "\n")
		}
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if allOK(list) {
		b.WriteString("readyz check passed\n")
	} else {
		w.WriteHeader(http.StatusServiceUnavailable)
		b.WriteString("readyz check failed\n")
	}
	_, _ = w.Write([]byte(b.String()))
}
