package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
	"github.com/berth/berth/snapshot"
)

// The thresholds are those of the rules in deploy/monitoring/alerts.yml.
const (
	fullPercent    = 80
	failingPercent = 5
	// failuresMin keeps a few errors of an idle cluster from being a high share.
	failuresMin = 10

	kindWarningsMax = 10
	failuresMax     = 200
)

// assessment builds the warnings of one status.
type assessment struct {
	status  *apiv1.StatusResponse
	view    *snapshot.View
	visible func(kind string) bool
}

// Assess adds the warnings, and the figures behind them, to the status that the leader has built
// from v. reports holds those of all servers that sent one, by name. The result names only kinds
// that are visible to the caller.
func (m *Monitor) Assess(
	status *apiv1.StatusResponse, v *snapshot.View, reports map[string]*peerv1.Report, visible func(kind string) bool,
) {
	a := assessment{status, v, visible}
	var requests []*peerv1.RequestCount
	var lastBackup int64
	for _, r := range reports {
		requests, lastBackup = append(requests, r.Requests...), max(lastBackup, r.LastBackupUnixMs)
	}
	a.checkLimit(uint64(m.config.PlacementsMax()))
	a.checkKinds(m.kindsInUse(v, requests))
	a.checkLostWrites()
	a.checkRequests(requests)
	if n := automaticBlocks(v, visible); n > 0 {
		a.warn(apiv1.Warning_AUTOMATIC_BLOCKS, "berth has blocked %s after crashes; see berth block list",
			english.Plural(n, "identity", "identities"))
	}
	for _, name := range slices.Sorted(maps.Keys(reports)) {
		if problem := reports[name].TlsProblem; problem != "" {
			a.warn(apiv1.Warning_TLS_FILES, "%s has a problem with its TLS files: %s", name, problem).Server = name
		}
	}
	status.BusiestCallers = busiestCallers(reports)
	a.checkSettings(reports)
	a.checkExpiries(reports)
	a.checkReplicas(m.divergedServers())
	if lastBackup != 0 {
		status.LastBackup = timestamppb.New(time.UnixMilli(lastBackup))
	}
	if m.config.BackupAgeMax() > 0 && time.Now().After(m.backupDue(lastBackup)) {
		a.warnOfBackup(m.config.BackupAgeMax(), len(reports) < len(status.Servers))
	}
}

func (a assessment) warn(code apiv1.Warning_Code, format string, args ...any) *apiv1.Warning {
	w := &apiv1.Warning{Code: code, Message: fmt.Sprintf(format, args...)}
	a.status.Warnings = append(a.status.Warnings, w)
	return w
}

func (a assessment) checkLimit(limit uint64) {
	a.status.PlacementsMax = limit
	switch n := a.status.Settled + a.status.Pending; {
	case n >= limit:
		a.warn(apiv1.Warning_PLACEMENT_LIMIT,
			"the cluster is full: it has %d placements, and new ones fail at the limit of %d (--max-placements)", n, limit)
	case n*100/limit >= fullPercent:
		a.warn(apiv1.Warning_PLACEMENT_LIMIT,
			"the cluster is %d%% full: it has %d placements, and new ones fail at the limit of %d (--max-placements)",
			n*100/limit, n, limit)
	}
}

func (a assessment) checkKinds(kinds []kindMembers) {
	found := 0
	for _, k := range kinds {
		if !a.visible(k.kind) || (k.eligible > 0 && !a.view.AwaitsMembers(k.kind)) {
			continue
		}
		switch found++; {
		case found > kindWarningsMax:
		case k.eligible == 0:
			a.warn(apiv1.Warning_KIND_WITHOUT_MEMBERS, "the kind %s has no eligible member, so its placements fail", k.kind).Kind = k.kind
		default:
			a.warn(apiv1.Warning_KIND_WITHOUT_MEMBERS,
				"the kind %s has %d of the %d members that it needs to start, so its placements fail",
				k.kind, k.eligible, a.view.KindSettings(k.kind).MinMembers).Kind = k.kind
		}
	}
	if found > kindWarningsMax {
		a.warn(apiv1.Warning_KIND_WITHOUT_MEMBERS, "%d more kinds lack members; berth kind list shows them", found-kindWarningsMax)
	}
}

// checkRequests judges each method by itself, because lookups can outnumber placements so far that
// the share of all requests stays low while every placement fails.
func (a assessment) checkRequests(requests []*peerv1.RequestCount) {
	total, reasons, failures := map[string]uint64{}, map[string]map[string]uint64{}, map[requestKey]uint64{}
	for _, r := range requests {
		total[r.Method] += r.Count
		if r.Reason == "" {
			continue
		}
		if reasons[r.Method] == nil {
			reasons[r.Method] = map[string]uint64{}
		}
		reasons[r.Method][r.Reason] += r.Count
		if r.Kind == "" || a.visible(r.Kind) {
			failures[requestKey{r.Method, r.Reason, r.Kind}] += r.Count
		}
	}
	for _, method := range slices.Sorted(maps.Keys(reasons)) {
		failed, commonest := uint64(0), ""
		for _, reason := range slices.Sorted(maps.Keys(reasons[method])) {
			n := reasons[method][reason]
			failed += n
			if n > reasons[method][commonest] {
				commonest = reason
			}
		}
		if failed >= failuresMin && failed*100 > total[method]*failingPercent {
			a.warn(apiv1.Warning_FAILING_REQUESTS, "%d%% of the %s requests failed in the past %d minutes (%d of %d), mostly with %s",
				failed*100/total[method], method, windowMinutes, failed, total[method], commonest)
		}
	}
	var list []*apiv1.RequestFailures
	for key, n := range failures {
		list = append(list, &apiv1.RequestFailures{Method: key.method, Reason: key.reason, Kind: key.kind, Count: n})
	}
	slices.SortFunc(list, func(x, y *apiv1.RequestFailures) int {
		return cmp.Or(
			cmp.Compare(y.Count, x.Count),
			cmp.Compare(x.Kind, y.Kind),
			cmp.Compare(x.Method, y.Method),
			cmp.Compare(x.Reason, y.Reason),
		)
	})
	a.status.Failures = list[:min(len(list), failuresMax)]
}

// warnOfBackup reports an overdue backup. If reports are missing, one of those servers may have sent
// a newer one.
func (a assessment) warnOfBackup(ageMax time.Duration, reportsMissing bool) {
	w := a.warn(apiv1.Warning_OLD_BACKUP, "no backup was saved in the past %v (--max-backup-age)", ageMax)
	if last := a.status.LastBackup; last != nil {
		w.Message += "; the last one is from " + last.AsTime().Format(time.RFC3339)
	}
	if reportsMissing {
		w.Message += "; a server that did not report may have sent a newer one"
	}
}
