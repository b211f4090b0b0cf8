package fsm

import (
	"bytes"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func TestKindTable(t *testing.T) {
	a := newApplier(t)
	a.wantVerdict(&RegisterServer{snapshot.Server{Name: "s1", Incarnation: "i", FeatureLevel: TableLevel}}, placement.Done)
	a.wantVerdict(&SetFeatureLevel{TableLevel - 1}, placement.Done)
	a.wantVerdict(&ReportTable{Kind: "cart", ID: "1"}, placement.LevelNotReached)
	a.wantVerdict(&AcceptTable{"cart", "1"}, placement.LevelNotReached)
	a.wantVerdict(&SetFeatureLevel{TableLevel}, placement.Done)

	type table = snapshot.KindTable
	for _, step := range []struct {
		body    Body
		verdict placement.Verdict
		want    table
	}{
		{&ReportTable{Kind: "cart"}, placement.Already, table{}},
		{&ReportTable{Kind: "cart", ID: "1"}, placement.Done, table{ID: "1"}},
		{&ReportTable{Kind: "cart", ID: "2"}, placement.Already, table{ID: "1"}},
		{&AcceptTable{"cart", "2"}, placement.Done, table{ID: "2", IsAccepted: true}},
		{&ReportTable{Kind: "cart", ID: "1"}, placement.Already, table{ID: "2", IsAccepted: true}},
		{&ReportTable{Kind: "cart", Stamp: 5, LostWritesAt: 9}, placement.Done, table{ID: "2", IsAccepted: true, Stamp: 5, LostWritesAt: 9}},
		{&ReportTable{Kind: "cart", ID: "2", Stamp: 4}, placement.Done, table{ID: "2", Stamp: 5, LostWritesAt: 9}},
		{&ReportTable{Kind: "cart", LostWritesAt: 8}, placement.Done, table{ID: "2", Stamp: 5, LostWritesAt: 8}},
		{&AcceptTable{"cart", "2"}, placement.Done, table{ID: "2", IsAccepted: true, Stamp: 5, LostWritesAt: 8}},
	} {
		a.wantVerdict(step.body, step.verdict)
		var file bytes.Buffer
		if err := a.m.Publish().Encode(&file); err != nil {
			t.Fatal(err)
		}
		saved, err := snapshot.Decode(&file)
		if err != nil {
			t.Fatal(err)
		}
		restored, err := Restore(saved, "other", 0, false)
		if err != nil {
			t.Fatal(err)
		}
		if got := restored.KindTable("cart"); got != step.want {
			t.Errorf("after %+v and a restore: got %+v, want %+v", step.body, got, step.want)
		}
	}
}
