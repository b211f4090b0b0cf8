package fsm

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/fsm/commandpb"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// message converts c to the generated type.
func message(c Command) *commandpb.Command {
	m := &commandpb.Command{FirstSince: c.Since, Prefer: uint64(c.Prefer), Displaced: c.Displaced}
	if o := c.Offer; o != (Offer{}) {
		m.Offer = &commandpb.Offer{Owner: uint64(o.Owner), Epoch: uint64(o.Epoch), Reason: uint32(o.Reason), Confirmed: o.Confirmed}
	}
	if c.Again {
		m.RetrySince, m.FirstSince = c.Since, 0
	}
	if c.Request != (snapshot.RequestID{}) {
		m.RequestId = c.Request[:]
	}
	switch b := c.Body.(type) {
	case *Join:
		j := &commandpb.Join{Member: string(b.Member.ID), Address: b.Member.Address, Kinds: b.Member.Kinds, Weight: b.Member.Weight, Capacity: b.Member.Capacity}
		for _, l := range b.Member.Labels {
			j.Labels = append(j.Labels, &commandpb.Label{Name: l.Name, Value: l.Value})
		}
		m.Body = &commandpb.Command_Join{Join: j}
	case *Leave:
		m.Body = &commandpb.Command_Leave{Leave: &commandpb.Leave{Incarnation: uint64(b.Incarnation)}}
	case *Expire:
		m.Body = &commandpb.Command_Expire{Expire: &commandpb.Expire{Incarnation: uint64(b.Incarnation)}}
	case *Drain:
		m.Body = &commandpb.Command_Drain{Drain: &commandpb.Drain{Incarnation: uint64(b.Incarnation), Off: b.Off, Rate: b.Rate}}
	case *Place:
		m.Body = &commandpb.Command_Place{Place: &commandpb.Place{
			Kind: b.Identity.Kind, Key: b.Identity.Key, NearMember: string(b.Near.Member), NearLabel: b.Near.Label.Name, NearValue: b.Near.Label.Value, Moving: string(b.Moving),
			Keep: b.Keep, IfKept: b.IfKept, On: uint64(b.On),
		}}
	case *Confirm:
		m.Body = &commandpb.Command_Confirm{Confirm: &commandpb.Confirm{Kind: b.Identity.Kind, Key: b.Identity.Key, Incarnation: uint64(b.Incarnation), Epoch: uint64(b.Epoch)}}
	case *Fail:
		m.Body = &commandpb.Command_Fail{Fail: &commandpb.Fail{
			Kind: b.Identity.Kind, Key: b.Identity.Key, Epoch: uint64(b.Epoch), Code: uint32(b.Failure.Code), Text: b.Failure.Text,
		}}
	case *Release:
		m.Body = &commandpb.Command_Release{Release: &commandpb.Release{
			Kind: b.Identity.Kind, Key: b.Identity.Key, Incarnation: uint64(b.Incarnation), Epoch: uint64(b.Epoch), Code: uint32(b.Failure.Code), Text: b.Failure.Text,
		}}
	case *Evict:
		m.Body = &commandpb.Command_Evict{Evict: &commandpb.Evict{Kind: b.Identity.Kind, Key: b.Identity.Key, Epoch: uint64(b.Epoch), Drain: b.Drain}}
	case *RegisterServer:
		s := b.Server
		m.Body = &commandpb.Command_RegisterServer{RegisterServer: &commandpb.RegisterServer{Name: s.Name, Incarnation: s.Incarnation, RaftAddress: s.RaftAddress, GrpcAddress: s.GRPCAddress, HttpAddress: s.HTTPAddress, FeatureLevel: s.FeatureLevel, Version: s.Version}}
	case *RemoveServer:
		m.Body = &commandpb.Command_RemoveServer{RemoveServer: &commandpb.RemoveServer{Name: b.Name}}
	case *SetKind:
		k := &commandpb.SetKind{
			Kind: b.Kind, Strategy: b.Settings.Strategy, Attempts: uint32(b.Settings.Attempts), Settle: uint32(b.Settings.Settle), NoRequire: b.Unset.Require,
			MemberCapacity: b.Settings.MemberCapacity, NoMemberCapacity: b.Unset.MemberCapacity, ConfirmMs: b.Settings.ConfirmMs, NoConfirmMs: b.Unset.ConfirmMs,
			Rebalance: b.Settings.Rebalance, NoRebalance: b.Unset.Rebalance, RebalanceBy: string(b.Settings.RebalanceBy),
			MinMembers: b.Settings.MinMembers,
		}
		for _, l := range b.Settings.Required() {
			k.Require = append(k.Require, &commandpb.Label{Name: l.Name, Value: l.Value})
		}
		m.Body = &commandpb.Command_SetKind{SetKind: k}
	case *Block:
		m.Body = &commandpb.Command_Block{Block: &commandpb.Block{
			Member: string(b.Member), Kind: b.Identity.Kind, Key: b.Identity.Key, Reason: b.Reason, By: b.By, UntilMs: b.Until, LastsMs: b.Lasts,
		}}
	case *Unblock:
		m.Body = &commandpb.Command_Unblock{Unblock: &commandpb.Unblock{Member: string(b.Member), Kind: b.Identity.Kind, Key: b.Identity.Key}}
	case *SetFeatureLevel:
		m.Body = &commandpb.Command_SetFeatureLevel{SetFeatureLevel: &commandpb.SetFeatureLevel{Level: b.Level}}
	case *SetRebalancer:
		s := b.Settings
		m.Body = &commandpb.Command_SetRebalancer{SetRebalancer: &commandpb.SetRebalancer{
			Pause: s.Paused, Resume: b.Resume, Rate: s.Rate, AtOnce: s.AtOnce, Within: s.Within, HoldBackMs: s.HoldBackMs, NoHoldBackMs: b.DefaultHoldBack,
		}}
	case *SetServerSettings:
		m.Body = &commandpb.Command_SetServerSettings{SetServerSettings: &commandpb.SetServerSettings{Settings: b.Settings}}
	case *ReportTable:
		m.Body = &commandpb.Command_ReportTable{ReportTable: &commandpb.ReportTable{Kind: b.Kind, Id: b.ID, Stamp: b.Stamp, LostWritesMs: b.LostWritesAt}}
	case *SetDefaultStrategy:
		m.Body = &commandpb.Command_SetDefaultStrategy{SetDefaultStrategy: &commandpb.SetDefaultStrategy{Strategy: b.Strategy}}
	case *AcceptTable:
		m.Body = &commandpb.Command_AcceptTable{AcceptTable: &commandpb.AcceptTable{Kind: b.Kind, Id: b.ID}}
	case *Cordon:
		m.Body = &commandpb.Command_Cordon{Cordon: &commandpb.Cordon{Incarnation: uint64(b.Incarnation), Off: b.Off}}
	case *SetHealth:
		m.Body = &commandpb.Command_SetHealth{SetHealth: &commandpb.SetHealth{Incarnation: uint64(b.Incarnation), Kind: b.Kind, Health: uint32(b.Health)}}
	case *SetAlarm:
		m.Body = &commandpb.Command_SetAlarm{SetAlarm: &commandpb.SetAlarm{
			Kind: b.Identity.Kind, Key: b.Identity.Key, Incarnation: uint64(b.Incarnation), Epoch: uint64(b.Epoch), DueMs: b.Due, Limit: b.Limit,
		}}
	case *EndAlarm:
		m.Body = &commandpb.Command_EndAlarm{EndAlarm: &commandpb.EndAlarm{
			Kind: b.Identity.Kind, Key: b.Identity.Key, Incarnation: uint64(b.Incarnation), Epoch: uint64(b.Epoch), NextMs: b.Next, Version: uint64(b.Version),
		}}
	case *ClearAlarm:
		m.Body = &commandpb.Command_ClearAlarm{ClearAlarm: &commandpb.ClearAlarm{Kind: b.Identity.Kind, Key: b.Identity.Key}}
	case *AwaitMembers:
		m.Body = &commandpb.Command_AwaitMembers{AwaitMembers: &commandpb.AwaitMembers{Kind: b.Kind}}
	case *LowerLeases:
		m.Body = &commandpb.Command_LowerLeases{LowerLeases: &commandpb.LowerLeases{ReadLeaseNs: b.ReadLease, MemberTtlNs: b.MemberTTL}}
	case *Move:
		m.Body = &commandpb.Command_Move{Move: &commandpb.Move{Kind: b.Identity.Kind, Key: b.Identity.Key, Epoch: uint64(b.Epoch), To: string(b.To)}}
	default:
		lockMessage(m, c.Body)
	}
	return m
}

func oneOfEach() []Command {
	id := placement.Identity{Kind: "cart", Key: "42/ü"}
	member := placement.Member{ID: "m1", Address: "10.0.0.1:9000", Kinds: []string{"room", "cart"}, Labels: []placement.Label{{Name: "zone", Value: "a"}, {Name: "disk", Value: ""}}, Weight: 7, Capacity: 9}
	server := snapshot.Server{Name: "s1", Incarnation: "01J", RaftAddress: "h:1", GRPCAddress: "h:2", HTTPAddress: "h:3", FeatureLevel: 1, Version: "v0.1.0"}
	return []Command{
		{Body: &Join{member}}, {Body: &Leave{5}}, {Body: &Expire{6}}, {Body: &Drain{Incarnation: 7}}, {Body: &Drain{Incarnation: 7, Off: true}},
		{Body: &Place{Identity: id}}, {Body: &Confirm{id, 5, 9}}, {Body: &Fail{Identity: id, Epoch: 9}}, {Body: &Release{id, 5, 9, placement.Failure{}}},
		{Body: &Evict{Identity: id, Epoch: 9}}, {Body: &Evict{Identity: id}}, {Body: &RegisterServer{server}}, {Body: &RemoveServer{"s1"}},
		{Request: snapshot.RequestID{1, 2, 3}, Since: 77, Again: true, Body: &Place{Identity: id}},
		{Body: &Place{Identity: id, Near: placement.Near{Member: "m1", Label: placement.Label{Name: "zone", Value: "a"}}}},
		{Body: &SetKind{Kind: "cart", Settings: placement.KindSettings{Strategy: "least-loaded", Attempts: 5}}}, {Body: &SetKind{Kind: "cart", Settings: placement.KindSettings{Attempts: 16}}},
	}
}

// oneOfEachFirst returns first attempts that set Since.
func oneOfEachFirst() []Command {
	return []Command{{Request: snapshot.RequestID{1}, Since: 7, Body: &Place{Identity: placement.Identity{Kind: "cart", Key: "42/ü"}}}}
}

// oneOfEachBlock returns the commands and fields of commands-blocks.hex.
func oneOfEachBlock() []Command {
	id := placement.Identity{Kind: "cart", Key: "42/ü"}
	labels := [placement.RequireMax]placement.Label{{Name: "disk"}, {Name: "zone", Value: "a"}}
	return []Command{
		{Body: &Fail{id, 9, placement.Failure{Code: placement.FailureTimeout}}}, {Body: &Fail{id, 9, placement.Failure{Code: placement.FailureActivation, Text: "disk full: ü"}}},
		{Body: &SetKind{"cart", placement.KindSettings{Settle: placement.SettleOnPlace, Require: labels, MemberCapacity: 1000, ConfirmMs: 2500}, KindUnset{}}},
		{Body: &SetKind{Kind: "cart", Unset: KindUnset{Require: true, MemberCapacity: true, ConfirmMs: true}}}, {Body: &SetKind{Kind: "cart", Settings: placement.KindSettings{Settle: placement.SettleOnConfirm}}},
		{Body: &Block{Subject: snapshot.Subject{Member: "m1"}, Reason: "bad disk: ü", By: "ops@desk", Until: 1_800_000_000_000}}, {Body: &Block{Subject: snapshot.Subject{Identity: id}}},
		{Body: &Unblock{snapshot.Subject{Member: "m1"}}}, {Body: &Unblock{snapshot.Subject{Identity: id}}},
		{Body: &SetFeatureLevel{2}}, {Body: &Move{id, 9, "m1"}}, {Request: snapshot.RequestID{1}, Since: 7, Again: true, Body: &Move{Identity: id, To: "m1"}},
		{Body: &Block{Subject: snapshot.Subject{Member: "m1"}, Lasts: 3_600_000}},
	}
}

// oneOfEachRate returns drains with a rate.
func oneOfEachRate() []Command {
	return []Command{{Body: &Drain{Incarnation: 7, Rate: 200}}, {Body: &Drain{Incarnation: 7, Rate: 1<<32 - 1}}}
}

// oneOfEachCrash returns commands that report a crash.
func oneOfEachCrash() []Command {
	id := placement.Identity{Kind: "cart", Key: "42/ü"}
	return []Command{
		{Body: &Fail{id, 9, placement.Failure{Code: placement.FailureCrash, Text: "out of memory"}}},
		{Body: &Release{id, 5, 9, placement.Failure{Code: placement.FailureCrash, Text: "nil map: ü"}}}, {Body: &Release{id, 5, 9, placement.Failure{Code: placement.FailureActivation}}},
	}
}

// oneOfEachMove returns commands that complete a move.
func oneOfEachMove() []Command {
	return []Command{{Body: &Place{Identity: placement.Identity{Kind: "cart", Key: "42/ü"}, Moving: "m1"}}}
}

// oneOfEachDrain returns evictions that belong to a drain.
func oneOfEachDrain() []Command {
	return []Command{{Body: &Evict{Identity: placement.Identity{Kind: "cart", Key: "42/ü"}, Epoch: 9, Drain: true}}}
}

// oneOfEachLease returns LowerLeases commands.
func oneOfEachLease() []Command {
	return []Command{{Body: &LowerLeases{ReadLease: 3e9, MemberTTL: 5e9}}, {Body: &LowerLeases{MemberTTL: 5e9}}}
}

// Encode produces the same bytes as the generated code.
func TestEncode_IsProtobuf(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	commands := append(oneOfEach(), oneOfEachBlock()...)
	last := map[placement.Identity]placement.Entry{}
	commands = append(commands, oneOfEachLock()...)
	commands = append(commands, oneOfEachCrash()...)
	commands = append(commands, oneOfEachRate()...)
	commands = append(commands, oneOfEachDrain()...)
	commands = append(commands, oneOfEachMove()...)
	commands = append(commands, oneOfEachLease()...)
	commands = append(commands, oneOfEachRebalancer()...)
	commands = append(commands, Command{Body: &SetKind{Kind: "cart", Settings: placement.KindSettings{RebalanceBy: placement.RebalanceByRequests}}})
	commands = append(commands, Command{Body: &SetServerSettings{"timing=wan"}})
	commands = append(commands, Command{Body: &ReportTable{"cart", "7", 1, 2}}, Command{Body: &AcceptTable{"cart", "7"}})
	commands = append(commands, Command{Body: &SetDefaultStrategy{"balanced"}})
	owner := AlarmOwner{cart1, 7, 8}
	commands = append(commands, Command{Body: &SetAlarm{owner, 1, 2}}, Command{Body: &EndAlarm{owner, 3, 4}}, Command{Body: &ClearAlarm{cart1}})
	commands = append(commands, Command{Body: &Place{Identity: cart1}, Displaced: true}, Command{Body: &Place{Identity: cart1, On: 9}})
	commands = append(commands, Command{Body: &AwaitMembers{"cart"}}, Command{Body: &Place{Identity: cart1}, Prefer: 9})
	commands = append(commands, Command{Body: &Place{Identity: cart1}, Prefer: 9, Offer: Offer{9, 1 << 40, placement.ReasonLocal, true}})
	for range 500 {
		c, _ := randomCommand(rng, []placement.Incarnation{1 << 40, 9}, last)
		commands = append(commands, c)
	}
	for _, c := range commands {
		got, err := Encode(c)
		if err != nil {
			t.Fatalf("Encode(%T): %v", c.Body, err)
		}
		want, err := proto.MarshalOptions{Deterministic: true}.Marshal(message(c))
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("%T %+v encodes to\n%x, the generated code writes\n%x", c.Body, c.Body, got, want)
		}
	}
	entry := AppendEntry(nil, Batch{Term: 3, Barrier: 2, Time: 1e12}, [][]byte{{1}, {}})
	var m commandpb.Entry
	if err := proto.Unmarshal(AppendEntry(nil, Batch{Term: 3, Barrier: 2, Time: 1e12}, nil), &m); err != nil || m.Term != 3 || m.Barrier != 2 || m.TimeMs != 1e12 {
		t.Errorf("entry %x decodes to %v, %v; want term 3, barrier 2 and time 1e12", entry, &m, err)
	}
	s := Start{Server: "s1", ReadLease: 3e9, MemberTTL: 5e9, ClusterID: "C", Seed: 9, Time: 1e12}
	if err := proto.Unmarshal(EncodeStart(s), &m); err != nil || m.Start.GetServer() != "s1" || m.Start.GetReadLeaseNs() != 3e9 || m.Start.GetMemberTtlNs() != 5e9 || m.Start.GetClusterId() != "C" || m.Start.GetSeed() != 9 || m.TimeMs != 1e12 {
		t.Errorf("Start decodes to %v, %v; want %+v", &m, err, s)
	}
}

// The golden bytes ensure that later versions can read this version's log.
func TestEncode_Golden(t *testing.T) {
	var b strings.Builder
	for _, c := range oneOfEach() {
		bytes, err := Encode(c)
		if err != nil {
			t.Fatal(err)
		}
		b.WriteString(hex.EncodeToString(bytes) + "\n")
	}
	b.WriteString(hex.EncodeToString(EncodeStart(Start{Server: "s1", ReadLease: 3e9, MemberTTL: 5e9, ClusterID: "C", Seed: 9, Time: 1e12})) + "\n")
	b.WriteString(hex.EncodeToString(AppendEntry(nil, Batch{Term: 3, Barrier: 2, Time: 1e12}, [][]byte{{0x0a}, {}})) + "\n")
	checkGolden(t, "testdata/commands.hex", b.String())
	for file, commands := range map[string][]Command{
		"blocks": oneOfEachBlock(), "crashes": oneOfEachCrash(), "rates": oneOfEachRate(), "drains": oneOfEachDrain(), "moves": oneOfEachMove(), "firsts": oneOfEachFirst(),
		"leases": oneOfEachLease(), "kept": oneOfEachKeep(),
	} {
		b.Reset()
		for _, c := range commands {
			bytes, err := Encode(c)
			if err != nil {
				t.Fatal(err)
			}
			b.WriteString(hex.EncodeToString(bytes) + "\n")
		}
		checkGolden(t, "testdata/commands-"+file+".hex", b.String())
	}
}

func checkGolden(t *testing.T, file, got string) {
	t.Helper()
	if _, err := os.Stat(file); *update && os.IsNotExist(err) {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s: the bytes changed; got\n%s\nwant\n%s", file, got, want)
	}
}

// The commands of the golden files survive a round trip.
func TestDecode_RoundTrip(t *testing.T) {
	for _, c := range slices.Concat(oneOfEach(), oneOfEachBlock(), oneOfEachCrash(), oneOfEachRate(), oneOfEachDrain(), oneOfEachMove(), oneOfEachLease()) {
		b, err := Encode(c)
		if err != nil {
			t.Fatal(err)
		}
		read, err := decodeCommand(b)
		if err != nil || read.op != c.Body.op() || read.request != c.Request || read.since != c.Since || read.again != c.Again {
			t.Errorf("%T decodes to %+v, %v; want %+v", c.Body, read, err, c)
		}
		var got any
		switch want := c.Body.(type) {
		case *SetKind:
			x, e := decodeSetKind(read.body)
			got, err = &x, e
		case *Fail:
			x, e := decodeFail(read.body)
			got, err = &x, e
		case *Drain:
			x, e := decodeDrain(read.body)
			got, err = &x, e
		case *Release:
			x, e := decodeRelease(read.body)
			got, err = &x, e
		case *Block:
			x, e := decodeBlock(read.body, opBlock)
			got, err = &x, e
		case *Unblock:
			x, e := decodeBlock(read.body, opUnblock)
			got, err = &Unblock{x.Subject}, e
		case *SetFeatureLevel:
			x, e := decodeSetFeatureLevel(read.body)
			got, err = &x, e
		case *LowerLeases:
			x, e := decodeLowerLeases(read.body)
			got, err = &x, e
		case *Move:
			x, e := decodeMove(read.body)
			got, err = &x, e
		default:
			got = want
		}
		if err != nil || !reflect.DeepEqual(got, c.Body) {
			t.Errorf("%T decodes to %+v, %v; want %+v", c.Body, got, err, c.Body)
		}
	}
}

func TestEncode_RejectsInvalid(t *testing.T) {
	id := placement.Identity{Kind: "cart", Key: "1"}
	long := snapshot.Server{Name: "s", Incarnation: "i", Version: strings.Repeat("v", 256)}
	for _, b := range []Body{
		&Place{Identity: placement.Identity{Kind: "cart"}}, &Confirm{id, 0, 1}, &Confirm{id, 1, 0}, &Fail{Identity: id, Epoch: 0}, &Release{id, 0, 1, placement.Failure{}},
		&Evict{}, &Leave{}, &Expire{}, &Drain{}, &Drain{7, true, 1}, &Join{}, &RegisterServer{}, &RegisterServer{snapshot.Server{Name: "s"}},
		&RegisterServer{long}, &RegisterServer{snapshot.Server{Name: "s", Incarnation: "i\xff"}}, &RegisterServer{snapshot.Server{Name: "s", Incarnation: "i", RaftAddress: "h\xf6st:1"}},
		&RegisterServer{snapshot.Server{Name: "s", Incarnation: "i", GRPCAddress: "h\xf6st:1"}}, &RegisterServer{snapshot.Server{Name: "s", Incarnation: "i", HTTPAddress: "h\xf6st:1"}},
		&RegisterServer{snapshot.Server{Name: "s", Incarnation: "i", Version: "v\xff"}}, &RemoveServer{}, &RemoveServer{"a/b"}, &Place{Identity: id, Near: placement.Near{Member: "a b"}}, &Place{Identity: id, Moving: "a b"},
		&Place{Identity: id, On: 9, Keep: true}, &Place{Identity: id, On: 9, IfKept: true}, &Place{Identity: id, On: 9, Moving: "m1"},
		&Place{Identity: id, Near: placement.Near{Label: placement.Label{Value: "a"}}}, &SetKind{}, &SetKind{Kind: "cart"}, &SetKind{Kind: "a/b", Settings: placement.KindSettings{Attempts: 1}},
		&SetKind{Kind: "cart", Settings: placement.KindSettings{Settle: 3}}, &SetKind{Kind: "cart", Settings: placement.KindSettings{ConfirmMs: 99}},
		&SetKind{"cart", placement.KindSettings{ConfirmMs: 500}, KindUnset{ConfirmMs: true}}, &SetKind{"cart", placement.KindSettings{MemberCapacity: 1}, KindUnset{MemberCapacity: true}},
		&SetKind{"cart", placement.KindSettings{Require: [placement.RequireMax]placement.Label{{Name: "a"}}}, KindUnset{Require: true}},
		&SetKind{Kind: "cart", Settings: placement.KindSettings{Require: [placement.RequireMax]placement.Label{{Value: "a"}}}},
		&Fail{id, 1, placement.Failure{Code: 6}}, &Release{id, 1, 1, placement.Failure{Code: 6}}, &Release{id, 1, 1, placement.Failure{Text: "\xff"}}, &Fail{id, 1, placement.Failure{Text: strings.Repeat("r", 256)}}, &Fail{id, 1, placement.Failure{Text: "\xff"}},
		&Block{}, &Block{Subject: snapshot.Subject{Member: "m", Identity: id}}, &Block{Subject: snapshot.Subject{Member: "a b"}}, &Unblock{},
		&Block{Subject: snapshot.Subject{Identity: placement.Identity{Kind: "cart"}}}, &Block{Subject: snapshot.Subject{Member: "m"}, Reason: strings.Repeat("r", 256)},
		&Block{Subject: snapshot.Subject{Member: "m"}, Until: 1, Lasts: 1}, &Block{Subject: snapshot.Subject{Member: "m"}, Reason: "a\nb"}, &Block{Subject: snapshot.Subject{Member: "m"}, By: strings.Repeat("b", 129)},
		&Unblock{snapshot.Subject{Member: "m", Identity: id}}, &SetFeatureLevel{}, &LowerLeases{ReadLease: 1}, &Move{Identity: id}, &Move{Identity: id, To: "a/b"}, &Move{To: "m1"},
		&SetKind{Kind: "cart", Settings: placement.KindSettings{Attempts: placement.AttemptsMax + 1}}, &SetKind{Kind: "cart", Settings: placement.KindSettings{Strategy: "a b"}},
	} {
		if _, err := Encode(Command{Body: b}); err == nil {
			t.Errorf("Encode accepted %T %+v, want an error", b, b)
		}
	}
	m := placement.Member{ID: "m", Address: "h:1"}
	for i := range placement.MemberKindsMax {
		m.Kinds = append(m.Kinds, strings.Repeat("k", 60)+string(rune('a'+i%26))+string(rune('a'+i/26%26))+string(rune('a'+i/676)))
	}
	if b, err := Encode(Command{Body: &Join{m}}); err != nil {
		t.Errorf("Encode of the largest member: %v", err)
	} else if len(b) > CommandBytesMax {
		t.Errorf("the largest member takes %d bytes, want at most %d", len(b), CommandBytesMax)
	}
}
