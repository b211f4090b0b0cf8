package raftnode_test

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
)

var (
	metricSelector = regexp.MustCompile(`\b((?:berth|process|go)_\w+)(\{[^}]*\})?`)
	labelMatcher   = regexp.MustCompile(`(\w+)(=~|!~|!=|=)("[^"]*")`)
	// targetLabels are added by Prometheus.
	targetLabels = []string{"namespace", "job", "instance"}
)

// unknownSeries returns the selectors in text that match none of the series. It compares the values
// of labels only for the operator =.
func unknownSeries(text string, series map[string]float64) (unknown []string) {
	for _, m := range metricSelector.FindAllStringSubmatch(text, -1) {
		found := strings.HasPrefix(m[1], "berth_agent_") // package agent checks those
		for s := range series {
			name, labels, _ := strings.Cut(s, "{")
			found = found || name == m[1] && !slices.ContainsFunc(labelMatcher.FindAllStringSubmatch(m[2], -1), func(l []string) bool {
				want := "," + l[1] + "="
				if l[2] == "=" {
					want += l[3]
				}
				return !slices.Contains(targetLabels, l[1]) && !strings.Contains(","+labels, want)
			})
		}
		if !found {
			unknown = append(unknown, m[0])
		}
	}
	return unknown
}

func repositoryFile(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile("../" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// checkReference compares the metrics of a server with docs/metrics.md, which is generated from the
// source text. Only a running server shows their types.
func checkReference(t *testing.T, series map[string]float64, types map[string]string) {
	t.Helper()
	_, page, _ := strings.Cut(repositoryFile(t, "docs/metrics.md"), "\n## Servers\n")
	page, _, _ = strings.Cut(page, "\n## ")
	documented := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\| (\\w+) \\|(.*?)\\|").FindAllStringSubmatch(page, -1) {
		labels := regexp.MustCompile(`\w+`).FindAllString(row[3], -1)
		slices.Sort(labels)
		documented[row[1]] = fmt.Sprint(row[2], labels)
	}
	exported := map[string]string{}
	for s := range series {
		name, _, _ := strings.Cut(s, "{")
		if base := strings.TrimSuffix(name, "_count"); types[base] == "histogram" {
			name = base
		}
		var labels []string
		for _, l := range labelMatcher.FindAllStringSubmatch(s, -1) {
			labels = append(labels, l[1])
		}
		if strings.HasPrefix(name, "berth_") && types[name] != "" {
			exported[name] = fmt.Sprint(types[name], labels)
		}
	}
	for name, want := range exported {
		if got := documented[name]; got != want {
			t.Errorf("docs/metrics.md has %s as %q, want %q", name, got, want)
		}
	}
	for name := range documented {
		if exported[name] == "" {
			t.Errorf("docs/metrics.md has %s, which the server does not export", name)
		}
	}
}

// A server exports every series that the alert rules, the dashboard and the manual name.
func TestMonitoring_MetricsExist(t *testing.T) {
	nodetest.WithRoles(t, 1, func(c *raftnode.Config) { c.BackupAgeMax = time.Hour }, func(t *testing.T, c *nodetest.RoleCluster) {
		defer nodetest.PlaceKinds(t, c.Cluster, c.Dialer(c.Issue("m1", mtls.Profile{Role: role.Member}), "h2"), 1)()
		s := c.Servers[0]
		w := c.Caller(s, c.Issue("operator", mtls.Profile{Role: role.Operator})).HTTP()
		w.Do("PATCH", "/v1/kinds/k0", `{"rebalance":true}`).OK()
		time.Sleep(5 * time.Second) // the rebalancer has metrics after its first round
		series, types := nodetest.Scrape(t, w)
		checkReference(t, series, types)

		var dashboard any
		if err := json.Unmarshal([]byte(repositoryFile(t, "deploy/monitoring/dashboard.json")), &dashboard); err != nil {
			t.Fatal(err)
		}
		for name, text := range map[string]string{
			"the dashboard": fmt.Sprint(dashboard),
			"the rules":     repositoryFile(t, "deploy/monitoring/alerts.yml"),
			"the manual":    repositoryFile(t, "docs/alerts.md"),
		} {
			if unknown := unknownSeries(text, series); len(unknown) > 0 || !metricSelector.MatchString(text) {
				t.Errorf("%s: no metric is named, or these do not exist: %q", name, unknown)
			}
		}

		wrong := []string{"berth_lead", `berth_members{state="alive"}`, `berth_members{phase!="x"}`}
		if got := unknownSeries(strings.Join(wrong, " ")+` berth_members{job="x", state="live"}`, series); !slices.Equal(got, wrong) {
			t.Errorf("the check finds %q, want %q", got, wrong)
		}
	})
}

// Each alert has a section in the manual, and links to it.
func TestMonitoring_AlertsHaveSections(t *testing.T) {
	names := func(pattern, text string) (list []string) {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			list = append(list, strings.ToLower(m[1]))
		}
		return list
	}
	rules := repositoryFile(t, "deploy/monitoring/alerts.yml") + repositoryFile(t, "deploy/monitoring/service-alerts.yml")
	alerts, links := names(`- alert: (\w+)`, rules), names(`runbook_url: \S+/alerts\.md#(\w+)`, rules)
	sections := names(`(?m)^## (Berth\w+)$`, repositoryFile(t, "docs/alerts.md"))
	if len(alerts) == 0 || !slices.Equal(alerts, links) || !slices.Equal(alerts, sections) {
		t.Errorf("alerts:   %q\nlinks:    %q\nsections: %q", alerts, links, sections)
	}
}
