package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// addSubjectLanes adds lanes for the servers, other processes and streams that a violation
// involves, with their state and messages between from and to. Bars that show the violation are
// marked as Named.
func addSubjectLanes(h *history.History, r *check.Result, from, to int64, add func(lane string, b bar, begin, end int64)) {
	names := append([]string{r.Subject}, r.Others...)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		addProcess(h, r, name, from, to, add)
		addDigests(h, r, name, from, to, add)
		addStream(h, r, name, from, to, add)
	}
	for i := range h.Restored {
		if x := &h.Restored[i]; r.Checker == "restore" && x.At >= from && x.At <= to {
			title := fmt.Sprintf("cluster restored from index %d at %s", x.V.Index, formatTime(x.At))
			b := bar{Class: "event", Title: title, Text: "restored", Named: x.At == r.To}
			add("new cluster", b, x.At, x.At)
		}
	}
}

// addProcess adds a server's roles, and the times at which a process was paused or down.
func addProcess(h *history.History, r *check.Result, name string, from, to int64, add func(lane string, b bar, begin, end int64)) {
	var records []*history.Timed[history.Server]
	for i := range h.Servers {
		if s := &h.Servers[i]; s.V.Name == name {
			records = append(records, s)
		}
	}
	x := row{Name: name}
	x.addRoles(records, h.Last)
	x.addDowntime(h, name, h.Last)
	for _, s := range slices.Concat(x.Spans, x.Marks) {
		begin, end := int64(s.From*float64(time.Millisecond)), int64((s.From+s.Length)*float64(time.Millisecond))
		if end < from || begin > to {
			continue
		}
		add(name, bar{Class: s.Class, Title: s.Title, Text: s.text, Named: r.Checker == "terms" && s.Class == "leader"}, begin, end)
	}
	for i := range h.Processes {
		p := &h.Processes[i]
		if p.V.Name != name || p.V.What != history.ProcessCrash || p.At < from || p.At > to {
			continue
		}
		title := fmt.Sprintf("%s crashed at %s: %s", name, formatTime(p.At), p.V.Status)
		b := bar{Class: "crash", Title: title, Text: "crashed", Named: p.At == r.To}
		add(name+"\x00crashes", b, p.At, p.At)
	}
}

// addDigests adds the digests that a server reported.
func addDigests(h *history.History, r *check.Result, name string, from, to int64, add func(lane string, b bar, begin, end int64)) {
	if r.Checker != "replicas" {
		return
	}
	for i := range h.Digests {
		d := &h.Digests[i]
		if d.V.Server != name || d.At < from || d.At > to {
			continue
		}
		title := fmt.Sprintf("%s reported digest %s for index %d at %s", name, d.V.Digest, d.V.Index, formatTime(d.At))
		b := bar{Class: "event", Title: title, Named: d.At == r.From || d.At == r.To}
		if b.Named {
			b.Text = fmt.Sprintf("%.8s at index %d", d.V.Digest, d.V.Index)
		}
		add(name+"\x00digests", b, d.At, d.At)
	}
}

// addStream adds the last messages of a stream, and those that the violation mentions. It finds the
// latter by formatting each message exactly as package check does.
func addStream(h *history.History, r *check.Result, name string, from, to int64, add func(lane string, b bar, begin, end int64)) {
	var records []*history.Timed[history.Watch]
	for i := range h.Watches {
		if w := &h.Watches[i]; w.At >= from && w.At <= to && fmt.Sprintf("stream %d", w.V.Stream) == name {
			records = append(records, w)
		}
	}
	for i, w := range records {
		what := fmt.Sprintf("%s %s, epoch %d, at index %d",
			cmp.Or(w.V.Type, w.V.What), cmp.Or(w.V.Identity, w.V.Lock, w.V.Member), w.V.Epoch, w.V.Index)
		title := fmt.Sprintf("%s: %s, from %s at %s", name, what, w.V.Server, formatTime(w.At))
		b := bar{Class: "event", Title: title, Named: strings.Contains(r.Why, what)}
		if b.Named {
			b.Text = what
		}
		if b.Named || i >= len(records)-windowOps {
			add(name, b, w.At, w.At)
		}
	}
}
