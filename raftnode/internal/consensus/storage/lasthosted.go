package storage

import (
	"encoding/json"
	"os"
	"time"
)

const lastHostedFile = "last-hosted"

// LoadLastHosted returns the times of [Dir.SaveLastHosted], or nil if they cannot be read.
func (d *Dir) LoadLastHosted() (times map[string]time.Time) {
	b, err := os.ReadFile(d.file(lastHostedFile))
	if err != nil || json.Unmarshal(b, &times) != nil {
		return nil
	}
	return times
}

// SaveLastHosted records when a member of each kind last ended.
func (d *Dir) SaveLastHosted(times map[string]time.Time) error {
	b, err := json.Marshal(times)
	if err != nil {
		return err
	}
	return d.writeFile(lastHostedFile, b)
}
