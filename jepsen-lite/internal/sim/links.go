package sim

import (
	"sync"

	"github.com/berth/berth/raftnode/raftnodetest"
)

// links counts the faults that cut each link. A link stays cut until all of them have ended.
type links struct {
	network *raftnodetest.Network

	mu   sync.Mutex
	cuts map[[2]string]int
}

// cut adds or removes one cut of the link from one host to another.
func (l *links) cut(from, to string, cut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := [2]string{from, to}
	if cut {
		l.cuts[k]++
	} else {
		l.cuts[k]--
	}
	l.network.Cut(from, to, l.cuts[k] > 0)
}

// isolate adds or removes cuts in both directions between host and each of the others.
func (l *links) isolate(host string, others []string, cut bool) {
	for _, o := range others {
		if o != host {
			l.cut(host, o, cut)
			l.cut(o, host, cut)
		}
	}
}

// cutFromMajority reports whether host is cut off from most of the others in at least one
// direction.
func (l *links) cutFromMajority(host string, others []string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	cut := 0
	for _, o := range others {
		if l.cuts[[2]string{host, o}] > 0 || l.cuts[[2]string{o, host}] > 0 {
			cut++
		}
	}
	return 2*cut > len(others)
}
