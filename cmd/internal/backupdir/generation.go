package backupdir

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// restoredPrefix starts the name of an empty file that records a restore. The generation follows.
const restoredPrefix = ".berth-restored-"

// Of returns the directory of a snapshot file, followed by that of path if it is a link. A pipe
// has none.
func Of(path string) []Dir {
	target, err := filepath.EvalSymlinks(path)
	if err != nil || !isRegular(target) {
		return nil
	}
	return slices.Compact([]Dir{Dir(filepath.Dir(target)), Dir(filepath.Dir(path))})
}

func isRegular(path string) bool {
	about, err := os.Stat(path)
	return err == nil && about.Mode().IsRegular()
}

// HighestGeneration returns the highest generation of the snapshots and the recorded restores in d,
// and the file that has it. It skips what it cannot read.
func (d Dir) HighestGeneration() (highest uint16, path string) {
	entries, _ := os.ReadDir(string(d))
	for _, e := range entries {
		if generation := d.generationOf(e.Name()); generation > highest {
			highest, path = generation, d.path(e.Name())
		}
	}
	return highest, path
}

// generationOf returns the generation that a file shows, or zero.
func (d Dir) generationOf(name string) uint16 {
	if number, ok := strings.CutPrefix(name, restoredPrefix); ok {
		if generation, err := strconv.ParseUint(number, 10, 16); err == nil {
			return uint16(generation)
		}
	}
	if !snapshotName.MatchString(name) {
		return 0
	}
	if !isRegular(d.path(name)) {
		return 0 // reading a pipe would block
	}
	h, _ := d.header(name)
	return h.Generation
}

// RecordRestore records that a generation is taken, before its cluster has saved a backup.
func (d Dir) RecordRestore(generation uint16) error {
	// O_EXCL follows no link, which matters if root restores from another user's directory.
	f, err := os.OpenFile(d.path(fmt.Sprint(restoredPrefix, generation)), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_ = f.Close()
	return d.Sync()
}
