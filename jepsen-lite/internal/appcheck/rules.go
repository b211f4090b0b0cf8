package appcheck

import (
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// Request is a request with the time at which it ended.
type Request = history.Timed[history.Request]

// Finding is a response that breaks a rule.
type Finding struct {
	Why       string
	read      *Request
	evidence  []*Request // the earlier requests that it contradicts
	duplicate bool
}

// Check returns the first finding among the requests for one key, or nil. complete reports that no
// request is missing from the list.
func Check(requests []Request, complete bool) *Finding {
	for i := range requests {
		var f *Finding
		switch read := &requests[i]; {
		case !read.V.Observed:
		case read.V.Count == nil:
			f = checkSet(requests, read)
		default:
			if f = checkMinimum(requests, read); f == nil && complete {
				f = checkMaximum(requests, read)
			}
		}
		if f != nil {
			return f
		}
	}
	return nil
}

func precedes(a, b *Request) bool { return a.At < b.V.Begin }

func checkSet(requests []Request, read *Request) *Finding {
	for i, write := range read.V.Seen {
		if slices.Contains(read.V.Seen[:i], write) {
			why := fmt.Sprintf("write %d was sent once, and is shown twice at %s", write, seconds(read.At))
			return &Finding{Why: why, read: read, duplicate: true}
		}
	}
	for i := range requests {
		earlier := &requests[i]
		if !precedes(earlier, read) {
			continue
		}
		lost := func(write int, how string) *Finding {
			why := fmt.Sprintf("write %d was %s at %s, and is missing at %s", write, how, seconds(earlier.At), seconds(read.At))
			return &Finding{Why: why, read: read, evidence: []*Request{earlier}}
		}
		if earlier.V.Acknowledged() && !slices.Contains(read.V.Seen, earlier.V.Write) {
			return lost(earlier.V.Write, "acknowledged")
		}
		for _, write := range earlier.V.Seen {
			if !slices.Contains(read.V.Seen, write) {
				return lost(write, "read")
			}
		}
	}
	return nil
}

// checkMinimum verifies that a count includes each earlier count, and the writes since that one.
// The earlier counts matter because they may include writes that were never acknowledged.
func checkMinimum(requests []Request, read *Request) *Finding {
	count := *read.V.Count
	if writes := writesBetween(requests, &Request{At: -1}, read); count < int64(len(writes)) {
		why := fmt.Sprintf("the count is %d at %s, but the acknowledged writes add up to %d", count, seconds(read.At), len(writes))
		return &Finding{Why: why, read: read, evidence: writes}
	}
	for i := range requests {
		earlier := &requests[i]
		if earlier.V.Count == nil || !precedes(earlier, read) {
			continue
		}
		if writes := writesBetween(requests, earlier, read); count-int64(len(writes)) < *earlier.V.Count {
			why := fmt.Sprintf("the count is %d at %s, but it was %d at %s, and acknowledged writes have since added %d",
				count, seconds(read.At), *earlier.V.Count, seconds(earlier.At), len(writes))
			return &Finding{Why: why, read: read, evidence: append(writes, earlier)}
		}
	}
	return nil
}

// writesBetween returns the acknowledged writes that earlier cannot show, and read must show.
func writesBetween(requests []Request, earlier, read *Request) (writes []*Request) {
	for i := range requests {
		w := &requests[i]
		mustShow := w == read || precedes(w, read)
		if w.V.Acknowledged() && precedes(earlier, w) && mustShow {
			writes = append(writes, w)
		}
	}
	return writes
}

func checkMaximum(requests []Request, read *Request) *Finding {
	var sent int64
	for i := range requests {
		if w := &requests[i]; w.V.Write > 0 && !precedes(read, w) {
			sent++
		}
	}
	if *read.V.Count <= sent {
		return nil
	}
	why := fmt.Sprintf("the count is %d at %s, but the writes that were sent add up to %d", *read.V.Count, seconds(read.At), sent)
	return &Finding{Why: why, read: read, duplicate: true}
}

func seconds(ns int64) string { return fmt.Sprintf("%.3fs", time.Duration(ns).Seconds()) }
