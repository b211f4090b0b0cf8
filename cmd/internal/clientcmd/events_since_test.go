package clientcmd

import (
	"strings"
	"testing"
	"time"
)

func TestParseStart(t *testing.T) {
	now := time.Date(2026, 3, 2, 12, 0, 0, 0, time.FixedZone("CET", 3600))
	for text, want := range map[string]string{
		"9:14":                            "2026-03-02T08:14:00Z",
		"09:14:02":                        "2026-03-02T08:14:02Z",
		"22:30-12:00":                     "2026-03-02T10:30:00Z",
		"00:30+14:00":                     "2026-03-02T10:30:00Z",
		"09:14 utc":                       "2026-03-02T09:14:00Z",
		"2026-03-01":                      "2026-02-28T23:00:00Z",
		" 2026-03-01\u00a0 09:14 ":        "2026-03-01T08:14:00Z",
		"2026-03-01T09:14:02":             "2026-03-01T08:14:02Z",
		"2026-03-01t09:14:02.5z":          "2026-03-01T09:14:02.5Z",
		"2026-03-01 09:14:02 UTC":         "2026-03-01T09:14:02Z",
		"2026-03-01T09:14:02-05:00":       "2026-03-01T14:14:02Z",
		"2026-03-01 09:14:02+00":          "2026-03-01T09:14:02Z",
		"2026-03-01 09:14 GMT":            "2026-03-01T09:14:00Z",
		"Sun Mar  1 09:14:02 PM UTC 2026": "2026-03-01T21:14:02Z",
		"today":                           "2026-03-01T23:00:00Z",
		"Yesterday":                       "2026-02-28T23:00:00Z",
		"yesterday 22:30":                 "2026-03-01T21:30:00Z",
		"Sun Mar  1 09:14:02 UTC 2026":    "2026-03-01T09:14:02Z",
		"Sun Mar  1 09:14:02 CET 2026":    "2026-03-01T08:14:02Z",
		"2026-03-01 09:14 +0200":          "2026-03-01T07:14:00Z",
	} {
		start, err := parseStart(text, now)
		if got := start.UTC().Format(time.RFC3339Nano); err != nil || got != want {
			t.Errorf("%q: got %s, %v, want %s", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"23:00":                        "2026-03-02 23:00:00 +01:00 is in the future",
		"01/02/2026":                   "must be like",
		"2026-02-30":                   "must be like",
		"2026-03-01 09:14 PST":         "must be like",
		"Sun Mar  1 09:14:02 PST 2026": "must be like",
		"9:14 PM":                      "must be like",
	} {
		if got, err := parseStart(text, now); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v, want an error with %q", text, got, err, want)
		}
	}
}
