package servecmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// killMember kills a member, and measures how long its identities have no owner. As its parent, the
// demo has the same proof of its exit as an agent has of its service's.
func (d *demoCmd) killMember(ctx context.Context) error {
	ids := slices.SortedFunc(maps.Keys(d.placed), placement.Identity.Compare)
	name := d.placed[ids[0]].member
	ids = slices.DeleteFunc(ids, func(id placement.Identity) bool { return d.placed[id].member != name })
	process, member, err := d.findMember(ctx, name)
	if err != nil {
		return err
	}
	if err := d.awaitReadLeases(ctx); err != nil {
		return err
	}
	d.Logf("   kill -9 %d  (%s, the owner of %s keys)", process.PID(), name, humanize.Comma(int64(len(ids))))
	killed := time.Now()
	if err := process.Kill(); err != nil { // waits for the exit
		return fmt.Errorf("kill %s: %w", name, err)
	}
	d.Logf("   the demo has seen it exit and tells the leader, as berth agent and berth member reap do")
	if err := d.client.DeclareStopped(ctx, d.client.Conn().Cluster(), member.Name, member.Incarnation); err != nil {
		return err
	}
	if err := d.placeElsewhere(ctx, ids[:1]); err != nil {
		return err
	}
	unserved := time.Since(killed)
	if err := d.placeElsewhere(ctx, ids); err != nil {
		return err
	}
	d.result.KilledMember, d.result.Unserved = name, unserved.Seconds()
	d.Logf("   the first key had a new owner after %v, and all after %v",
		unserved.Round(time.Millisecond), time.Since(killed).Round(time.Millisecond))
	return nil
}

func (d *demoCmd) findMember(ctx context.Context, name string) (*localcluster.Process, *lookupclient.MemberInfo, error) {
	members, err := d.client.Members(ctx, lookupclient.MemberFilter{})
	m := slices.IndexFunc(members, func(m lookupclient.MemberInfo) bool { return string(m.Name) == name })
	p := slices.IndexFunc(d.cluster.Hosts, func(p *localcluster.Process) bool { return p.Name == name })
	if m < 0 || p < 0 {
		return nil, nil, errors.Join(fmt.Errorf("cannot find member %s", name), err)
	}
	return d.cluster.Hosts[p], &members[m], nil
}

// awaitReadLeases keeps the leader's death out of the measurement. The new leader completes no removal
// until the read leases of the previous one have expired.
func (d *demoCmd) awaitReadLeases(ctx context.Context) error {
	d.Logf("   wait until the read leases of the killed leader have expired")
	p, _, err := d.client.Place(ctx, placement.Identity{Kind: "file", Key: "/probe"})
	if err != nil {
		return err
	}
	return d.client.Remove(ctx, p.Identity, p.Epoch, func(string) {})
}

// placeElsewhere places ids, and checks that each has another owner than before, and a later epoch.
func (d *demoCmd) placeElsewhere(ctx context.Context, ids []placement.Identity) error {
	results, err := d.client.PlaceAll(ctx, ids)
	if err != nil {
		return err
	}
	for i, r := range results {
		if r.Err != nil {
			return fmt.Errorf("place %s: %w", ids[i], r.Err)
		}
		before, after := d.placed[ids[i]], owner{string(r.Placement.Member), uint64(r.Placement.Epoch)}
		if after.member == before.member || after.epoch <= before.epoch {
			return fmt.Errorf("%s was placed as %v before the kill, and as %v after it", ids[i], before, after)
		}
	}
	return nil
}
