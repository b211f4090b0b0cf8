package houserules

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/berth/berth"

// mayImport lists the packages of this module that each package may import outside its tests. An
// entry that ends in "/" matches all packages below it. Every package must have a row.
var mayImport = map[string][]string{
	"lookupclient/internal/balancer": {"lookupclient/apiv1", "internal/dnsname"},
	"lookupclient/internal/pipeline": {"internal/callgroup", "lookupclient/apiv1"},
	"internal/callgroup":             {"lookupclient/apiv1", "placement"},
	"lookupclient/internal/cache":    {"placement"},
	"lookupclient/internal/workpool": {"placement"},
	"lookupclient/internal/lazyctx":  nil,

	"lookupclient/internal/leaderdial": {"lookupclient/apiv1", "lookupclient/internal/balancer"},

	"lookupclient/internal/route": {"placement"},
	"lookupclient/httproute":      {"internal/relay", "placement", "lookupclient", "lookupclient/internal/route"},
	"lookupclient/grpcroute":      {"placement", "lookupclient", "lookupclient/internal/route"},

	"placement":                nil,
	"placement/placementtest":  {"placement"},
	"snapshot":                 {"placement", "snapshot/snapshotpb"},
	"snapshot/snapshotpb":      nil,
	"fsm":                      {"placement", "snapshot"},
	"fsm/commandpb":            nil,
	"raftnode/lease":           {"placement"},
	"lookupclient/apiv1":       nil,
	"lookupclient":             {"internal/callgroup", "internal/rpcinfo", "internal/protocodec", "placement", "lookupclient/apiv1", "lookupclient/internal/", "raftnode/lease", "internal/advertise", "internal/dnsname", "internal/bootclock", "internal/mtls", "internal/safetext", "internal/throttle", "internal/typed"},
	"lookupclient/contract":    {"placement", "lookupclient", "lookupclient/apiv1"},
	"lookupclient/fence":       {"placement"},
	"lookupclient/lookuptest":  {"lookupclient", "lookupclient/apiv1", "raftnode", "raftnode/lease", "raftnode/raftnodetest"},
	"raftnode/internal/peerv1": nil,
	"raftnode/internal/nodetest": {
		"placement", "lookupclient", "lookupclient/apiv1", "raftnode", "raftnode/raftnodetest", "internal/mtls", "internal/role",
	},
	"raftnode/internal/gateway": {
		"lookupclient/apiv1",
	},
	"raftnode/internal/bootstrap": {
		"snapshot", "fsm", "lookupclient/apiv1", "raftnode/internal/group", "raftnode/internal/membership", "raftnode/internal/peerv1", "raftnode/internal/port", "raftnode/internal/storage",
		"internal/dnsname", "internal/mtls", "internal/throttle",
	},
	"raftnode/internal/httpapi": {
		"internal/rpcinfo", "internal/safetext", "internal/typed", "lookupclient/apiv1", "raftnode/internal/access", "raftnode/internal/apimsg", "raftnode/internal/gateway", "raftnode/internal/intake",
	},
	"raftnode/internal/membership": {"fsm", "internal/throttle", "placement", "raftnode/internal/group", "raftnode/internal/levels", "raftnode/internal/peerv1", "snapshot"},
	"raftnode/internal/levels":     {"snapshot", "raftnode/internal/group"},
	"raftnode/internal/peer": {
		"internal/protocodec", "snapshot", "fsm", "lookupclient/apiv1", "raftnode/lease", "raftnode/internal/group", "raftnode/internal/leader", "raftnode/internal/membership", "raftnode/internal/peerv1",
		"raftnode/internal/failover", "raftnode/internal/port", "raftnode/internal/storage", "internal/dnsname", "internal/mtls",
	},
	"raftnode/internal/read":          {"snapshot", "raftnode/lease", "raftnode/internal/group", "raftnode/internal/peerv1"},
	"raftnode/internal/port":          {"internal/dnsname"},
	"raftnode/internal/connlimit":     nil,
	"raftnode/internal/storage":       {"snapshot"},
	"raftnode/internal/events":        {"placement", "snapshot", "fsm"},
	"raftnode/internal/group":         {"placement", "snapshot", "fsm", "fsm/commandpb", "raftnode/lease", "raftnode/internal/events", "raftnode/internal/failover", "raftnode/internal/rafttransport", "raftnode/internal/storage"},
	"raftnode/internal/failover":      {"raftnode/internal/rafttransport"},
	"raftnode/internal/worker":        nil,
	"raftnode/internal/diagnosis":     {"placement", "snapshot", "fsm", "lookupclient/apiv1", "raftnode/internal/peerv1"},
	"raftnode/internal/kindload":      {"snapshot"},
	"raftnode/internal/console":       {"placement", "snapshot", "raftnode/internal/access", "raftnode/internal/kindload"},
	"raftnode/internal/rafttransport": {"raftnode/internal/worker"},
	"raftnode/internal/leader":        {"placement", "snapshot", "fsm", "raftnode/lease", "raftnode/internal/group", "raftnode/internal/rebalance", "raftnode/internal/leader/"},

	"raftnode/internal/grouptest": {
		"placement", "snapshot", "fsm", "raftnode/lease", "raftnode/raftnodetest",
		"raftnode/internal/group", "raftnode/internal/port", "raftnode/internal/rafttransport", "raftnode/internal/storage",
	},

	"raftnode/internal/leader/isolation": {"placement", "snapshot", "fsm", "raftnode/lease"},
	"raftnode/internal/leader/locktimer": {"placement", "snapshot", "fsm", "raftnode/lease"},
	"raftnode/internal/leader/offer":     {"placement", "snapshot", "fsm", "raftnode/internal/group"},

	"raftnode/internal/rebalance": {"placement", "snapshot", "fsm", "raftnode/lease"},
	"raftnode/internal/apimsg": {
		"fsm", "internal/rpcinfo", "internal/safetext", "lookupclient/apiv1", "placement", "raftnode/internal/group", "raftnode/internal/leader", "snapshot",
	},
	"raftnode/internal/watch":  {"raftnode/internal/access", "placement", "snapshot", "fsm", "lookupclient/apiv1", "raftnode/internal/apimsg", "raftnode/internal/events"},
	"raftnode/internal/access": {"lookupclient/apiv1", "internal/role", "internal/throttle"},
	"raftnode/internal/serving": {
		"fsm", "internal/role", "lookupclient/apiv1", "placement", "raftnode/internal/access", "raftnode/internal/apimsg", "raftnode/internal/diagnosis", "raftnode/internal/group",
		"raftnode/internal/leader", "raftnode/internal/levels", "raftnode/lease", "snapshot",
	},
	"raftnode/internal/intake": {"internal/protocodec", "lookupclient/apiv1", "placement", "raftnode/internal/apimsg", "raftnode/internal/serving", "raftnode/internal/watch"},
	"raftnode/internal/forward": {
		"fsm", "internal/rpcinfo", "lookupclient/apiv1", "raftnode/internal/access", "raftnode/internal/apimsg", "raftnode/internal/group", "raftnode/internal/serving", "snapshot",
	},
	"raftnode/internal/admission": {"fsm", "lookupclient/apiv1", "placement", "raftnode/internal/apimsg", "raftnode/internal/leader", "raftnode/internal/serving", "snapshot"},
	"raftnode/internal/memberstream": {
		"fsm", "lookupclient/apiv1", "placement", "raftnode/internal/access", "raftnode/internal/apimsg", "raftnode/internal/group", "raftnode/internal/leader", "raftnode/internal/serving",
		"snapshot", "raftnode/internal/leader/offer",
	},
	"raftnode/internal/pipeline": {
		"internal/callgroup", "internal/role", "lookupclient/apiv1", "placement", "raftnode/internal/access", "raftnode/internal/apimsg",
		"raftnode/internal/forward", "raftnode/internal/intake", "raftnode/internal/serving", "raftnode/internal/worker", "snapshot",
	},
	"raftnode/internal/api": {
		"fsm", "internal/role", "internal/rpcinfo", "internal/safetext", "internal/typed", "lookupclient/apiv1", "placement", "raftnode/internal/access",
		"raftnode/internal/admission", "raftnode/internal/apimsg", "raftnode/internal/events", "raftnode/internal/forward", "raftnode/internal/group", "raftnode/internal/intake", "raftnode/internal/leader", "raftnode/internal/leader/locktimer", "raftnode/internal/leader/offer", "raftnode/internal/levels",
		"raftnode/internal/membership", "raftnode/internal/memberstream", "raftnode/internal/peerv1", "raftnode/internal/pipeline", "raftnode/internal/rebalance", "raftnode/internal/serving", "raftnode/internal/watch", "raftnode/lease",
		"snapshot",
	},
	"raftnode":                  {"internal/role", "placement", "snapshot", "fsm", "lookupclient/apiv1", "raftnode/lease", "raftnode/internal/", "internal/advertise", "internal/bootclock", "internal/mtls", "internal/safetext", "internal/throttle"},
	"raftnode/raftnodetest":     {"snapshot", "fsm", "lookupclient/apiv1", "raftnode", "raftnode/lease"},
	"cmd/internal/output":       {"internal/safetext"},
	"cmd/internal/idlist":       {"placement"},
	"cmd/internal/agent":        {"internal/ctxtime", "placement", "lookupclient", "lookupclient/httproute", "cmd/internal/proctree", "internal/advertise", "internal/mtls", "internal/relay", "internal/throttle"},
	"cmd/internal/bench":        {"internal/ctxtime", "placement", "lookupclient", "lookupclient/apiv1"},
	"cmd/internal/telemetry":    {"internal/throttle", "internal/typed"},
	"internal/advertise":        nil,
	"internal/child":            nil,
	"internal/ctxtime":          nil,
	"internal/dnsname":          nil,
	"internal/freeport":         nil,
	"internal/protocodec":       nil,
	"internal/bootclock":        nil,
	"internal/mtls":             {"internal/role"},
	"internal/longtest":         {"internal/underrace"},
	"internal/relay":            nil,
	"internal/role":             nil,
	"internal/rpcinfo":          {"lookupclient/apiv1"},
	"internal/safetext":         nil,
	"internal/typed":            nil,
	"internal/scratch":          nil,
	"internal/testseed":         nil,
	"internal/throttle":         nil,
	"internal/underrace":        nil,
	"cmd/internal/localcluster": {"internal/ctxtime", "internal/child", "lookupclient", "lookupclient/apiv1", "internal/freeport", "internal/safetext"},
	"cmd/internal/houserules":   nil,
	"cmd/internal/consoleproxy": {"lookupclient/apiv1", "internal/mtls"},
	"cmd/internal/lockjob":      {"cmd/internal/proctree"},
	"cmd/internal/proctree":     nil,
	"cmd/internal/logqueue":     nil,
	"cmd/internal/cli":          {"placement", "lookupclient", "lookupclient/apiv1", "raftnode", "cmd/internal/idlist", "cmd/internal/localcluster", "cmd/internal/output", "internal/mtls", "internal/safetext", "internal/typed"},
	"cmd/internal/clientcmd":    {"placement", "lookupclient", "lookupclient/apiv1", "cmd/internal/cli", "cmd/internal/lockjob", "cmd/internal/output", "internal/safetext"},
	"cmd/internal/admincmd":     {"internal/ctxtime", "internal/role", "placement", "snapshot", "fsm", "lookupclient", "lookupclient/apiv1", "raftnode", "cmd/internal/bench", "cmd/internal/cli", "cmd/internal/consoleproxy", "cmd/internal/localcluster", "cmd/internal/output", "internal/advertise", "internal/mtls", "internal/safetext"},
	"cmd/internal/servecmd":     {"internal/ctxtime", "internal/child", "placement", "lookupclient", "lookupclient/apiv1", "raftnode", "cmd/internal/admincmd", "cmd/internal/agent", "cmd/internal/cli", "cmd/internal/idlist", "cmd/internal/localcluster", "cmd/internal/logqueue", "cmd/internal/output", "cmd/internal/telemetry", "internal/advertise", "internal/safetext"},
	"cmd/internal/faultcmd":     {"internal/child", "cmd/internal/cli", "cmd/internal/localcluster", "cmd/internal/output", "jepsen-lite/"},
	"cmd/internal/refgen":       {"lookupclient/apiv1", "cmd/internal/cli", "cmd/internal/cmdtree"},
	"cmd/berth":                 {"cmd/internal/cli", "cmd/internal/cmdtree"},
	"cmd/internal/cmdtree":      {"cmd/internal/admincmd", "cmd/internal/cli", "cmd/internal/clientcmd", "cmd/internal/faultcmd", "cmd/internal/servecmd"},
	"jepsen-lite":               nil,
	"jepsen-lite/mutants":       {"jepsen-lite/overlay", "jepsen-lite/sim"},
	"jepsen-lite/cmd/mutants":   {"jepsen-lite/check", "jepsen-lite/mutants", "jepsen-lite/procs", "jepsen-lite/runner", "jepsen-lite/sim", "internal/longtest", "internal/scratch"},
	"jepsen-lite/history":       nil,
	"jepsen-lite/replay":        {"placement", "snapshot", "fsm", "raftnode"},
	"jepsen-lite/check":         {"placement", "jepsen-lite/history", "jepsen-lite/replay"},
	"jepsen-lite/report":        {"jepsen-lite/check", "jepsen-lite/history"},
	"jepsen-lite/judge":         {"jepsen-lite/check", "jepsen-lite/history", "jepsen-lite/replay", "jepsen-lite/report", "jepsen-lite/rundir"},
	"jepsen-lite/checktest":     {"placement", "snapshot", "fsm", "jepsen-lite/history", "jepsen-lite/replay"},
	"jepsen-lite/rundir":        nil,
	"jepsen-lite/overlay":       {"jepsen-lite/procs"},
	"jepsen-lite/clockskew":     {"jepsen-lite/overlay"},
	"jepsen-lite/lossyfs":       nil,
	"jepsen-lite/sim": {
		"placement", "lookupclient", "lookupclient/apiv1", "raftnode", "raftnode/lease", "raftnode/raftnodetest",
		"jepsen-lite/history", "jepsen-lite/check", "jepsen-lite/judge", "jepsen-lite/overlay", "jepsen-lite/replay", "jepsen-lite/workload", "jepsen-lite/incident",
	},
	"jepsen-lite/cmd/sim": {
		"jepsen-lite/mutants", "jepsen-lite/procs", "jepsen-lite/sim", "jepsen-lite/check", "jepsen-lite/judge", "jepsen-lite/rundir", "internal/scratch",
	},
	"jepsen-lite/cmd/lossyfs": {"jepsen-lite/lossyfs"},
	"jepsen-lite/switchnet":   {"jepsen-lite/procs"},
	"jepsen-lite/procs":       {"internal/child"},
	"jepsen-lite/nemesis":     {"jepsen-lite/switchnet"},
	"jepsen-lite/workload":    {"internal/ctxtime", "placement", "snapshot", "lookupclient", "lookupclient/apiv1", "lookupclient/fence", "lookupclient/grpcroute", "lookupclient/httproute", "jepsen-lite/history", "jepsen-lite/incident"},
	"jepsen-lite/incident":    {"internal/ctxtime", "placement", "lookupclient", "jepsen-lite/history"},
	"jepsen-lite/runner": {
		"internal/ctxtime", "internal/child", "internal/mtls", "internal/role",
		"placement", "snapshot", "lookupclient", "lookupclient/apiv1", "jepsen-lite/history", "jepsen-lite/rundir", "jepsen-lite/switchnet", "jepsen-lite/procs",
		"jepsen-lite/lossyfs", "jepsen-lite/nemesis", "jepsen-lite/workload", "jepsen-lite/check", "jepsen-lite/incident",
		"jepsen-lite/replay", "jepsen-lite/judge", "jepsen-lite/clockskew", "internal/freeport", "internal/scratch",
	},
}

// pure lists the packages whose results depend only on their arguments.
var pure = []string{"placement", "snapshot", "fsm", "raftnode/lease"}

// impure lists the packages that a pure package must not import. Two others are restricted:
// impureNodes allows only durations from time, and usesContext allows context only in type
// declarations.
var impure = []string{
	"bufio", "crypto/rand", "hash/maphash", "log", "log/slog", "math", "math/rand", "math/rand/v2", "net", "net/http", "os", "os/exec",
	"os/signal", "runtime", "sync", "sync/atomic", "syscall", "testing", "unique",
}

// exempt lists the files of pure packages that may import one impure package.
var exempt = map[string]string{
	// The tree's shape affects no result, and must not be predictable from names that untrusted
	// clients choose.
	"snapshot/tree.go": "math/rand/v2",
	// The same holds for the hash chains of request IDs.
	"snapshot/resultindex.go": "hash/maphash",
}

// goPackage is a package in the output of `go list`.
type goPackage struct {
	ImportPath, Dir, Doc string
	GoFiles, Imports     []string
}

func (p *goPackage) name() string {
	return strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, module), "/")
}

// files parses the package's files, without its tests.
func (p *goPackage) files(t *testing.T) (*token.FileSet, []*ast.File) {
	t.Helper()
	set := token.NewFileSet()
	var files []*ast.File
	for _, f := range p.GoFiles {
		file, err := parser.ParseFile(set, filepath.Join(p.Dir, f), nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return set, files
}

func packages(t *testing.T) []*goPackage {
	t.Helper()
	out, err := exec.Command("go", "list", "-json=ImportPath,Dir,Doc,GoFiles,Imports", module+"/...").Output()
	if err != nil {
		t.Fatal(err)
	}
	var list []*goPackage
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		p := &goPackage{}
		if err := d.Decode(p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		list = append(list, p)
	}
	if len(list) < 15 {
		t.Fatalf("found only %d packages, want at least 15", len(list))
	}
	return list
}

func TestImportDirections(t *testing.T) {
	found := map[string]bool{}
	for _, p := range packages(t) {
		found[p.name()] = true
		allowed, ok := mayImport[p.name()]
		if !ok {
			t.Errorf("%s has no row in mayImport", p.name())
		}
		for _, i := range forbiddenImports(p, allowed) {
			t.Errorf("%s must not import %s", p.name(), i)
		}
	}
	for name := range mayImport {
		if !found[name] {
			t.Errorf("%s has a row in mayImport, but does not exist", name)
		}
	}
}

// forbiddenImports returns the imports from this module that a package is not allowed.
func forbiddenImports(p *goPackage, allowed []string) []string {
	var forbidden []string
	for _, i := range p.Imports {
		name, ours := strings.CutPrefix(i, module+"/")
		if ours && !slices.ContainsFunc(allowed, func(a string) bool { return name == a || strings.HasSuffix(a, "/") && strings.HasPrefix(name, a) }) {
			forbidden = append(forbidden, name)
		}
	}
	return forbidden
}

func TestPurity(t *testing.T) {
	for _, p := range packages(t) {
		if !slices.Contains(pure, p.name()) {
			continue
		}
		set, files := p.files(t)
		for _, f := range files {
			name := p.name() + "/" + filepath.Base(set.Position(f.Pos()).Filename)
			for _, i := range f.Imports {
				if path := strings.Trim(i.Path.Value, `"`); slices.Contains(impure, path) && exempt[name] != path {
					t.Errorf("%s is pure and imports %s", name, path)
				}
			}
			for _, n := range impureNodes(f) {
				t.Errorf("%v: %s is pure, and this is not", set.Position(n.Pos()), p.name())
			}
			if usesContext(f) {
				t.Errorf("%v: %s is pure and imports context beside code", set.Position(f.Pos()), p.name())
			}
		}
	}
}

// usesContext reports whether a file imports context and declares anything but types. Interface
// declarations may mention context, because they execute nothing.
func usesContext(f *ast.File) bool {
	named := slices.ContainsFunc(f.Imports, func(i *ast.ImportSpec) bool { return i.Path.Value == `"context"` })
	return named && slices.ContainsFunc(f.Decls, func(d ast.Decl) bool {
		g, ok := d.(*ast.GenDecl)
		return !ok || g.Tok != token.IMPORT && g.Tok != token.TYPE
	})
}

// durations lists the names from package time that a pure package may use.
var durations = []string{"Duration", "Nanosecond", "Microsecond", "Millisecond", "Second", "Minute", "Hour"}

// impureNodes returns the uses of goroutines, channels, floating point and the clock.
func impureNodes(f *ast.File) []ast.Node {
	var found []ast.Node
	ast.Inspect(f, func(n ast.Node) bool {
		switch x := n.(type) {
		case *ast.GoStmt, *ast.SelectStmt, *ast.SendStmt, *ast.ChanType:
			found = append(found, n)
		case *ast.Ident:
			if x.Name == "float64" || x.Name == "float32" {
				found = append(found, n)
			}
		case *ast.BasicLit:
			if x.Kind == token.FLOAT {
				found = append(found, n)
			}
		case *ast.SelectorExpr:
			if of, ok := x.X.(*ast.Ident); ok && of.Name == "time" && !slices.Contains(durations, x.Sel.Name) {
				found = append(found, n)
			}
		}
		return true
	})
	return found
}

// TestVerifyLeader checks that no code calls hashicorp/raft's VerifyLeader, which can succeed on a
// deposed leader.
func TestVerifyLeader(t *testing.T) {
	for _, p := range packages(t) {
		set, files := p.files(t)
		for _, f := range files {
			ast.Inspect(f, func(n ast.Node) bool {
				if x, ok := n.(*ast.SelectorExpr); ok && x.Sel.Name == "VerifyLeader" {
					t.Errorf("%v calls VerifyLeader", set.Position(x.Pos()))
				}
				return true
			})
		}
	}
}

func TestPackageDocs(t *testing.T) {
	generated := []string{"snapshot/snapshotpb", "fsm/commandpb", "lookupclient/apiv1", "raftnode/internal/peerv1", "raftnode/internal/gateway"}
	for _, p := range packages(t) {
		if slices.Contains(generated, p.name()) {
			continue
		}
		words := 0
		_, files := p.files(t)
		for _, f := range files {
			if f.Doc == nil {
				continue
			}
			doc := f.Doc.Text()
			words += len(strings.Fields(doc))
			if !strings.HasPrefix(doc, "Package ") && !strings.HasPrefix(doc, "Command ") {
				t.Errorf("%s: its doc comment begins with %.40q", p.name(), doc)
			}
		}
		if words < 40 {
			t.Errorf("%s: its doc comment has %d words, want at least 40", p.name(), words)
		}
	}
}

// TestRulesCanFail checks that each rule detects a violation.
func TestRulesCanFail(t *testing.T) {
	p := &goPackage{ImportPath: module + "/fsm", Imports: []string{"fmt", module + "/placement", module + "/raftnode", module + "/raftnode/internal/port"}}
	if got := forbiddenImports(p, []string{"placement"}); !slices.Equal(got, []string{"raftnode", "raftnode/internal/port"}) {
		t.Errorf("forbiddenImports = %q, want raftnode and raftnode/internal/port", got)
	}
	if got := forbiddenImports(p, []string{"placement", "raftnode", "raftnode/internal/"}); got != nil {
		t.Errorf("forbiddenImports = %q, want none", got)
	}
	for source, want := range map[string]int{
		"go f()": 1, "time.Sleep(time.Second)": 1, "_ = time.Now().Add(time.Hour)": 1, "var d time.Duration; _ = d": 0, "_ = 1.5": 1, "var x float64; _ = x": 1,
		"c := make(chan int); c <- 1": 2, "select {}": 1, "_ = 3": 0,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "x.go", "package x\nfunc f() {\n"+source+"\n}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := impureNodes(f); len(got) != want {
			t.Errorf("%s: %d violations, want %d", source, len(got), want)
		}
	}
	for source, want := range map[string]bool{
		`import "context"; type X interface{ F(context.Context) }`: false, `import "context"; func f(context.Context) {}`: true,
		`import "context"; var x = context.TODO()`: true, `import "errors"; func f() {}`: false,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "x.go", "package x\n"+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := usesContext(f); got != want {
			t.Errorf("%s: %t, want %t", source, got, want)
		}
	}
}
