package fleet

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
)

var chartFile = flag.String("chart", "", "file to which TestCompareStrategies writes the chart of docs/load.md")

// TestCompareStrategies logs the figures of docs/load.md, and checks the advice that it draws
// from them.
func TestCompareStrategies(t *testing.T) {
	longtest.Skip(t)
	for _, event := range []struct {
		name    string
		run     func(*rollout)
		charted bool
	}{
		{"start one, stop one", func(r *rollout) { r.replace(r.live) }, true},
		{"a Deployment's defaults", (*rollout).deploy, false},
		{"in place", (*rollout).restartInPlace, false},
	} {
		measure := func(strategy string) (r *rollout) {
			run(t, setup{settings: lookupclient.KindUpdate{Strategy: strategy}}, func(f *fleet) {
				r = populate(f)
				event.run(r)
				f.t.Logf("%s, %s: %.2f restarts, %.2f shares", event.name, strategy, r.restarts(), r.mostShares())
			})
			return r
		}
		hashed, even := measure("rendezvous"), measure("balanced")
		if even.restarts() >= hashed.restarts() || even.mostShares() >= hashed.mostShares() {
			t.Errorf("%s: want fewer restarts and shares with balanced than with rendezvous", event.name)
		}
		if event.charted && *chartFile != "" {
			svg := fmt.Sprintf(chartFrame, panel("rendezvous", hashed.history), panel("balanced", even.history))
			if err := os.WriteFile(*chartFile, []byte(svg), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}

const chartFrame = `<svg xmlns="http://www.w3.org/2000/svg" width="760" height="280" font-family="sans-serif" font-size="13">
<title>The shares of each member through a rollout</title>
<rect width="760" height="280" fill="white"/>
<text transform="translate(18 130) rotate(-90)" text-anchor="middle">Shares on a member</text>
<text x="610" y="62" fill="` + oldColor + `">— old members</text>
<text x="610" y="80" fill="` + newColor + `">— new members</text>
<g transform="translate(50 35)">
%s</g>
<g transform="translate(420 35)">
%s</g>
</svg>
`

const oldColor, newColor = "#b45309", "#1d4ed8"

// panel draws a line for each member of a rollout that replaces the oldest member in each step.
func panel(title string, history [][]float64) string {
	const width, height, sharesMax = 320, 200, 2
	steps := len(history) - 1
	x := func(step int) int { return step * width / steps }
	y := func(shares float64) int { return height - int(shares*height/sharesMax) }
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }

	line(`<text y="-14" font-weight="bold">%s</text>`, title)
	line(`<text x="%d" y="%d" text-anchor="middle">Members replaced</text>`, width/2, height+36)
	for shares := range sharesMax + 1 {
		at := y(float64(shares))
		line(`<path d="M0 %dh%d" stroke="#ccc"/><text x="-16" y="%d">%d</text>`, at, width, at+4, shares)
	}
	for step := 0; step <= steps; step += 3 {
		line(`<text x="%d" y="%d" text-anchor="middle">%d</text>`, x(step), height+18, step)
	}
	for member := range 2 * steps { // in the order of joining
		color, points := oldColor, ""
		if member >= steps {
			color, points = newColor, fmt.Sprintf("%d,%d", x(member-steps), y(0))
		}
		for step, shares := range history {
			if i := member - step; i >= 0 && i < len(shares) {
				points += fmt.Sprintf(" %d,%d", x(step), y(shares[i]))
			}
		}
		line(`<polyline points="%s" fill="none" stroke="%s"/>`, points, color)
	}
	return b.String()
}
