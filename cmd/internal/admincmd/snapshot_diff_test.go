package admincmd

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// storedSettings holds the types whose fields berth snapshot diff must compare.
type storedSettings struct {
	Member     placement.Member
	Kind       placement.KindSettings
	Rebalancer placement.RebalancerSettings
	Cluster    snapshot.Cluster
}

// ignoredByDiff has the fields that are not settings, with the reason.
var ignoredByDiff = map[string]string{
	"Member.Incarnation": "every restart changes it",
	"Member.Ended":       "an ended member is reported as gone",
	"Member.Unhealthy":   "the leader observes it, and a restart clears it",
	"Member.hash":        "it follows from the name",

	"Cluster.ID":            "a note reports another cluster",
	"Cluster.Seed":          "it is secret",
	"Cluster.Generation":    "it only numbers the epochs",
	"Cluster.EpochBase":     "it only numbers the epochs",
	"Cluster.MaxReadLease":  "it follows from the settings",
	"Cluster.MaxMemberTTL":  "it follows from the settings",
	"Cluster.MaxSessionTTL": "it follows from the sessions",
	"Cluster.Rebalancer":    "its fields are changed one by one",
}

// onlyShown has the fields of a member that --exit-code ignores.
var onlyShown = []string{"Member.Address", "Member.Caller", "Member.Kinds", "Member.Labels", "Member.DrainRate", "Member.Drained"}

// otherNames has a second value for each setting that accepts only certain names.
var otherNames = map[string]string{
	"Kind.Strategy":           "least-loaded",
	"Cluster.DefaultStrategy": "balanced",
	"Kind.RebalanceBy":        "requests",
	"Cluster.ServerSettings":  "member-ttl=1m0s timing=lan",
}

func sampleSettings() *storedSettings {
	s := &storedSettings{
		Member: placement.Member{ID: "m1", Incarnation: 1, Address: "h:1", Kinds: []string{"cart"}, State: placement.MemberLive},
		Kind:   placement.KindSettings{MinMembers: 2, Rebalance: true, ConfirmMs: placement.ConfirmMsMin},
	}
	s.Cluster = snapshot.Cluster{ID: "c", FeatureLevel: 7, ServerSettings: "member-ttl=5s timing=lan"}
	s.Member.Normalize()
	s.Kind.Normalize()
	return s
}

func (s *storedSettings) view(t *testing.T) *snapshot.View {
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetPosition(1, 1)
	e.AdvanceTime(86_400_000)
	cluster := s.Cluster
	cluster.Rebalancer = s.Rebalancer
	e.SetCluster(cluster)
	if err := e.SetKind("cart", s.Kind); err != nil {
		t.Fatal(err)
	}
	e.Join(&s.Member)
	return e.Publish()
}

// alter gives v another value. It panics for a type that it does not know.
func alter(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(!v.Bool())
	case reflect.String:
		v.SetString(v.String() + "x")
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		alter(v.Index(0))
	case reflect.Array:
		alter(v.Index(0))
	case reflect.Struct:
		alter(v.Field(0))
	default:
		v.SetUint(v.Uint() + 1)
	}
}

// diffOutput returns what the diff prints, and whether --exit-code would fail.
func diffOutput(t *testing.T, format output.Format, from, to *snapshot.View) (text string, differ bool) {
	var out strings.Builder
	d := &diffCmd{App: &cli.App{Printer: output.Printer{Format: format, Out: &out}}}
	var err error
	if format == output.JSONL {
		err = d.printChanges(from, to)
	} else {
		sum := d.summarize(from, to)
		sum.From, sum.To = describe(from), describe(to)
		sum.From.Digest, sum.To.Digest = "", "" // they differ whatever has changed
		err = d.Printer.Table(func(r *output.Rows) { diffTable(r, sum) })
	}
	if err != nil {
		t.Fatal(err)
	}
	return out.String(), d.differ
}

func TestSnapshotDiff_ShowsEverySetting(t *testing.T) {
	before := sampleSettings().view(t)
	for record := range reflect.TypeFor[storedSettings]().Fields() {
		for field := range record.Type.Fields() {
			name := record.Name + "." + field.Name
			if ignoredByDiff[name] != "" {
				continue
			}
			changed := sampleSettings()
			value := reflect.ValueOf(changed).Elem().FieldByName(record.Name).FieldByName(field.Name)
			if other, ok := otherNames[name]; ok {
				value.SetString(other)
			} else {
				alter(value)
			}
			after := changed.view(t)
			for _, format := range []output.Format{output.Table, output.JSONL} {
				// If the output has the values, it depends on the direction.
				forward, differ := diffOutput(t, format, before, after)
				backward, _ := diffOutput(t, format, after, before)
				if forward == backward {
					t.Errorf("-o %s does not show %s; compare it, or add it to ignoredByDiff:\n%s", format, name, forward)
				}
				if want := record.Name != "Rebalancer" && !slices.Contains(onlyShown, name); differ != want {
					t.Errorf("-o %s: %s counts for --exit-code: got %t, want %t", format, name, differ, want)
				}
			}
		}
	}
}

func TestSnapshotDiff_Restart(t *testing.T) {
	restarted := sampleSettings()
	restarted.Member.Incarnation, restarted.Member.Address = 2, "h:2"
	restarted.Member.Labels = []placement.Label{{Name: "host", Value: "another"}}
	text, differ := diffOutput(t, output.Table, sampleSettings().view(t), restarted.view(t))
	if differ || !strings.Contains(text, "h:2") || strings.Count(text, "1970-01-02T00:00:00Z") != 2 {
		t.Errorf("got a difference: %t, want none, with the new address and both times:\n%s", differ, text)
	}
}

func TestSnapshotInspect_ShowsClusterSettings(t *testing.T) {
	info := describe(sampleSettings().view(t))
	for format, wanted := range map[output.Format][]string{
		output.Table: {"feature level 7", "cluster settings member-ttl=5s, timing=lan"},
		output.JSON:  {`"member-ttl": "5s"`, `"timing": "lan"`},
	} {
		var out strings.Builder
		printer := output.Printer{Format: format, Out: &out}
		if err := printer.Print(info, func(r *output.Rows) { snapshotTable(r, info) }); err != nil {
			t.Fatal(err)
		}
		got := strings.Join(strings.Fields(out.String()), " ")
		for _, want := range wanted {
			if !strings.Contains(got, want) {
				t.Errorf("-o %s lacks %q: %s", format, want, got)
			}
		}
	}
}
