package rafttransport_test

import (
	"os"
	"testing"

	"github.com/berth/berth/internal/scratch"
)

// TestMain keeps the servers' files in memory where possible.
func TestMain(m *testing.M) { os.Exit(scratch.Tests(m)) }
