package stored

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
)

// view is a command line of berth, and the JSON that a release printed for it.
type view struct {
	Args   []string
	Output any
}

// views are grouped by the servers that they need.
type views struct{ Offline, Cluster, Single []view }

// open returns a lab whose directory has the release's files.
func (r release) open(t *testing.T) (*proctest.Lab, views) {
	l := proctest.New(t)
	r.unpack(t, l.Dir)
	var v views
	must(t, json.Unmarshal(read(t, l.Path("views.json")), &v))
	return l, v
}

// checkViews fails unless each command prints all values that it printed in the release.
func checkViews(l *proctest.Lab, views []view) {
	if len(views) == 0 {
		l.T.Fatal("the release has no views")
	}
	for _, v := range views {
		if lost := lostValues("", v.Output, runJSON(l, v.Args...)); len(lost) > 0 {
			l.T.Errorf("berth %s:\n%s", strings.Join(v.Args, " "), strings.Join(lost, "\n"))
		}
	}
}

// runJSON runs a command that must succeed, against the lab's servers if it has any.
func runJSON(l *proctest.Lab, args ...string) (doc any) {
	args = slices.Concat(args, []string{"-o", "json"})
	if len(l.Servers) > 0 {
		args = append(args, "--timeout=1m", "--server="+strings.Join(l.Servers, ","))
	}
	var stdout strings.Builder
	p := l.Berth("command", args...)
	p.Cmd.Stdout = &stdout
	if status := p.Start().Status(); status != 0 {
		l.T.Fatalf("berth %q: got status %d, want 0:\n%s", args, status, &stdout)
	}
	l.Must(json.Unmarshal([]byte(stdout.String()), &doc))
	return doc
}

// notContent matches the fields that describe a response, a file's encoding or a running timer,
// and times that are estimated or measured.
var notContent = regexp.MustCompile(`^\.(read|hold|file|size|sha256|format)\b|\.(left|since|claimed|took_ns)$`)

// lostValues describes the values of want that got lacks. got may have more fields and elements, and
// another order of elements.
func lostValues(path string, want, got any) (lost []string) {
	if notContent.MatchString(path) {
		return nil
	}
	switch want := want.(type) {
	case map[string]any:
		fields, _ := got.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(want)) {
			lost = append(lost, lostValues(path+"."+name, want[name], fields[name])...)
		}
	case []any:
		elements, _ := got.([]any)
		for _, element := range want {
			lost = append(lost, lostElement(path+"[]", element, elements)...)
		}
	default:
		if got != want {
			lost = append(lost, fmt.Sprintf("%s: got %v, want %v", path, got, want))
		}
	}
	return lost
}

// lostElement compares want with the most similar of elements.
func lostElement(path string, want any, elements []any) []string {
	fewest := lostValues(path, want, nil)
	for _, element := range elements {
		if lost := lostValues(path, want, element); len(lost) < len(fewest) {
			fewest = lost
		}
		if len(fewest) == 0 {
			break
		}
	}
	return fewest
}

func TestLostValues(t *testing.T) {
	const stored = `{"read": {"index": "1"}, "list": [{"key": "a", "epoch": "5"}, {"key": "b", "epoch": "6"}]}`
	for opened, want := range map[string]int{
		`{"list": [{"key": "b", "epoch": "6", "more": 1}, {"key": "c"}, {"key": "a", "epoch": "5"}]}`: 0,
		`{"list": [{"key": "a", "epoch": "6"}, {"key": "b", "epoch": "5"}]}`:                          2,
		`{"list": [{"key": "a", "epoch": "5"}]}`:                                                      2,
		`{}`:                                                                                          4,
	} {
		var before, after any
		must(t, json.Unmarshal([]byte(stored), &before))
		must(t, json.Unmarshal([]byte(opened), &after))
		if lost := lostValues("", before, after); len(lost) != want {
			t.Errorf("%s: got %q, want %d lost values", opened, lost, want)
		}
	}
}
