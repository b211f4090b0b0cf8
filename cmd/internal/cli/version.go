package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
)

// lastRelease is the newest release in the changelog.
const lastRelease = "v0.15.0"

// Version describes the build of a berth binary.
type Version struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"`
	Modified bool   `json:"modified,omitempty"`
	Time     string `json:"time,omitempty"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// BuildVersion returns the version of the running binary.
func BuildVersion() Version {
	v := Version{Version: versionOf(""), Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return v
	}
	v.Version = versionOf(info.Main.Version)
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			v.Revision = s.Value
		case "vcs.modified":
			v.Modified = s.Value == "true"
		case "vcs.time":
			v.Time = s.Value
		}
	}
	return v
}

// versionOf returns the version to show for one that Go has recorded. If Go found no tag, that is the
// last release, with the commit as build metadata.
func versionOf(recorded string) string {
	if recorded == "" || recorded == "(devel)" {
		return lastRelease + "+devel"
	}
	if rest, untagged := strings.CutPrefix(recorded, "v0.0.0-"); untagged {
		_, commit, _ := strings.Cut(rest, "-") // after the time
		return lastRelease + "+" + strings.Replace(commit, "+dirty", ".dirty", 1)
	}
	return recorded
}

// String returns the version as one line of text.
func (v Version) String() string {
	more := ""
	if v.Revision != "" {
		more = fmt.Sprintf(" (%s, %s)", v.Revision[:min(12, len(v.Revision))], v.Time)
	}
	return fmt.Sprintf("berth %s%s, %s %s", v.Version, more, v.Go, v.Platform)
}
