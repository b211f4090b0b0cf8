package nemesis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/switchnet"
)

// flapInterval is how long a flapping link stays up or down.
const flapInterval = 150 * time.Millisecond

// linkFault describes the changes that a step makes to network links.
type linkFault struct {
	targets []string
	detail  string
	change  func(from, to string, l *switchnet.Link)
}

// cutLinks returns a fault that cuts each link for which cut returns true.
func cutLinks(targets []string, detail string, cut func(from, to string) bool) linkFault {
	return linkFault{targets, detail, func(from, to string, l *switchnet.Link) {
		if cut(from, to) {
			l.Cut = true
		}
	}}
}

// linkFaultFor returns the link changes for step s with the given targets.
func linkFaultFor(s Step, w World, targets []string) linkFault {
	rng := rand.New(rand.NewPCG(s.Draw, 3))
	isTarget := func(name string) bool { return slices.Contains(targets, name) }
	switch s.Kind {
	case CutPeers:
		return cutLinks(targets, "from the other servers", func(from, to string) bool {
			return isTarget(from) != isTarget(to) && slices.Contains(w.Servers(), from) && slices.Contains(w.Servers(), to)
		})
	case Mute:
		return cutLinks(targets, "outgoing traffic dropped", func(from, to string) bool { return isTarget(from) && !isTarget(to) })
	case Deaf:
		return cutLinks(targets, "incoming traffic dropped", func(from, to string) bool { return isTarget(to) && !isTarget(from) })
	case CutPath:
		return cutPath(w, s, targets[0], rng)
	case DropLarge:
		return dropLarge(w.Servers(), targets)
	case ClosePorts:
		return linkFault{targets, "traffic to its ports dropped", func(_, to string, l *switchnet.Link) {
			l.PortsClosed = l.PortsClosed || isTarget(to)
		}}
	case Halve:
		if s.Target == LeaderZone {
			member := pickTargets(w, Step{Fault: Fault{Target: Member}, Draw: s.Draw})
			locker := pickTargets(w, Step{Fault: Fault{Target: Locker}, Draw: s.Draw})
			return isolate(slices.Concat(targets, member, locker))
		}
		return splitHalves(w, rng)
	case Bridge:
		return splitBridge(w, rng)
	case Lose:
		parts := uint32(200 + rng.IntN(2500))
		return degradeLinks(targets, fmt.Sprintf("%.1f%% of frames lost", float64(parts)/100), func(l *switchnet.Link) { l.Loss = parts })
	case Slow:
		delay := 2*time.Millisecond + time.Duration(rng.Int64N(int64(60*time.Millisecond)))
		return degradeLinks(targets, fmt.Sprintf("delay of %v ± 50%%, with duplication and reordering", delay.Round(time.Millisecond)),
			func(l *switchnet.Link) { l.Delay, l.Jitter, l.Duplicate, l.Reorder = delay, delay/2, 1000, 2000 })
	case Throttle:
		rate := 20_000 + rng.IntN(200_000)
		return degradeLinks(targets, fmt.Sprintf("%d bytes per second", rate), func(l *switchnet.Link) { l.BytesPerSecond = rate })
	}
	return isolate(targets)
}

// isolate partitions the targets from all other hosts.
func isolate(targets []string) linkFault {
	return cutLinks(targets, "from all other hosts", func(from, to string) bool {
		return slices.Contains(targets, from) != slices.Contains(targets, to)
	})
}

// cutPath cuts both directions between the target and one other host.
func cutPath(w World, s Step, target string, rng *rand.Rand) linkFault {
	ends := []string{target, w.Leader()}
	if s.Target == None || ends[1] == "" {
		others := slices.DeleteFunc(slices.Concat(w.Servers(), w.Members()), func(name string) bool { return name == target })
		ends[1] = others[rng.IntN(len(others))]
	}
	return cutLinks(ends, "from each other", func(from, to string) bool { return slices.Contains(ends, from) && slices.Contains(ends, to) })
}

// overlayMTU is what a VXLAN overlay leaves of an MTU of 1,500 bytes.
const overlayMTU = 1450

// dropLarge lowers the MTU between the targets and the other servers.
func dropLarge(servers, targets []string) linkFault {
	detail := fmt.Sprintf("packets above %d bytes dropped, to and from the other servers", overlayMTU)
	return linkFault{targets, detail, func(from, to string, l *switchnet.Link) {
		betweenServers := slices.Contains(servers, from) && slices.Contains(servers, to)
		if betweenServers && slices.Contains(targets, from) != slices.Contains(targets, to) {
			l.MTU = overlayMTU
		}
	}}
}

// degradeLinks returns a fault that calls apply for every link to or from a target.
func degradeLinks(targets []string, detail string, apply func(*switchnet.Link)) linkFault {
	return linkFault{targets, detail, func(from, to string, l *switchnet.Link) {
		if slices.Contains(targets, from) || slices.Contains(targets, to) {
			apply(l)
		}
	}}
}

// splitHalves partitions the servers into a majority and a minority, and puts each other host on a
// random side.
func splitHalves(w World, rng *rand.Rand) linkFault {
	servers := w.Servers()
	rng.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	minority := slices.Clone(servers[:(len(servers)-1)/2])
	for _, other := range slices.Concat(w.Members(), w.Lockers(), w.Askers(), []string{ClientsHost}) {
		if rng.IntN(2) == 0 {
			minority = append(minority, other)
		}
	}
	return cutLinks(minority, "minority side of the partition", func(from, to string) bool {
		return slices.Contains(minority, from) != slices.Contains(minority, to)
	})
}

// splitBridge partitions the servers into two halves, except for one server that reaches both.
func splitBridge(w World, rng *rand.Rand) linkFault {
	servers := w.Servers()
	rng.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	if len(servers) < 3 {
		return cutLinks(nil, "no effect: fewer than three servers", func(string, string) bool { return false })
	}
	left, right := servers[1:1+(len(servers)-1)/2], servers[1+(len(servers)-1)/2:]
	return cutLinks(servers[:1], "the only server that reaches both halves", func(from, to string) bool {
		leftToRight := slices.Contains(left, from) && slices.Contains(right, to)
		rightToLeft := slices.Contains(right, from) && slices.Contains(left, to)
		return leftToRight || rightToLeft
	})
}
