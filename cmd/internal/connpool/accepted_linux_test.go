package connpool

import (
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestAcceptedInode(t *testing.T) {
	for network, address := range map[string]string{"tcp": "127.0.0.1:0", "unix": filepath.Join(t.TempDir(), "s")} {
		t.Run(network, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			listener, err := net.Listen(network, address)
			must(err)
			defer func() { _ = listener.Close() }()
			agent, err := net.Dial(network, listener.Addr().String())
			must(err)
			defer func() { _ = agent.Close() }()
			if got := AcceptedInode(agent); got != 0 {
				t.Errorf("got inode %d before Accept, want 0", got)
			}
			_, err = agent.Write([]byte("GET"))
			must(err)
			if !IsUnaccepted(agent) {
				t.Error("IsUnaccepted is false before Accept")
			}
			service, err := listener.Accept()
			must(err)
			if IsUnaccepted(agent) {
				t.Error("IsUnaccepted is true after Accept, for a request that is only unread")
			}
			defer func() { _ = service.Close() }()
			file, err := service.(interface{ File() (*os.File, error) }).File()
			must(err)
			defer func() { _ = file.Close() }()
			info, err := file.Stat()
			must(err)
			if got, want := uint64(AcceptedInode(agent)), info.Sys().(*syscall.Stat_t).Ino; got != want {
				t.Errorf("got inode %d, want %d", got, want)
			}
		})
	}
}
