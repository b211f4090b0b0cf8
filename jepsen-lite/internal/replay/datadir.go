package replay

import "github.com/berth/berth/raftnode"

// FromDataDir reads the log from the data directory of a stopped server. It returns the errors of
// [raftnode.ReadLog].
func FromDataDir(path string) ([]Entry, error) {
	var entries []Entry
	err := raftnode.ReadLog(path, func(e raftnode.LogEntry) error {
		entries = append(entries, Entry{Index: e.Index, Term: e.Term, Command: e.Command})
		return nil
	})
	return entries, err
}
