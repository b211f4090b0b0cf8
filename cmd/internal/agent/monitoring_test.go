//go:build linux

package agent

import (
	"os"
	"regexp"
	"testing"
)

// An agent exports each of its metrics that the alert rules, the dashboard and the manual name.
func TestMonitoring_MetricsExist(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.handle = respond("activate 1", 500)
		a.start().want(503, "PUT", "/docs/1")
		d := l.newJobsDatabase()
		a.serve = d.newAgent("").serve
		d.add(d.open(a), a.activate(&d.epochs, "2"), work, 0)
		l.awaitEvent("a1 result 2")
		_, metrics := l.request("GET", "http://a1:8082/metrics")
		for _, file := range []string{"deploy/monitoring/alerts.yml", "deploy/monitoring/dashboard.json", "docs/alerts.md"} {
			text, err := os.ReadFile("../../../" + file)
			names := regexp.MustCompile(`berth_agent_\w+`).FindAllString(string(text), -1)
			if len(names) == 0 {
				l.Errorf("%s names no metric of the agent; error: %v", file, err)
			}
			for _, name := range names {
				if !regexp.MustCompile(`(?m)^` + name + `\b`).MatchString(metrics) {
					l.Errorf("%s names %s, which does not exist", file, name)
				}
			}
		}
	})
}
