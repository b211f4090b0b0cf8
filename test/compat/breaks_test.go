package compat

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// This file reads the list of intended breaks, whose format breaks.txt explains.

const breaksFile = "breaks.txt"

// listedChecks are the checks whose differences can be intended.
var listedChecks = []string{"api", "proto", "flags", "output", "chart", "agent", "files"}

// intended is the list of TestCompat's run.
var intended breakList

type breakList []*intendedBreak

type intendedBreak struct {
	line, step, check string
	pattern           *regexp.Regexp
	hasMatched        atomic.Bool
}

func loadBreaks(t *testing.T) breakList {
	list, err := parseBreaks(string(read(t, breaksFile)))
	must(t, err)
	return list
}

func parseBreaks(text string) (list breakList, _ error) {
	step := ""
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		check, rest, _ := strings.Cut(line, ": ")
		switch {
		case check == "step":
			step = rest
		case !slices.Contains(listedChecks, check):
			return nil, fmt.Errorf(`%s: %q: must begin with "step" or one of %q, and a colon`, breaksFile, line, listedChecks)
		case step == "":
			return nil, fmt.Errorf(`%s: %q: must follow a line "step: TITLE"`, breaksFile, line)
		default:
			pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(rest), `\*`, ".*") + "$"
			list = append(list, &intendedBreak{line: line, step: step, check: check, pattern: regexp.MustCompile(pattern)})
		}
	}
	return list, nil
}

// unlisted returns the differences that no entry matches, each as a line for the list.
func (l breakList) unlisted(check string, differences []string) (lines []string) {
	for _, difference := range differences {
		isListed := false
		for _, b := range l {
			if b.check == check && b.pattern.MatchString(difference) {
				b.hasMatched.Store(true)
				isListed = true
			}
		}
		if !isListed {
			lines = append(lines, check+": "+difference)
		}
	}
	return lines
}

// unmatched returns the entries of a check that have matched no difference so far.
func (l breakList) unmatched(check string) (lines []string) {
	for _, b := range l {
		if b.check == check && !b.hasMatched.Load() {
			lines = append(lines, b.line)
		}
	}
	return lines
}

// stepTitle matches an item of an ordered list that begins with a bold title.
var stepTitle = regexp.MustCompile(`(?m)^\d+\. \*\*(.+?)\*\*`)

// missingSteps returns the titles that are no upgrade step of the next release.
func (l breakList) missingSteps(changelog string) (missing []string) {
	written := map[string]bool{}
	steps := section(section(changelog, "## ", "Unreleased"), "### ", "Upgrade steps")
	for _, match := range stepTitle.FindAllStringSubmatch(steps, -1) {
		written[match[1]] = true
	}
	for _, b := range l {
		if !written[b.step] && !slices.Contains(missing, b.step) {
			missing = append(missing, b.step)
		}
	}
	return missing
}

// section returns the text below a heading, up to the next heading with the same marker.
func section(markdown, marker, title string) string {
	_, text, _ := strings.Cut(markdown, "\n"+marker+title+"\n")
	text, _, _ = strings.Cut(text, "\n"+marker)
	return text
}

// reportDifferences fails the test unless each difference is an intended break.
func reportDifferences(t *testing.T, check, what string, differences []string) {
	t.Helper()
	if lines := intended.unlisted(check, differences); len(lines) > 0 {
		t.Errorf("%s: the tree differs from the release. Fix each, or list it in %s with its upgrade step:\n%s",
			what, breaksFile, strings.Join(lines, "\n"))
	}
}

func TestBreaks_HaveUpgradeSteps(t *testing.T) {
	changelog := read(t, filepath.Join(repository, "CHANGELOG.md"))
	for _, title := range loadBreaks(t).missingSteps(string(changelog)) {
		t.Errorf("%s names the upgrade step %q, which CHANGELOG.md lacks under Unreleased", breaksFile, title)
	}
}

func TestBreakList(t *testing.T) {
	const sample = `# A comment.
step: Rename it.
flags: berth a: --old *
=== berth a: --old accepts 1
===
## Unreleased

### Upgrade steps

1. **Rename it.** Or it fails.

### Changes
`
	report := func(_, edited string) string {
		parts := strings.Split(edited, "===")
		list, err := parseBreaks(parts[0])
		if err != nil {
			return err.Error()
		}
		unlisted := list.unlisted("flags", []string{strings.TrimSpace(parts[1])})
		return strings.Join(slices.Concat(unlisted, list.unmatched("flags"), list.missingSteps(parts[2])), "\n")
	}
	testEdits(t, sample, []edit{
		{"accepts 1", "accepts 2", ""},
		{"--old accepts", "--other accepts", "flags: berth a: --other accepts 1"},
		{"--old *", "--old", "flags: berth a: --old accepts 1"},
		{"flags: ", "output: ", "flags: berth a: --old accepts 1"},
		{"flags: ", "flags: berth b: *\nflags: ", "flags: berth b: *"},
		{"flags: ", "flag: ", "must begin with"},
		{"step: Rename it.", "", "must follow"},
		{"**Rename it.**", "**Move it.**", "Rename it."},
		{"## Unreleased", "## Unreleased\n\n## 1.0.0", "Rename it."},
		{"1. **", "### More\n\n1. **", "Rename it."},
	}, report)
}
