//go:build system && linux

package main

import (
	"testing"

	"github.com/berth/berth/internal/proctest"
)

func TestThreeProcesses_PostgreSQL(t *testing.T) {
	testThreeProcesses(t, "-postgres", proctest.StartPostgres(t))
}
