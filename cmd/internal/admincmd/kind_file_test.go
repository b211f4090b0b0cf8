package admincmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
)

func TestReadKindFile_Spellings(t *testing.T) {
	want := &apiv1.Kind{
		Name: "007", Strategy: "protoactor-go/1", Attempts: 10, Settle: "on-place", Require: map[string]string{"version": "1.10", "gpu": "no"},
		MemberCapacity: 10000, ConfirmWithin: durationpb.New(500 * time.Millisecond), MinMembers: 3, Rebalance: true, RebalanceBy: "requests",
	}
	const typed = `# Our kinds.
kinds:
  - name: 007 # a comment
    strategy: protoactor-go/1
    attempts: 010
    settle: ON_PLACE
    require:
      version: 1.10
      gpu: no
    memberCapacity: 10_000
    confirmWithin: 500ms
    minMembers: "3"
    rebalance: yes
    rebalanceBy: Requests
`
	listed := proto.CloneOf(want)
	listed.Members, listed.AwaitsMembers = 2, true
	list := &apiv1.ListKindsResponse{Kinds: []*apiv1.Kind{listed}, Read: &apiv1.Read{Index: 7}}
	indented, err1 := output.Marshal(list, true)
	compact, err2 := output.Marshal(list, false)
	utf16, err3 := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(indented)
	escaped := "\t" + strings.ReplaceAll(string(indented), "/", `\/`)
	escaped16, err4 := unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String(escaped)
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"YAML":                 typed,
		"BOM and CRLF":         "\ufeff" + strings.ReplaceAll(typed, "\n", "\r\n"),
		"document markers":     "---\n" + typed + "---\n",
		"kind list":            string(indented),
		"compact JSON":         string(compact),
		"JSON with tabs":       strings.ReplaceAll(string(indented), "  ", "\t"),
		"JSON from PowerShell": string(utf16),
		"JSON from PHP":        escaped,
		"the same with a BOM":  "\ufeff" + escaped,
		"the same in UTF-16":   escaped16,
	} {
		got, err := readKindFile("-", strings.NewReader(text))
		if err != nil || len(got) != 1 || !proto.Equal(got[0], want) {
			t.Errorf("%s: got %v, %v, want %v", name, got, err, want)
		}
	}
}

func TestReadKindFile_JSONStrings(t *testing.T) {
	got, err := readKindFile("-", strings.NewReader(`{"kinds": [{"name": "null", "require": {"team": "\ud83d\ude80", "version": 1.10, "gpu": ""}}]}`))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(got[0].Name, got[0].Require), "nullmap[gpu: team:\U0001f680 version:1.10]"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReadKindFile_PrintedDefaults(t *testing.T) {
	want, text := defaultKind("cart", ""), "kinds:\n- name: cart\n"
	for _, f := range kindFields {
		text += fmt.Sprintf("  %s: %s\n", f.key, f.text(want))
	}
	if got, err := readKindFile("-", strings.NewReader(text)); err != nil || !proto.Equal(got[0], want) {
		t.Errorf("%s: got %v, %v, want %v", text, got, err, want)
	}
}

func TestReadKindFile_Errors(t *testing.T) {
	const cart = "kinds:\n- name: cart\n  "
	for _, c := range []struct{ text, want string }{
		{"# nothing\n", "is empty"},
		{"{}", `line 1: want "kinds:"`},
		{"- name: cart", `line 1: want "kinds:"`},
		{"kinds:\n  cart: {}", `line 2: want "kinds:"`},
		{"kinds: [cart]", `line 1: want "kinds:"`},
		{"kinds: []\nkinds: []", "line 2: kinds is already set on line 1"},
		{"kinds: []\n---\nkinds: []", "line 3: the file has a second YAML document"},
		{`{"kinds": [{"name": "cart"}`, "did not find expected"},
		{"\t{\"kinds\": [\r\n{\"name\": \"cart\",\r\n\r\n\"attempts\": 0}]}", "line 4: invalid attempts"},
		{"{\"kinds\": [],\n\"kinds\": []}", "line 2: kinds is already set on line 1"},
		{`{"kinds": [{"name": "cart", "strategy": null}]}`, "the value is missing"},
		{"{\"kinds\": [{\"name\": \"cart\", \"require\": {\"city\": \"K\xf6ln\"}}]}", "UTF-8"},
		{"null", "is empty"},
		{"kinds:\n- attempts: 1", "line 2: the kind has no name"},
		{"kinds:\n- name: a b", "line 2: invalid name"},
		{"kinds:\n- name: cart\n- name: cart", "line 3: the kind cart is already on line 2"},
		{cart + "min-members: 3", `line 3: unknown field "min-members"; did you mean minMembers?`},
		{cart + "colour: red", `line 3: unknown field "colour"; the fields here are: name, strategy`},
		{cart + "<<: {attempts: 1}", "merge keys are not supported"},
		{cart + "attempts: 1\n  attempts: 2", "line 4: attempts is already set on line 3"},
		{cart + "attempts: 0", "line 3: invalid attempts"},
		{cart + "attempts: 257", "line 3: invalid attempts"},
		{cart + "strategy: fastest", `line 3: invalid strategy: "fastest": must be one of balanced`},
		{cart + "strategy:", "line 3: invalid strategy: the value is missing"},
		{cart + "settle: [on-place]", "line 3: invalid settle: want a single value"},
		{cart + "memberCapacity: 10,000", "line 3: invalid memberCapacity"},
		{cart + "minMembers: 100001", "line 3: invalid minMembers"},
		{cart + "confirmWithin: 500", "line 3: invalid confirmWithin"},
		{cart + "confirmWithin: 50ms", "line 3: invalid confirmWithin"},
		{cart + "confirmWithin: 100.5ms", "line 3: invalid confirmWithin"},
		{cart + "rebalance: maybe", "line 3: invalid rebalance"},
		{cart + "rebalanceBy: cpu", "line 3: invalid rebalanceBy"},
		{cart + "require: zone=a", "line 3: invalid require: want labels"},
		{cart + "require: {zone: a, zone: b}", `line 3: invalid require: label "zone" is given twice`},
		{cart + `require: {"": ""}`, "a label has no name"},
		{cart + "require: {a: 1, b: 1, c: 1, d: 1, e: 1}", "5 labels, at most 4"},
		{cart + "require: &self {zone: *self}", "want a single value"},
		{"kinds:\n" + strings.Repeat("- x\n", 50), "line 12: too many errors"},
		{strings.Repeat("#", kindFileMiBMax<<20+1), "larger than 4 MiB"},
	} {
		_, err := readKindFile("-", strings.NewReader(c.text))
		exit, _ := errors.AsType[*cli.ExitError](err)
		if exit == nil || exit.Status != cli.ExitUsage || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.60q: got %v, want a usage error with %q", c.text, err, c.want)
		}
	}
}

// A field that is added to the API must be added to the file too, or berth kind list prints what
// berth kind apply rejects.
func TestKindFields_CoverAPI(t *testing.T) {
	got := append([]string{"name"}, kindStateKeys...)
	for _, f := range kindFields {
		got = append(got, f.key)
	}
	fields := (&apiv1.Kind{}).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if key := fields.Get(i).JSONName(); !slices.Contains(got, key) {
			t.Errorf("the file has no field %s", key)
		}
	}
}

func TestKindApply_HelpSample(t *testing.T) {
	_, sample, _ := strings.Cut((&kindCmd{App: &cli.App{}}).applyCommand().Long, "kind set:\n\n")
	sample, _, _ = strings.Cut(sample, "\n\n")
	kinds, err := readKindFile("-", strings.NewReader(sample))
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(kinds[0].Require); got != "map[version:1.10 zone:a]" {
		t.Errorf("got the labels %s, want version=1.10 and zone=a", got)
	}
}
