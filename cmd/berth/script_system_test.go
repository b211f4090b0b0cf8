//go:build system && linux

package main

import "testing"

// TestSystemScripts runs the scripts that mount file systems or drop capabilities.
func TestSystemScripts(t *testing.T) {
	runScripts(t, "testdata/system")
}
