package admincmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

func snapshotDiffCommand(a *cli.App) *cobra.Command {
	d := &diffCmd{App: a}
	c := cli.NewCommand("diff FROM TO", "Show how two snapshot files differ", cobra.ExactArgs(2),
		func(_ context.Context, args []string) error {
			return d.run(args[0], args[1])
		})
	c.Long = `Show which identities were placed, removed and moved between two snapshots, by kind and by member.
Also show changes to lock holders, members, servers, revocations, blocks, alarms, kept identities and
moves in progress, to the feature level, and to the settings of the cluster, members, kinds and the
rebalancer. With -o jsonl, each change is one line. No cluster is needed.

--exit-code ignores the rebalancer's settings, and a member's address, caller, kinds, labels and
drain settings. To detect those too, test whether -o jsonl prints anything.`
	c.Example = `  berth snapshot diff before.berth after.berth
  berth snapshot diff before.berth after.berth -o jsonl | jq 'select(.type=="MOVED")'`
	c.Flags().BoolVar(&d.exitCode, "exit-code", false, "exit with status 1 if the snapshots differ")
	return c
}

// diffCmd implements berth snapshot diff.
type diffCmd struct {
	*cli.App
	exitCode bool
	differ   bool
}

func (d *diffCmd) run(from, to string) error {
	fromInfo, fromView, err := openSnapshot(d.App, from)
	if err != nil {
		return err
	}
	toInfo, toView, err := openSnapshot(d.App, to)
	if err != nil {
		return err
	}
	if fromInfo.Cluster != toInfo.Cluster {
		d.Logf("note: the snapshots belong to different clusters: " +
			"unless one was restored from the other, their epochs and members are unrelated")
	}
	if d.Printer.Format == output.JSONL {
		err = d.printChanges(fromView, toView)
	} else {
		var sum *apiv1.SnapshotDiff
		d.WithSpinner("comparing", func() { sum = d.summarize(fromView, toView) })
		sum.From, sum.To, sum.OtherCluster = fromInfo, toInfo, fromInfo.Cluster != toInfo.Cluster
		err = d.Printer.Print(sum, func(r *output.Rows) { diffTable(r, sum) })
	}
	if err == nil && d.exitCode && d.differ {
		return &cli.ExitError{Status: cli.ExitOther}
	}
	return err
}

// printChanges prints one line for each change that summarize counts.
func (d *diffCmd) printChanges(from, to *snapshot.View) error {
	line := func(c *apiv1.SnapshotChange) error {
		d.differ = d.differ || countsAsDifference(c.Fact)
		return d.Printer.Print(c, nil)
	}
	for c := range snapshot.Diff(from, to) {
		id := c.From.Identity
		err := line(&apiv1.SnapshotChange{
			Type: apiv1.SnapshotChange_Type(c.Type), Kind: id.Kind, Key: id.Key, From: changeSide(c.From), To: changeSide(c.To),
		})
		if err != nil {
			return err
		}
	}
	for c := range snapshot.DiffLocks(from, to) {
		if err := line(&apiv1.SnapshotChange{Lock: lockChange(from, to, c)}); err != nil {
			return err
		}
	}
	var others []*apiv1.SnapshotChange
	for _, c := range settingsChanged(from, to) {
		others = append(others, &apiv1.SnapshotChange{Settings: c})
	}
	joined, gone := membersChanged(from, to)
	for _, name := range joined {
		others = append(others, &apiv1.SnapshotChange{MemberJoined: name})
	}
	for _, name := range gone {
		others = append(others, &apiv1.SnapshotChange{MemberGone: name})
	}
	for _, c := range factsChanged(from, to) {
		others = append(others, &apiv1.SnapshotChange{Fact: c})
	}
	for _, c := range others {
		if err := line(c); err != nil {
			return err
		}
	}
	return nil
}

func lockChange(from, to *snapshot.View, c snapshot.LockChange) *apiv1.LockChange {
	return &apiv1.LockChange{Type: apiv1.LockChange_Type(c.Type), Name: c.From.Name, From: lockSide(from, c.From), To: lockSide(to, c.To)}
}

// lockSide returns the holders of a lock in one snapshot.
func lockSide(v *snapshot.View, l snapshot.Lock) (claims []*apiv1.LockClaim) {
	for c := range l.Holders() {
		s, _ := v.Session(c.Session)
		claims = append(claims, &apiv1.LockClaim{
			Token:   uint64(c.Token),
			Session: uint64(c.Session),
			Holder:  s.Holder,
			Mode:    apiv1.LockMode_Name(c.Mode),
			Held:    true,
		})
	}
	return claims
}

// locksListedMax is the number of changed locks that the summary lists by name.
const locksListedMax = 20

// summarizeLocks counts the changed locks and lists the first of them.
func summarizeLocks(s *apiv1.SnapshotDiff, from, to *snapshot.View) {
	for c := range snapshot.DiffLocks(from, to) {
		switch c.Type {
		case snapshot.LockGranted:
			s.LocksGranted++
		case snapshot.LockReleased:
			s.LocksReleased++
		case snapshot.LockMoved:
			s.LocksMoved++
		}
		if len(s.Locks) < locksListedMax {
			s.Locks = append(s.Locks, lockChange(from, to, c))
		}
	}
}

// changeSide returns a placement as one snapshot has it, or nil if it has no owner there.
func changeSide(p snapshot.Placement) *apiv1.Placement {
	if p.Owner == nil {
		return nil
	}
	return &apiv1.Placement{
		Kind: p.Identity.Kind, Key: p.Identity.Key, Phase: apiv1.Placement_Phase(p.Entry.Phase) + apiv1.Placement_ABSENT,
		Member: string(p.Owner.ID), Address: p.Owner.Address, Epoch: uint64(p.Entry.Epoch), Incarnation: uint64(p.Entry.Owner),
	}
}

// summarize counts the changes by kind and by member.
func (d *diffCmd) summarize(from, to *snapshot.View) *apiv1.SnapshotDiff {
	kinds, members := changeCounts{}, changeCounts{}
	for c := range snapshot.Diff(from, to) {
		kinds.count(c.From.Identity.Kind, c.Type)
		switch {
		case c.Type == snapshot.Removed:
			members.count(string(c.From.Owner.ID), c.Type)
		case c.Type == snapshot.Moved:
			members.get(string(c.From.Owner.ID)).MovedAway++
			fallthrough
		default:
			members.count(string(c.To.Owner.ID), c.Type)
		}
	}
	s := &apiv1.SnapshotDiff{
		Kinds:    kinds.list(),
		Members:  members.list(),
		Settings: settingsChanged(from, to),
		Facts:    factsChanged(from, to),
	}
	s.MembersJoined, s.MembersGone = membersChanged(from, to)
	summarizeLocks(s, from, to)
	changes := len(s.Kinds) + len(s.MembersJoined) + len(s.MembersGone) + len(s.Settings) + len(s.Locks)
	d.differ = changes > 0 || slices.ContainsFunc(s.Facts, countsAsDifference)
	return s
}

// changeCounts maps the name of a kind or member to its counts.
type changeCounts map[string]*apiv1.SnapshotDiff_Counts

func (c changeCounts) get(name string) *apiv1.SnapshotDiff_Counts {
	if c[name] == nil {
		c[name] = &apiv1.SnapshotDiff_Counts{Name: name}
	}
	return c[name]
}

func (c changeCounts) count(name string, t snapshot.ChangeType) {
	switch n := c.get(name); t {
	case snapshot.Placed:
		n.Placed++
	case snapshot.Removed:
		n.Removed++
	case snapshot.Moved:
		n.Moved++
	case snapshot.Renewed:
		n.Renewed++
	case snapshot.Confirmed:
		n.Confirmed++
	}
}

func (c changeCounts) list() []*apiv1.SnapshotDiff_Counts {
	return slices.SortedFunc(maps.Values(c), func(a, b *apiv1.SnapshotDiff_Counts) int { return strings.Compare(a.Name, b.Name) })
}

// membersChanged returns the members that are alive in only one of the snapshots.
func membersChanged(from, to *snapshot.View) (joined, gone []string) {
	before, after := liveMembers(from), liveMembers(to)
	return difference(after, before), difference(before, after)
}

// liveMembers returns the names of the members that are alive.
func liveMembers(v *snapshot.View) map[string]bool {
	names := map[string]bool{}
	for m := range v.Members() {
		if m.State.Alive() {
			names[string(m.ID)] = true
		}
	}
	return names
}

// difference returns the names that are in a but not in b, sorted.
func difference(a, b map[string]bool) []string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(a)) {
		if !b[name] {
			list = append(list, name)
		}
	}
	return list
}

func diffTable(r *output.Rows, s *apiv1.SnapshotDiff) {
	r.Row("", "INDEX", "DIGEST", "SETTLED", "PENDING", "TIME")
	for _, side := range []*apiv1.SnapshotInfo{s.From, s.To} {
		r.Row(side.File, side.Index, side.Digest,
			humanize.Comma(int64(side.Settled)), humanize.Comma(int64(side.Pending)), stateTimeText(side))
	}
	for _, t := range []struct {
		title string
		list  []*apiv1.SnapshotDiff_Counts
	}{{"KIND", s.Kinds}, {"MEMBER", s.Members}} {
		if len(t.list) == 0 {
			continue
		}
		r.Line("")
		r.Row(t.title, "PLACED", "REMOVED", "MOVED TO", "MOVED AWAY", "RENEWED", "CONFIRMED")
		for _, c := range t.list {
			r.Row(c.Name, c.Placed, c.Removed, c.Moved, c.MovedAway, c.Renewed, c.Confirmed)
		}
	}
	r.Line("")
	if len(s.Kinds) == 0 {
		r.Line("no identity changed its owner")
	} else {
		r.Line("RENEWED: the same owner, with another epoch. CONFIRMED: pending before, and settled now.")
		r.Line("-o jsonl names the identities")
	}
	if len(s.Settings) > 0 {
		r.Line("")
		r.Line("settings that differ; each kind has a row from before, and then one from after:")
		settingsHeader(r)
		for _, k := range s.Settings {
			settingsRow(r, k.From)
			settingsRow(r, k.To)
		}
	}
	if len(s.MembersJoined)+len(s.MembersGone) > 0 {
		r.Line("")
		r.Row("members joined", strings.Join(s.MembersJoined, ", "))
		r.Row("members gone", strings.Join(s.MembersGone, ", "))
	}
	factsTable(r, s.Facts)
	if len(s.Locks) == 0 {
		return
	}
	r.Line("")
	r.Row("LOCK", "CHANGE", "FROM", "TO")
	for _, l := range s.Locks {
		r.Row(l.Name, strings.ToLower(l.Type.String()), holdersText(l.From), holdersText(l.To))
	}
	if more := s.LocksGranted + s.LocksReleased + s.LocksMoved - uint64(len(s.Locks)); more > 0 {
		r.Line("and %s more; -o jsonl lists all", humanize.Comma(int64(more)))
	}
}

// holdersText returns the first holder of a lock with its token, and the number of other holders.
func holdersText(claims []*apiv1.LockClaim) string {
	switch len(claims) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("%s (%d)", claims[0].Holder, claims[0].Token)
	}
	return fmt.Sprintf("%s (%d) and %d more", claims[0].Holder, claims[0].Token, len(claims)-1)
}
