package api_test

import (
	"os"
	"testing"

	"github.com/berth/berth/internal/scratch"
)

// TestMain keeps the files of the servers in memory if possible.
func TestMain(m *testing.M) { os.Exit(scratch.Tests(m)) }
