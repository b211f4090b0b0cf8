package lookupclient

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/berth/berth/internal/typed"
)

// serverAddresses returns Config.Servers as host:port, without blank entries.
func (c Config) serverAddresses() (addresses []string, err error) {
	for _, s := range c.Servers {
		address, wantsTLS, parseErr := typed.ParseAddress(s)
		host, port, splitErr := net.SplitHostPort(address)
		switch {
		case strings.TrimSpace(s) == "":
		case parseErr != nil || splitErr != nil || host == "" || port == "" || strings.Contains(host, " "):
			err = errors.Join(err, errServerForm(s))
		case wantsTLS && c.TLS == (TLSFiles{}):
			err = errors.Join(err, fmt.Errorf("config: Servers %q: https:// needs TLS: set a certificate, its key and the CA", s))
		default:
			addresses = append(addresses, address)
		}
	}
	if err == nil && len(addresses) == 0 {
		err = errServerForm(strings.Join(c.Servers, ","))
	}
	return addresses, err
}

func errServerForm(s string) error {
	return fmt.Errorf("config: Servers %q: want host:port, the gRPC address of a server", s)
}
