package storage

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// foundingLevelFile is separate from the identity, in which earlier versions reject unknown fields.
const foundingLevelFile = "founding-level"

// LoadFoundingLevel returns the level of [Dir.SaveFoundingLevel], or zero if it cannot be read.
func (d *Dir) LoadFoundingLevel() uint32 {
	b, err := os.ReadFile(d.file(foundingLevelFile))
	if err != nil {
		return 0
	}
	level, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 32)
	if err != nil {
		return 0
	}
	return uint32(level)
}

// SaveFoundingLevel records the feature level of the version with which the server forms its cluster.
func (d *Dir) SaveFoundingLevel(level uint32) error {
	return d.writeFile(foundingLevelFile, fmt.Appendln(nil, level))
}
