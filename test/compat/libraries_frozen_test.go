package compat

import (
	"path/filepath"
	"testing"
)

// This file writes and reads the frozen rows of berth-state. The check libraries reads them, and not
// package stored, because they need PostgreSQL, Node.js and Python.

const libraryRowsFile = "berth-state.sql"

func writeFrozenRows(s *cartService) {
	owner := cartOwner{s, s.runtime + "%2F%C3%A4", firstEpoch + 1}
	owner.want("add", "thé🍵", "thé🍵")
	owner.want("note", "gift", "gift")

	owner.key = s.runtime + "-deleted"
	owner.want("add", "tea", "tea")
	owner.want("delete", "", "")
}

// checkFrozenRows lets each service continue the rows that each release's services have written.
func checkFrozenRows(t *testing.T, server *postgres, tree libraries) {
	files := glob(t, frozenPath("*", libraryRowsFile))
	if len(files) == 0 {
		t.Fatalf("no release has a file %s", libraryRowsFile)
	}
	for _, file := range files {
		release := filepath.Base(filepath.Dir(file))
		t.Run(release, func(t *testing.T) {
			database := server.newDatabase(release)
			server.query(release, string(read(t, file)))
			services := tree.startServices(t, database)
			for _, writer := range services {
				key := writer.runtime + "%2F%C3%A4"
				cartOwner{writer, key, firstEpoch}.want("get", "", "error: state") // the stored epoch fences it
				for _, reader := range services {
					cartOwner{reader, key, firstEpoch + 2}.want("get", "", "thé🍵")
					cartOwner{reader, writer.runtime + "-deleted", firstEpoch + 2}.want("get", "", "")
				}
				cartOwner{writer, key, firstEpoch + 2}.want("note", "wrap", "gift wrap")
			}
		})
	}
}
