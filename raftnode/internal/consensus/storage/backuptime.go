package storage

import (
	"bytes"
	"os"
	"time"
)

const backupTimeFile = "last-backup"

// LoadBackupTime returns the time of [Dir.SaveBackupTime], or the zero time if it cannot be read.
func (d *Dir) LoadBackupTime() time.Time {
	var t time.Time
	b, err := os.ReadFile(d.file(backupTimeFile))
	if err != nil || t.UnmarshalText(bytes.TrimSpace(b)) != nil {
		return time.Time{}
	}
	return t
}

// SaveBackupTime records when the server last sent a backup.
func (d *Dir) SaveBackupTime(t time.Time) error {
	return d.writeFile(backupTimeFile, []byte(t.UTC().Format(time.RFC3339Nano)+"\n"))
}
