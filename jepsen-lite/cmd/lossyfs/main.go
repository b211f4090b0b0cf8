// Command lossyfs serves a file system that can simulate power loss. Package jepsen-lite/internal/lossyfs
// starts it in a private mount namespace and sends it requests on standard input. It is not meant
// to be run directly: the fault tests use it to discard the writes that a server has not synced.
package main

import (
	"fmt"
	"os"

	"github.com/berth/berth/jepsen-lite/internal/lossyfs"
)

func main() {
	if err := lossyfs.Serve(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "lossyfs:", err)
		os.Exit(1)
	}
}
