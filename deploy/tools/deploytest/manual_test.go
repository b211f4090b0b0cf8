//go:build linux

package deploytest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// manual returns the shell code blocks in a section of a page of the manual.
func manual(t *testing.T, page, heading string) []string {
	t.Helper()
	return samples(t, page, heading, "sh")
}

// samples is like manual, for the blocks in any language.
func samples(t *testing.T, page, heading, language string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository, "docs", page))
	check(t, err)
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, m := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, m[1])
	}
	if blocks == nil {
		t.Fatalf("%s has no %s block under %q", page, language, heading)
	}
	return blocks
}

// createSamples creates the Deployments tickets, with the manual's agents, and shop, with its reaper.
// It fails if their pods do not meet the namespace's security standard.
func createSamples(t *testing.T, flags string) {
	const shop = `apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}`
	template := strings.ReplaceAll("\n"+samples(t, "deploy.md", "The reaper in Kubernetes", "yaml")[0], "\n", "\n    ")
	cmd := kubectl("create --validate=strict --warnings-as-errors -f - " + flags)
	cmd.Stdin = strings.NewReader(samples(t, "deploy.md", "The agent in Kubernetes", "yaml")[0] + "---\n" + shop + template)
	must(t, cmd)
}
