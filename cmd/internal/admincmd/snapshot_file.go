package admincmd

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/source"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// ReadSnapshot reads and verifies a snapshot file, and returns a summary of its contents. The path
// may also be "-" for standard input, or a directory for its newest backup.
func ReadSnapshot(a *cli.App, path string) (*apiv1.SnapshotInfo, error) {
	info, _, err := openSnapshot(a, path)
	return info, err
}

// openSnapshot is like [ReadSnapshot], but also returns the state.
func openSnapshot(a *cli.App, path string) (*apiv1.SnapshotInfo, *snapshot.View, error) {
	f, err := source.ReadFile(a, path)
	if err != nil {
		return nil, nil, err
	}
	return describeFile(a, f), f.View, nil
}

// describeFile summarizes a snapshot file.
func describeFile(a *cli.App, f *source.File) (info *apiv1.SnapshotInfo) {
	a.WithSpinner("counting "+filepath.Base(f.Path), func() { info = describe(f.View) })
	info.File, info.Size, info.Sha256 = f.Path, f.Size, f.SHA256
	info.Format = snapshot.Format // Decode accepts no other
	return info
}

// describe summarizes the contents of a view.
func describe(v *snapshot.View) *apiv1.SnapshotInfo {
	info := &apiv1.SnapshotInfo{
		Cluster:      v.Cluster.ID,
		Generation:   uint32(v.Cluster.Generation),
		Index:        v.Index,
		Term:         v.Term,
		Barrier:      v.Barrier,
		Digest:       v.Digest().String(),
		Sessions:     uint64(v.SessionCount()),
		Locks:        uint64(v.LockCount()),
		Settings:     customSettings(v),
		Blocks:       uint64(v.BlockCount()),
		Moves:        uint64(v.MoveCount()),
		FeatureLevel: v.Cluster.FeatureLevel,
		Kept:         uint32(v.KeptCount()),
		Alarms:       uint64(v.AlarmCount()),
		Revoked:      uint32(v.RevokedCount()),

		ClusterSettings: snapshot.ParseServerSettings(v.Cluster.ServerSettings),
	}
	if v.Time != 0 {
		info.Time = timestamppb.New(time.UnixMilli(int64(v.Time)))
	}
	kinds := map[string]*apiv1.SnapshotInfo_KindCount{}
	for k := range v.Kinds() {
		kinds[k] = &apiv1.SnapshotInfo_KindCount{Kind: k}
		info.Kinds = append(info.Kinds, kinds[k])
	}
	for p := range v.Placements() {
		switch k := kinds[p.Identity.Kind]; p.Entry.Phase {
		case placement.Settled:
			k.Settled++
			info.Settled++
		case placement.Pending:
			k.Pending++
			info.Pending++
		default:
			info.Tombstones++
		}
		info.HighestEpoch = max(info.HighestEpoch, uint64(p.Entry.Epoch))
	}
	slices.SortFunc(info.Kinds, func(a, b *apiv1.SnapshotInfo_KindCount) int { return strings.Compare(a.Kind, b.Kind) })
	for m, load := range v.Members() {
		info.Members = append(info.Members, describeMember(m, load))
	}
	slices.SortFunc(info.Members, func(a, b *apiv1.Member) int { return strings.Compare(a.Name, b.Name) })
	for s := range v.Servers() {
		if !s.Removed {
			info.Servers = append(info.Servers, s.Name)
		}
	}
	return info
}

func describeMember(m *placement.Member, load snapshot.Load) *apiv1.Member {
	out := &apiv1.Member{
		Name: string(m.ID), Incarnation: uint64(m.Incarnation), Address: m.Address, Kinds: m.Kinds, Weight: m.Weight, Capacity: m.Capacity,
		State: apiv1.Member_State(m.State), Settled: load.Settled, Pending: load.Pending, Caller: m.Caller,
		Cordoned: m.Cordoned, DrainRate: m.DrainRate, Labels: map[string]string{},
	}
	for _, l := range m.Labels {
		out.Labels[l.Name] = l.Value
	}
	for _, k := range m.Unhealthy {
		out.UnhealthyKinds = append(out.UnhealthyKinds, k.Kind)
	}
	return out
}

// stateTimeText returns the time of a state's last change, or "" if it has none.
func stateTimeText(s *apiv1.SnapshotInfo) string {
	if s.Time == nil {
		return ""
	}
	return s.Time.AsTime().Format(time.RFC3339)
}

func snapshotTable(r *output.Rows, s *apiv1.SnapshotInfo) {
	var kinds, members []string
	for _, k := range s.Kinds {
		if k.Settled+k.Pending == 0 {
			continue // a member hosts the kind, but it has no placements
		}
		kinds = append(kinds, fmt.Sprintf("%s %s", k.Kind, humanize.Comma(int64(k.Settled+k.Pending))))
	}
	for _, m := range s.Members {
		members = append(members, fmt.Sprintf("%s %s", m.Name, humanize.Comma(int64(m.Settled+m.Pending))))
	}
	r.Row("file", s.File)
	r.Row("cluster", fmt.Sprintf("%s, generation %d, feature level %d", s.Cluster, s.Generation, s.FeatureLevel))
	if len(s.ClusterSettings) > 0 {
		r.Row("cluster settings", clusterSettingsText(s.ClusterSettings))
	}
	r.Row("index", fmt.Sprintf("%d, term %d, barrier %d", s.Index, s.Term, s.Barrier))
	r.Row("digest", s.Digest)
	r.Row("size", fmt.Sprintf("%s, format %d, sha256 %s", humanize.IBytes(s.Size), s.Format, s.Sha256))
	r.Row("placements", fmt.Sprintf("%s, highest epoch %d", phaseCounts(s), s.HighestEpoch))
	r.Row("kinds", strings.Join(kinds, ", "))
	r.Row("members", strings.Join(members, ", "))
	r.Row("locks", fmt.Sprintf("%s in %s sessions", humanize.Comma(int64(s.Locks)), humanize.Comma(int64(s.Sessions))))
	r.Row("servers", strings.Join(s.Servers, ", "))
	r.Row("time", stateTimeText(s))
	if s.Blocks+s.Moves > 0 {
		r.Row("blocks", fmt.Sprintf("%s, and %s moves in progress", humanize.Comma(int64(s.Blocks)), humanize.Comma(int64(s.Moves))))
	}
	if s.Alarms > 0 {
		r.Row("alarms", humanize.Comma(int64(s.Alarms)))
	}
	if s.Revoked > 0 {
		r.Row("revoked certificates", humanize.Comma(int64(s.Revoked)))
	}
	if s.Kept > 0 {
		r.Row("kept", humanize.Comma(int64(s.Kept)))
	}
	if len(s.Settings) > 0 {
		r.Line("")
		settingsHeader(r)
		for _, k := range s.Settings {
			settingsRow(r, k)
		}
	}
}

func clusterSettingsText(settings map[string]string) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		pairs = append(pairs, name+"="+settings[name])
	}
	return strings.Join(pairs, ", ")
}

// phaseCounts returns the number of placements in each phase, as text.
func phaseCounts(s *apiv1.SnapshotInfo) string {
	return fmt.Sprintf("%s settled, %s pending, %s tombstones",
		humanize.Comma(int64(s.Settled)), humanize.Comma(int64(s.Pending)), humanize.Comma(int64(s.Tombstones)))
}
