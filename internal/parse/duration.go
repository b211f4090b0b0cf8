// Package parse parses values in the forms that people type, for flags, environment variables and
// HTTP requests: durations, enum names, comma-separated lists and addresses.
//
// Each parser accepts everything that its strict counterpart accepts, with the same result. It
// rejects a value that has two plausible meanings, and the error says what to write instead.
package parse

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/xhit/go-str2duration/v2"
)

// durationUnit matches a unit, the digit or point before it, and the spaces around it.
var durationUnit = regexp.MustCompile(`[0-9.]\s*\pL[\pL\s]*`)

// unitSymbols maps the spelled-out units to their symbols.
var unitSymbols = map[string]string{
	"sec": "s", "secs": "s", "second": "s", "seconds": "s",
	"min": "m", "mins": "m", "minute": "m", "minutes": "m",
	"hr": "h", "hrs": "h", "hour": "h", "hours": "h",
	"day": "d", "days": "d",
	"week": "w", "weeks": "w",
}

// Duration parses what [time.ParseDuration] does, and also days (24 hours), weeks, spaces and
// units that are spelled out or in upper case: "1d", "1h 30m", "10 Minutes". It rejects a number
// without a unit, except 0, and the unit "M", which means months in many programs.
func Duration(s string) (time.Duration, error) {
	months := false
	compact := durationUnit.ReplaceAllStringFunc(strings.TrimSpace(s), func(match string) string {
		unit := strings.TrimSpace(match[1:])
		months = months || unit == "M"
		unit = strings.ToLower(unit)
		if symbol, ok := unitSymbols[unit]; ok {
			unit = symbol
		}
		return match[:1] + unit
	})
	if months {
		return 0, fmt.Errorf("ambiguous duration %q: write m for minutes, or 30d for a month", s)
	}
	d, err := str2duration.ParseDuration(compact)
	if err != nil {
		return 0, fmt.Errorf("invalid duration %q: must be a number with a unit (ms, s, m, h, d or w), "+
			"such as 90s or 1d12h, and at most 292 years", s)
	}
	return d, nil
}
