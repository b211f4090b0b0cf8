package clientcmd

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/internal/parse"
	"github.com/berth/berth/lookupclient/apiv1"
)

// sinceFlag is the flag --since of berth events: a period before now, or a point in time.
type sinceFlag struct {
	period time.Duration // zero means all events, or those from start
	start  time.Time
}

// Type implements [pflag.Value].
func (*sinceFlag) Type() string { return "duration|time" }

// String implements [pflag.Value].
func (s *sinceFlag) String() string {
	if s.start.IsZero() {
		return s.period.String()
	}
	return s.start.Local().Format(time.DateTime)
}

// looksLikeTime matches a date or a time of day, but no duration.
var looksLikeTime = regexp.MustCompile(`(?i)\d[-:/]\d|today|yesterday`)

// Set implements [pflag.Value].
func (s *sinceFlag) Set(text string) (err error) {
	*s = sinceFlag{}
	if looksLikeTime.MatchString(text) {
		s.start, err = parseStart(text, time.Now())
	} else {
		s.period, err = parse.Duration(text)
	}
	return err
}

// parseStart parses a past date, time of day, or both. The default zone is that of now.
func parseStart(text string, now time.Time) (time.Time, error) {
	text = strings.Join(strings.Fields(strings.ToUpper(text)), " ")
	text = fromUnixDate(text, now)
	if clock := utcSuffix.ReplaceAllString(text, ""); clock != text {
		text, now = clock, now.UTC()
	}
	days := strings.NewReplacer("TODAY", now.Format(time.DateOnly), "YESTERDAY", now.AddDate(0, 0, -1).Format(time.DateOnly))
	text = days.Replace(text)
	hasDate := startsWithDate.MatchString(text)
	if !hasDate {
		text = now.Format(time.DateOnly) + " " + text
	}
	text = strings.Replace(text, "T", " ", 1)
	for _, layout := range startLayouts() {
		start, err := time.ParseInLocation(layout, text, now.Location())
		if err != nil {
			continue
		}
		if !hasDate { // today in the zone of the text, which may have another date than the local one
			year, month, day := now.In(start.Location()).Date()
			start = time.Date(year, month, day, start.Hour(), start.Minute(), start.Second(), start.Nanosecond(), start.Location())
		}
		if start.After(now) {
			return time.Time{}, fmt.Errorf("%s is in the future", start.Format("2006-01-02 15:04:05 -07:00"))
		}
		return start, nil
	}
	return time.Time{}, errors.New(`a time must be like 09:14, "2026-03-01 09:14:02" or 2026-03-01T09:14:02+01:00; the named zones are UTC and GMT`)
}

var (
	startsWithDate = regexp.MustCompile(`^\d{4}-`)
	utcSuffix      = regexp.MustCompile(` ?(UTC|GMT)$`)
)

// fromUnixDate rewrites the output of date(1) if it is in UTC or the zone of now, and returns any other
// text unchanged.
func fromUnixDate(text string, now time.Time) string {
	for _, layout := range []string{time.UnixDate, "Mon Jan _2 03:04:05 PM MST 2006"} { // the locales C and en_US
		t, err := time.ParseInLocation(layout, text, now.Location())
		zone, _ := t.Zone()
		knowsZone := t.Location() == now.Location() || zone == "UTC" || zone == "GMT"
		if err == nil && knowsZone {
			return t.Format(time.RFC3339)
		}
	}
	return text
}

// startLayouts has no names of zones, because package time reads one that it does not know as UTC.
func startLayouts() []string {
	layouts := []string{time.DateOnly}
	for _, clock := range []string{" 15:04", " 15:04:05"} {
		for _, zone := range []string{"", "Z07:00", " Z07:00", "Z0700", " Z0700", "Z07", " Z07"} {
			layouts = append(layouts, time.DateOnly+clock+zone)
		}
	}
	return layouts
}

// trim removes what precedes the start from a server's list. A request can only have a period, whose
// start would depend on the server's clock and on the delay of the call.
func (s *sinceFlag) trim(list *apiv1.ListEventsResponse) {
	if s.start.IsZero() {
		return
	}
	listed := len(list.Events)
	list.Events = slices.DeleteFunc(list.Events, func(e *apiv1.Event) bool { return e.Time.AsTime().Before(s.start) })
	list.Gaps = slices.DeleteFunc(list.Gaps, func(g *apiv1.EventGap) bool { return g.LastTime.AsTime().Before(s.start) })
	if len(list.Events) < listed {
		list.More = false // the events that the limit has omitted are older still
	}
}
