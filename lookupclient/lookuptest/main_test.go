package lookuptest_test

import (
	"os"
	"testing"

	"github.com/berth/berth/internal/scratch"
)

// TestMain puts the servers' files on a memory file system if one is available.
func TestMain(m *testing.M) { os.Exit(scratch.Tests(m)) }
