package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"
)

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
	v := Version{Version: "devel", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return v
	}
	if info.Main.Version != "" && info.Main.Version != "(devel)" {
		v.Version = info.Main.Version
	}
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

// String returns the version as one line of text.
func (v Version) String() string {
	more := ""
	if v.Revision != "" {
		more = fmt.Sprintf(" (%s, %s)", v.Revision[:min(12, len(v.Revision))], v.Time)
	}
	return fmt.Sprintf("berth %s%s, %s %s", v.Version, more, v.Go, v.Platform)
}
