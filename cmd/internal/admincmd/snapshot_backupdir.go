package admincmd

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// backupDir is the path of a directory that berth snapshot save --keep fills.
type backupDir string

// backupName matches TIME-CLUSTER.berth. The names sort by time.
var backupName = regexp.MustCompile(`^\d{8}T\d{6}\.\d{3}Z-(.+)\.berth$`)

const (
	backupTimeLayout = "20060102T150405.000Z"
	// partialPrefix starts the name of a backup that is being written. One that has not changed for
	// partialAgeMax was left by a killed process.
	partialPrefix = ".berth-saving-"
	partialAgeMax = time.Hour
)

func (d backupDir) pathFor(cluster string, now time.Time) string {
	return filepath.Join(string(d), now.UTC().Format(backupTimeLayout)+"-"+url.PathEscape(cluster)+".berth")
}

// createTemp creates the directory if necessary, and a file for the next backup. It first deletes
// abandoned files, which may have filled the disk.
func (d backupDir) createTemp() (*os.File, error) {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return nil, fmt.Errorf("--keep needs a directory: %w", err)
	}
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), partialPrefix) {
			continue
		}
		if about, err := e.Info(); err == nil && time.Since(about.ModTime()) > partialAgeMax {
			_ = os.Remove(filepath.Join(string(d), e.Name())) // the backup matters more
		}
	}
	return os.CreateTemp(string(d), partialPrefix+"*")
}

// names returns the names of the backups, oldest first.
func (d backupDir) names() (names []string, _ error) {
	entries, err := os.ReadDir(string(d))
	for _, e := range entries {
		if e.Type().IsRegular() && backupName.MatchString(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// newest returns the path of the newest backup.
func (d backupDir) newest() (string, error) {
	names, err := d.names()
	if err != nil {
		return "", err
	}
	if len(names) == 0 {
		return "", fmt.Errorf("%s is a directory, and has no backup of berth snapshot save --keep", d)
	}
	return filepath.Join(string(d), names[len(names)-1]), nil
}

// prune deletes the oldest backups of the cluster that saved belongs to, until keep are left. It
// returns the names of all remaining backups.
//
// It never deletes saved, even if the clock was set back. It keeps the backups of other clusters,
// because an empty cluster that replaced a lost one would otherwise delete them all.
func (d backupDir) prune(saved string, keep int) (left []string, _ error) {
	names, err := d.names()
	if err != nil {
		return nil, err
	}
	cluster := func(name string) string { return backupName.FindStringSubmatch(name)[1] }
	saved = filepath.Base(saved)
	for _, name := range slices.Backward(names) {
		if name != saved && cluster(name) == cluster(saved) {
			keep--
			if keep < 1 {
				err = errors.Join(err, removeIfExists(filepath.Join(string(d), name)))
				continue
			}
		}
		left = append(left, name)
	}
	slices.Reverse(left)
	return left, err
}
