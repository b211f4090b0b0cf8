//go:build !race

package underrace

// On reports whether the race detector is enabled.
const On = false
