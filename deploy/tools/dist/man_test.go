package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestManPage(t *testing.T) {
	h, err := parseHelp(`Matches *.berth and *.shop in BERTH_TLS_CA, <NAME> or [a](b)
.on two lines.

  reader   look up

Usage:
  berth x [command]

Examples:
  berth x one

  berth x two

Running berth:
  help       Help about any command
  rebalancer Control it

Other flags:
  -h, --help           help for x
      --data-dir dir   data
                       directory

Use "berth x [command] --help" for more information about a command.
`)
	if want := []definition{{"rebalancer", "Control it"}}; err != nil || !slices.Equal(h.commands, want) {
		t.Fatalf("got the commands %q and %v, want %q", h.commands, err, want)
	}
	page := strings.ReplaceAll(string(h.manPage("berth-x", "Do it", "1.2.0", time.Unix(0, 0))), `\&`, "") // it prints nothing
	for _, want := range []string{
		`.TH "BERTH-X" "1" "1970-01-01" "berth 1.2.0"`, `berth-x \- Do it`, "*.berth and *.shop in BERTH_TLS_CA, <NAME> or [a](b) .on two lines.",
		"\n  reader   look up\n", "berth x two", `\fBberth-x-rebalancer\fP(1)`, ".TP\n\\fB--data-dir dir\\fP\ndata directory",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("%q is not in:\n%s", want, page)
		}
	}
}
