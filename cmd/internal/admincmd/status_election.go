package admincmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/berth/berth/lookupclient/apiv1"
)

// This file explains why the servers elect no leader. Each counts the voters in its own log, and
// those differ if one has missed a change of servers.

// voterList holds the voters that one server counts.
type voterList []*apiv1.ServerInfo

func votersOf(servers []*apiv1.ServerInfo) voterList {
	return slices.DeleteFunc(slices.Clone(servers), func(s *apiv1.ServerInfo) bool { return s.Role == apiv1.Role_NONVOTER })
}

func (l voterList) has(name string) bool {
	return slices.ContainsFunc(l, func(s *apiv1.ServerInfo) bool { return s.Name == name })
}

// unreachable returns the names of the voters that do not respond to the server.
func (l voterList) unreachable() (names []string) {
	for _, s := range l {
		if !s.Reachable {
			names = append(names, s.Name)
		}
	}
	return names
}

// shortfall returns how many more voters the server must reach for a majority.
func (l voterList) shortfall() int {
	reachable := len(l) - len(l.unreachable())
	return max(0, len(l)/2+1-reachable)
}

// voters returns the voters that the server counts, or none if it has not listed them.
func (s polledServer) voters() voterList { return votersOf(s.status.GetServers()) }

// reachesMajority reports whether the server is a voter, and reaches enough others to be elected.
func (s polledServer) reachesMajority() bool {
	voters := s.voters()
	return voters.has(s.status.GetName()) && voters.shortfall() == 0
}

// missedRemovalOf reports whether s counts another server as a voter, whose own log has its removal.
func (s polledServer) missedRemovalOf(other polledServer) bool {
	name, known := other.status.GetName(), other.status.GetServers()
	listsItself := slices.ContainsFunc(known, func(x *apiv1.ServerInfo) bool { return x.Name == name })
	return len(known) > 0 && !listsItself && s.voters().has(name)
}

// unawareOf returns the voters whose votes a candidate would request, and that do not count it as a voter.
func (p serverPoll) unawareOf(candidate polledServer) (names []string) {
	for _, s := range p {
		voters := s.voters()
		if len(voters) > 0 && !voters.has(candidate.status.GetName()) && candidate.voters().has(s.status.Name) {
			names = append(names, s.status.Name)
		}
	}
	return names
}

// hasUnawareMajority reports whether a server reaches a majority, of which some do not count it as a
// voter. That server may have been removed, so this affects only the advice, and not the verdict.
func (p serverPoll) hasUnawareMajority() bool {
	return slices.ContainsFunc(p, func(s polledServer) bool { return s.reachesMajority() && len(p.unawareOf(s)) > 0 })
}

// unknownAddresses has advice for each voter that has moved, and does not know the candidate. Neither
// of the two can dial the other.
func (p serverPoll) unknownAddresses(candidate polledServer) (list []string) {
	unaware := p.unawareOf(candidate)
	for _, voter := range candidate.voters() {
		hasMoved := slices.ContainsFunc(p, func(s polledServer) bool {
			return s.status.GetName() == voter.Name && s.status.GetRaftAddress() != voter.RaftAddress
		})
		if hasMoved && !voter.Reachable && slices.Contains(unaware, voter.Name) {
			list = append(list, fmt.Sprintf("%s does not know the new address of %s; restart %[2]s with --join %s",
				candidate.status.Name, voter.Name, candidate.status.RaftAddress))
		}
	}
	return list
}

// electionProblems names the servers that must return before there can be a leader.
func (p serverPoll) electionProblems() (list []string) {
	majorityRuns := p.hasUnawareMajority()
	for _, s := range p {
		list = append(list, p.unknownAddresses(s)...)
		name, voters, unaware := s.status.GetName(), s.voters(), p.unawareOf(s)
		switch down := voters.unreachable(); {
		case s.reachesMajority() && len(unaware) > 0:
			// The lists do not show whether the others missed its promotion, or it missed its removal.
			others := english.WordSeries(unaware, "and")
			problem := fmt.Sprintf("%s is no voter according to %s, because a server has missed a change", name, others)
			if len(down) > 0 {
				problem += "; start " + english.WordSeries(down, "and")
			}
			list = append(list, problem)
		case s.reachesMajority() && len(down) > 0 && slices.ContainsFunc(p, s.missedRemovalOf):
			list = append(list, fmt.Sprintf("%s missed the removal of a server whose vote it may need; start %s",
				name, english.WordSeries(down, "and")))
		case voters.has(name) && voters.shortfall() > 0 && !majorityRuns:
			list = append(list, fmt.Sprintf("%s counts %d voters, and must reach %d more for an election; it cannot reach %s",
				name, len(voters), voters.shortfall(), strings.Join(down, ", ")))
		}
	}
	return list
}
