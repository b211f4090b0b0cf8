package report

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/checktest"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// pageOf generates a history, applies change, and returns its report and results.
func pageOf(t *testing.T, change func(events []history.Event) []history.Event) (string, *check.Results) {
	t.Helper()
	w := checktest.Make(checktest.Config{Seed: 4, Ops: 1500, Clients: 6, Identities: 12, Unknown: 3, Kills: 4})
	h, err := history.FromEvents(change(w.Events))
	if err != nil {
		t.Fatal(err)
	}
	r := check.Run(h, check.Options{Search: time.Minute})
	var b bytes.Buffer
	if err := Write(&b, h, r, Options{Orders: map[string]string{"cart/1": "order-1.html"}}); err != nil {
		t.Fatal(err)
	}
	if path := os.Getenv("REPORT_PAGE"); path != "" { // for manual inspection
		if err := os.WriteFile(path+"/"+strings.ReplaceAll(t.Name(), "/", "-")+".html", b.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return b.String(), r
}

func same(events []history.Event) []history.Event { return events }

// corrupt makes one hold overlap the next, and makes one lookup return a stale placement.
func corrupt(events []history.Event) []history.Event {
	var last *history.Hold
	for i := range events {
		x := events[i].Hold
		if x == nil || x.Identity != "cart/3" {
			continue
		}
		if last != nil && last.Epoch != x.Epoch && last.To < x.From {
			last.To = x.From + (x.To-x.From)/2
			break
		}
		last = x
	}
	seen := map[string]*history.Answer{}
	identities := map[uint64]string{}
	corrupted := 0
	for i := range events {
		if c := events[i].Invoke; c != nil {
			identities[c.Op] = c.Identity
		}
		a := events[i].OK
		if a == nil || a.Phase != history.Settled || identities[a.Op] != "cart/5" {
			continue
		}
		if old := seen["cart/5"]; old != nil && old.Epoch < a.Epoch && !a.Created {
			corrupted++
			if corrupted == 4 {
				op := a.Op
				*a = *old
				a.Op = op
			}
		} else if old == nil {
			seen["cart/5"] = a
		}
	}
	return events
}

func TestWrite_ValidHistory(t *testing.T) {
	page, r := pageOf(t, same)
	if !r.Passed || !strings.Contains(page, "<h1>All checks passed</h1>") {
		t.Errorf("Passed = %t, want a page that shows a pass: %.600s", r.Passed, page)
	}
	for _, c := range r.Checkers {
		if !strings.Contains(page, `data-checker="`+c.Checker+`" data-valid="`+string(c.Valid)+`"`) {
			t.Errorf("the page does not show that %s is %s", c.Checker, c.Valid)
		}
	}
	if strings.Contains(page, `class="failure"`) {
		t.Error("the page shows a violation, want none")
	}
}

func TestWrite_ViolationWindow(t *testing.T) {
	page, r := pageOf(t, corrupt)
	if r.Valid != check.False || !strings.Contains(page, "<h1>A guarantee was violated</h1>") {
		t.Errorf("Valid = %s, want a page that shows a violation: %.600s", r.Valid, page)
	}
	for _, c := range r.Checkers {
		if c.Valid != check.False {
			continue
		}
		_, after, ok := strings.Cut(page, `<section class="failure" data-checker="`+c.Checker+`">`)
		if !ok {
			t.Errorf("the page does not show what %s found", c.Checker)
			continue
		}
		section, _, _ := strings.Cut(after, "</section>")
		if !strings.Contains(section, "bar") || !strings.Contains(section, "named") {
			t.Errorf("the window of %s is empty: %s", c.Checker, section)
		}
	}
	if !strings.Contains(page, `class="span overlap"`) {
		t.Error("the two owners are not drawn")
	}
}

func TestWrite_Legends(t *testing.T) {
	page, _ := pageOf(t, corrupt)
	checkLegends(t, page)
}

// checkLegends verifies that each class of shapes in a chart has an entry in that chart's legend.
func checkLegends(t *testing.T, page string) {
	t.Helper()
	shape := regexp.MustCompile(`class="(?:area|points named|points|quantile|span|bar|fault) (\w+)`)
	charts := 0
	for _, chart := range regexp.MustCompile(`<h3>|<section`).Split(page, -1) {
		shapes := shape.FindAllStringSubmatch(chart, -1)
		if len(shapes) > 0 {
			charts++
		}
		for _, s := range shapes {
			if !strings.Contains(chart, `<i class="`+s[1]+`">`) {
				t.Fatalf("no legend for %s in %.200s", s[1], chart)
			}
		}
	}
	if charts < 5 {
		t.Errorf("found %d charts, want at least 5", charts)
	}
}

// If a violation has no operations, its window shows the servers, processes and streams involved.
func TestWrite_ViolationWithoutOperations(t *testing.T) {
	first := func(events []history.Event, want func(*history.Event) bool) int {
		return slices.IndexFunc(events, func(e history.Event) bool { return want(&e) })
	}
	for _, c := range []struct {
		checker string
		corrupt func(events []history.Event) []history.Event
		lanes   []string
		named   string // the label of the bar that shows the violation
	}{
		{"terms", func(events []history.Event) []history.Event {
			events[first(events, func(e *history.Event) bool { return e.Server != nil && e.Server.Name == "s2" })].Server.Role = "leader"
			return events
		}, []string{"s1", "s2"}, "leader of term 1"},
		{"replicas", func(events []history.Event) []history.Event {
			events[first(events, func(e *history.Event) bool {
				return e.Digest != nil && e.Digest.Final && e.Digest.Server == "s2"
			})].Digest.Digest = "wrong"
			return events
		}, []string{"s1", "s2"}, "wrong at index "},
		{"processes", func(events []history.Event) []history.Event {
			i := len(events) / 2
			crash := history.Process{Name: "m1", Kind: "member", What: history.ProcessCrash, Status: "exit status 2"}
			return slices.Insert(events, i, history.Event{At: events[i].At, Process: &crash})
		}, []string{"m1"}, "crashed"},
		{"restore", func(events []history.Event) []history.Event {
			events[first(events, func(e *history.Event) bool { return e.Restored != nil })].Restored.Differs = []string{"cart/1 is absent"}
			return events
		}, []string{"new cluster"}, "restored"},
		{"watch", func(events []history.Event) []history.Event {
			i := first(events, func(e *history.Event) bool { return e.Watch != nil && e.Watch.What == history.WatchEvent })
			return slices.Insert(events, i, events[i])
		}, []string{"stream 1"}, " at index "},
	} {
		t.Run(c.checker, func(t *testing.T) {
			page, _ := pageOf(t, c.corrupt)
			checkLegends(t, page)
			_, after, _ := strings.Cut(page, `<section class="failure" data-checker="`+c.checker+`">`)
			section, _, _ := strings.Cut(after, "</section>")
			for _, name := range c.lanes {
				if !strings.Contains(section, "<span>"+name+"</span>") {
					t.Errorf("the window has no lane for %s", name)
				}
			}
			text := regexp.MustCompile(`<span class="(start|end)"[^>]*>[^<]*` + c.named)
			if !regexp.MustCompile(`class="bar \w+ named"`).MatchString(section) || !text.MatchString(section) {
				t.Errorf("the violation's bar has no label: %.3000s", section)
			}
		})
	}
}

// Names are always escaped, and the page loads no external resources.
func TestWrite_EscapesNames(t *testing.T) {
	hostile := `"><script>alert(1)</script><img src=http://x.example/>`
	page, _ := pageOf(t, func(events []history.Event) []history.Event {
		events[0].Run.Scenario, events[0].Run.Command = hostile, hostile
		for i := range events {
			switch e := &events[i]; {
			case e.Hold != nil:
				e.Hold.Member, e.Hold.Why = hostile, hostile
			case e.Fault != nil:
				e.Fault.Kind, e.Fault.Detail, e.Fault.Targets = hostile, hostile, []string{hostile}
			case e.Invoke != nil:
				e.Invoke.Client = hostile
			}
		}
		return events
	})
	if strings.Count(page, "<script") != 1 || strings.Contains(page, "<img") {
		t.Error("a name was not escaped")
	}
	for _, x := range regexp.MustCompile(`(src|href)="[^"]*"|url\([^)]*\)|@import`).FindAllString(page, -1) {
		if x != `href="order-1.html"` {
			t.Errorf("the page refers to %s, want no external resource", x)
		}
	}
	if !strings.Contains(page, `default-src 'none'`) {
		t.Error("the page has no content security policy")
	}
}

// The SVG elements must parse as XML.
func TestWrite_WellFormedSVG(t *testing.T) {
	page, _ := pageOf(t, corrupt)
	drawings := regexp.MustCompile(`(?s)<svg.*?</svg>`).FindAllString(page, -1)
	if len(drawings) < 10 {
		t.Fatalf("got %d drawings, want at least 10", len(drawings))
	}
	for _, s := range drawings {
		d := xml.NewDecoder(strings.NewReader(s))
		for {
			if _, err := d.Token(); err == io.EOF {
				break
			} else if err != nil {
				t.Fatalf("%v in %.300s", err, s)
			}
		}
		if strings.Contains(s, "NaN") || strings.Contains(s, "Inf") || strings.Contains(s, "ZgotmplZ") {
			t.Errorf("a drawing has an invalid number: %.300s", s)
		}
	}
}

// A history that stops after its first event still gets a report.
func TestWrite_MinimalHistory(t *testing.T) {
	h, err := history.FromEvents([]history.Event{{Run: &history.Run{Format: 1, Scenario: "x"}}})
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := Write(&b, h, check.Run(h, check.Options{}), Options{}); err != nil || !strings.Contains(b.String(), "Inconclusive") || strings.Contains(b.String(), "NaN") {
		t.Errorf("Write = %v, want an inconclusive page without NaN: %s", err, b.String())
	}
}

// The size of the report is bounded, however long the history.
func TestWrite_SizeIsBounded(t *testing.T) {
	events := []history.Event{{Run: &history.Run{Format: 1, Scenario: "x"}}}
	for i := range uint64(100_000) {
		at := int64(i) * 1000
		events = append(events, history.Event{At: at, Invoke: &history.Call{Op: i + 1, Client: "c", F: history.Lookup, Identity: "cart/1"}},
			history.Event{At: at + 500, OK: &history.Answer{Op: i + 1, Phase: history.Absent}})
	}
	h, err := history.FromEvents(events)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := Write(&b, h, check.Run(h, check.Options{Only: []string{"run"}}), Options{}); err != nil || b.Len() > 2<<20 {
		t.Errorf("wrote %d bytes, %v; want at most 2 MiB", b.Len(), err)
	}
}

// Fault bands and their labels do not overlap while there is room. The page has six rows for them.
func TestBands_DoNotOverlap(t *testing.T) {
	for _, n := range []int{5, 500} {
		events := []history.Event{{Run: &history.Run{Format: 1, Scenario: "x"}}}
		for i := range n {
			f := history.Fault{Fault: uint64(i + 1), Kind: "slow", Targets: []string{"s1", "s2", "s3", "m1"}}
			end := f
			end.Ends = true
			begin := int64(i) * 1e9
			events = append(events, history.Event{At: begin, Fault: &f}, history.Event{At: begin + 5e8, Fault: &end})
		}
		h, err := history.FromEvents(events)
		if err != nil {
			t.Fatal(err)
		}
		p := newPage(h, check.Run(h, check.Options{Only: []string{"run"}}), Options{})
		named := 0
		last := map[int]band{}
		for _, b := range p.Bands {
			if before, ok := last[b.Row]; ok && before.From+before.Length > b.From {
				t.Errorf("%+v overlaps %+v", b, before)
			}
			if before := last[b.Row]; before.Kind != "" && b.From-before.From < p.End/float64(pageChars)*float64(len(before.Kind))-1 && b.Kind != "" {
				t.Errorf("%+v overlaps the label of %+v", b, before)
			}
			if b.Kind != "" {
				named++
			}
			if b.Kind != "" && b.Kind != "slow 4 hosts" || !strings.HasPrefix(b.Title, "slow s1 s2 s3 m1 from ") {
				t.Errorf("label = %q, title = %q; want a count of the hosts, and their names", b.Kind, b.Title)
			}
			last[b.Row] = b
		}
		if len(p.Bands) != n || p.BandRows() > bandRowsMax || named < min(n, 40) {
			t.Errorf("got %d bands for %d faults, in %d rows, %d labeled; want all, within the row limit, and up to 40 labeled", len(p.Bands), n, p.BandRows(), named)
		}
	}
}

// A window shows concurrent faults above the other lanes, and keeps the latest if there are too
// many.
func TestWindow_ShowsConcurrentFaults(t *testing.T) {
	events := []history.Event{{Run: &history.Run{Format: 1, Scenario: "x"}}}
	fault := func(n uint64, from, to int64) {
		f := history.Fault{Fault: n, Kind: "cut", Targets: []string{fmt.Sprint("s", n)}}
		end := f
		end.Ends = true
		events = append(events, history.Event{At: from, Fault: &f}, history.Event{At: to, Fault: &end})
	}
	fault(1, 0, 1e9) // ends before the window
	for n := range uint64(windowFaults) + 1 {
		fault(n+2, int64(2e9+n), 21e8)
	}
	events = append(events, history.Event{At: 6e9, Hold: &history.Hold{Identity: "cart/1", Member: "m1", Epoch: 1, From: 2e9, To: 6e9}})
	slices.SortStableFunc(events, func(a, b history.Event) int { return cmp.Compare(a.At, b.At) })
	h, err := history.FromEvents(events)
	if err != nil {
		t.Fatal(err)
	}
	f := newFailure(h, &check.Result{Checker: "owner", Subject: "cart/1", From: 3e9, To: 5e9}, Options{})
	if len(f.Window) != 1 {
		t.Errorf("window after all faults = %+v, want one lane", f.Window)
	}
	f = newFailure(h, &check.Result{Checker: "owner", Subject: "cart/1", From: 2e9, To: 5e9}, Options{})
	if len(f.Window) != windowFaults+1 || f.Window[0].Name != "fault" || f.Window[0].Bars[0].Text != "cut s3" || f.Window[windowFaults].Name != "m1" {
		t.Errorf("window = %+v, want the latest faults and then m1", f.Window)
	}
}

// Adjacent holds form one bar in a window.
func TestWindow_MergesAdjacentHolds(t *testing.T) {
	events := []history.Event{{Run: &history.Run{Format: 1, Scenario: "x"}}}
	hold := func(member string, epoch uint64, from, to int64) {
		events = append(events, history.Event{At: to, Hold: &history.Hold{Identity: "cart/1", Member: member, Epoch: epoch, From: from, To: to}})
	}
	hold("m1", 1, 0, 2e9)
	hold("m1", 1, 2e9, 4e9)
	hold("m2", 2, 3e9, 5e9)
	h, err := history.FromEvents(events)
	if err != nil {
		t.Fatal(err)
	}
	f := newFailure(h, &check.Result{Checker: "owner", Subject: "cart/1", From: 0, To: 5e9}, Options{})
	if len(f.Window) != 2 || len(f.Window[0].Bars) != 1 || len(f.Window[1].Bars) != 1 || f.Window[0].Name != "m1" || f.Window[1].Name != "m2" {
		t.Errorf("window = %+v, want one bar each for m1 and m2", f.Window)
	}
}

// A fault is recorded after its injection, but drawn from the start of the injection.
func TestSpans_StartAtInjection(t *testing.T) {
	h, err := history.FromEvents([]history.Event{
		{Run: &history.Run{Format: 1, Scenario: "x"}},
		{At: 5e9, Fault: &history.Fault{Fault: 1, Kind: "replace", Took: 4e9}},
		{At: 6e9, Fault: &history.Fault{Fault: 1, Kind: "replace", Ends: true}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if spans := faultSpans(h, 9e9); len(spans) != 1 || spans[0].from != 1e9 || spans[0].to != 6e9 {
		t.Errorf("spans = %+v, want one from 1s to 6s", spans)
	}
}

// At any polling interval, a server's role is drawn from one report to the next, unless a report is
// missing.
func TestRoles_AnyPollingInterval(t *testing.T) {
	for _, every := range []time.Duration{100 * time.Millisecond, time.Second} {
		var list []*history.Timed[history.Server]
		for i := range int64(20) {
			if i < 8 || i >= 12 {
				list = append(list, &history.Timed[history.Server]{At: i * int64(every), V: history.Server{Name: "s1", Role: "follower", Term: 2}})
			}
		}
		var r row
		if r.addRoles(list, 20*int64(every)); len(r.Spans) != 2 || r.Spans[0].Length < ms(7*int64(every)) {
			t.Errorf("polled every %v: spans = %+v, want two without gaps", every, r.Spans)
		}
	}
}

// In a long run, the fault phase starts close to the steady phase. The steady phase's name then
// moves to the left, or is hidden if there is no room.
func TestPhases_LabelsDoNotOverlap(t *testing.T) {
	for _, x := range []struct {
		steady, faults time.Duration
		class          string
	}{{2 * time.Second, 20 * time.Second, ""}, {8 * time.Second, 10 * time.Second, "late"}, {time.Second, 3 * time.Second, "unnamed"}} {
		h, err := history.FromEvents([]history.Event{
			{Run: &history.Run{Format: 1, Scenario: "x"}},
			{At: int64(x.steady), Phase: &history.Phase{Name: history.PhaseSteady}},
			{At: int64(x.faults), Phase: &history.Phase{Name: history.PhaseFaults}},
			{At: int64(100 * time.Second), Phase: &history.Phase{Name: history.PhaseTeardown}},
		})
		if err != nil {
			t.Fatal(err)
		}
		p := newPage(h, check.Run(h, check.Options{Only: []string{"run"}}), Options{})
		if p.Phases[0].Class != x.class || p.Phases[1].Class != "" {
			t.Errorf("steady at %v, faults at %v: %+v, want the first to be %q", x.steady, x.faults, p.Phases, x.class)
		}
	}
}
