package balancer

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const stateFile = "server_state.go"

// stateTable is a table of stateFile, with the means to run its functions.
type stateTable struct {
	names  []string // of the states, in the order of their constants
	state  func(*server) int
	events map[string]func(*server)
}

var stateTables = map[string]stateTable{
	"listing": {
		names: []string{"none", "listed", "replaced", "reused", "discovered", "foreign"},
		state: func(s *server) int { return int(s.listing) },
		events: map[string]func(*server){
			"onListed":       (*server).onListed,
			"onDiscovered":   (*server).onDiscovered,
			"onUnlisted":     (*server).onUnlisted,
			"onOtherCluster": (*server).onOtherCluster,
			"onSkipExpired":  (*server).onSkipExpired,
		},
	},
	"health": {
		names: []string{"unknown", "healthy", "probation", "unhealthy", "left"},
		state: func(s *server) int { return int(s.health) },
		events: map[string]func(*server){
			"onFirstUse":    (*server).onFirstUse,
			"onStall":       afterFirstUse(func(s *server) { s.onStall(time.Time{}) }),
			"onProbeFailed": afterFirstUse(func(s *server) { s.onProbeFailed(time.Time{}) }),
			"onProbePassed": afterFirstUse((*server).onProbePassed),
			"onLookup":      afterFirstUse(func(s *server) { s.onLookup(0) }),
			"onForget":      (*server).onForget,
		},
	},
	"role": {
		names: []string{"none", "leader", "deposed"},
		state: func(s *server) int { return int(s.role()) },
		events: map[string]func(*server){
			"onServedAsLeader": func(s *server) { s.onServedAsLeader("s1", s.nextTerm()) },
			"onTenureOutdated": (*server).onTenureOutdated,
			"onDeposed": func(s *server) {
				if s.tenure != nil {
					s.tenure.onDeposed(time.Now())
				}
			},
		},
	},
}

func (s *server) nextTerm() uint64 {
	if s.tenure == nil {
		return 1
	}
	return s.tenure.term + 1
}

// stateFields are the fields that hold the states.
var stateFields = []string{"listing", "health", "tenure", "deposedAt"}

// afterFirstUse skips an event that [Registry.get] precedes with onFirstUse.
func afterFirstUse(event func(*server)) func(*server) {
	return func(s *server) {
		if s.health != healthUnknown {
			event(s)
		}
	}
}

// reachable returns the transitions of all sequences of up to depth events.
func (table stateTable) reachable(s server, depth int, found map[string]bool) {
	if depth == 0 {
		return
	}
	for function, event := range table.events {
		next := s
		if s.tenure != nil {
			next.tenure = new(*s.tenure)
		}
		event(&next)
		if from, to := table.state(&s), table.state(&next); from != to {
			found[fmt.Sprint(table.names[from], " ", function, " ", table.names[to])] = true
		}
		table.reachable(next, depth-1, found)
	}
}

var tableRow = regexp.MustCompile(`(?m)^//\t(\w+) .* (on[A-Z]\w+) +(\w+)$`)

// documented returns the transitions in the rows of source that name one of the table's functions.
func (table stateTable) documented(source string) map[string]bool {
	rows := map[string]bool{}
	for _, row := range tableRow.FindAllStringSubmatch(source, -1) {
		state, function, next := row[1], row[2], row[3]
		if table.events[function] == nil {
			continue
		}
		for _, from := range table.names {
			if from == state || (state == "any" && from != next) {
				rows[from+" "+function+" "+next] = true
			}
		}
	}
	return rows
}

func TestServerStates(t *testing.T) {
	source, err := os.ReadFile(stateFile)
	if err != nil {
		t.Fatal(err)
	}
	for name, table := range stateTables {
		got, want := map[string]bool{}, table.documented(string(source))
		for _, endpoint := range []string{"s1:7420", "s1:7420#1"} {
			table.reachable(server{endpoint: endpoint}, probationLookups+3, got)
		}
		for _, transition := range slices.Sorted(maps.Keys(got)) {
			if !want[transition] {
				t.Errorf("the table of %s lacks the transition %q", name, transition)
			}
		}
		for _, transition := range slices.Sorted(maps.Keys(want)) {
			if !got[transition] {
				t.Errorf("the table of %s has the transition %q, which cannot happen", name, transition)
			}
		}
	}
}

// TestServerStates would miss an event that it does not know, or an assignment in another file.
func TestServerStates_ChangeOnlyInKnownEvents(t *testing.T) {
	known := map[string]bool{}
	for _, table := range stateTables {
		for function := range table.events {
			known[function] = true
		}
	}
	paths, _ := filepath.Glob("*.go") // the pattern is valid
	files := token.NewFileSet()
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(files, path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if name := n.Name.Name; path == stateFile && strings.HasPrefix(name, "on") && !known[name] {
					t.Errorf("stateTables lacks the event %s", name)
				}
			case *ast.AssignStmt:
				for _, target := range n.Lhs {
					if field, ok := target.(*ast.SelectorExpr); ok && path != stateFile && slices.Contains(stateFields, field.Sel.Name) {
						t.Errorf("%v sets %s outside %s", files.Position(n.Pos()), field.Sel.Name, stateFile)
					}
				}
			}
			return true
		})
	}
}
