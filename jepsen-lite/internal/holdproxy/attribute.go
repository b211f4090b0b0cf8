package holdproxy

import (
	"bytes"
	"regexp"
	"slices"
)

// backgroundMax limits the statements that a [Database] remembers as background work.
const backgroundMax = 1000

// commitPattern matches the end of a transaction in SQL and in Redis.
var commitPattern = regexp.MustCompile(`(?i)\bcommit;?(\x00|$)|\nexec\r\n$`)

// attribute shows a statement to the watches that it belongs to. The caller holds d.mu.
//
// A statement belongs to the keys that it names. One without a name, such as UPDATE ... WHERE id = 7,
// belongs to the key that is followed, whichever connection of a pool it takes.
func (d *Database) attribute(s *statement) {
	c := s.conn
	var watches []*Watch
	forms := formsOf(s.data)
	for _, w := range d.watches {
		if slices.ContainsFunc(forms, w.isNamedBy) {
			watches = append(watches, w)
		}
	}
	s.named = len(watches) > 0
	// The text that has just been prepared identifies a statement better than its binary parameters.
	text := s.data
	if c.prepared != nil {
		text = c.prepared
	}
	var isUpkeep bool
	c.prepared, isUpkeep = executesNothing(s.data)
	switch {
	case s.named:
	case c.encrypted || isUpkeep:
		return
	case !d.learned:
		d.learnBackground(text)
	case len(c.watches) > 0 && (c.inTransaction.Load() || commitPattern.Match(s.data)):
		// Background transactions end with the same bytes, so only the connection tells them apart.
		// A prepared COMMIT has no text at all.
		watches = c.watches
	case d.followed != nil && !d.isBackground(text):
		watches = []*Watch{d.followed}
	}
	c.watches = watches
	for _, w := range watches {
		w.observe(s)
	}
}

// StopLearning declares all statements so far as background work, which belongs to no key if it recurs.
// Call it before the first request.
func (d *Database) StopLearning() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.learned = true
}

func (d *Database) learnBackground(data []byte) {
	if d.isBackground(data) {
		return
	}
	if len(d.background) == backgroundMax {
		// The oldest come from the service's start, and are the least likely to recur.
		d.background = d.background[1:]
	}
	d.background = append(d.background, data)
}

func (d *Database) isBackground(data []byte) bool {
	return slices.ContainsFunc(d.background, func(known []byte) bool { return resemble(known, data) })
}

// resemble reports whether two statements differ only in digits, and in as few other bytes as a
// binary counter or time does: one, and one more for each 32 bytes.
func resemble(a, b []byte) bool {
	if len(a) != len(b) {
		return false
	}
	isDigit := func(c byte) bool { return '0' <= c && c <= '9' }
	differences := 0
	for i := range a {
		if a[i] != b[i] && !(isDigit(a[i]) && isDigit(b[i])) {
			differences++
		}
	}
	return differences <= 1+len(a)/32
}

func (w *Watch) isNamedBy(data []byte) bool {
	return slices.ContainsFunc(w.words, func(word string) bool { return bytes.Contains(data, []byte(word)) })
}
