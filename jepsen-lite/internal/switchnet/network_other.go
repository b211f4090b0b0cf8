//go:build !linux

package switchnet

import (
	"context"
	"errors"
	"net"
	"runtime"
)

// Network and Host are implemented only on Linux.
type (
	Network struct{}
	Host    struct{}
)

// Open always returns an [*UnavailableError].
func Open(Kind, []string, uint64) (*Network, error) {
	return nil, &UnavailableError{Need: "Linux", Next: "tier 2 scenarios do not need it", Err: errors.New("this is " + runtime.GOOS)}
}

// Host returns nil.
func (*Network) Host(string) *Host { return nil }

// Change returns [errors.ErrUnsupported].
func (*Network) Change(func(from, to string, l *Link)) error { return errors.ErrUnsupported }

// Shapes returns false.
func (*Network) Shapes() bool { return false }

// Counts returns zeros.
func (*Network) Counts() Counts { return Counts{} }

// Close does nothing.
func (*Network) Close() error { return nil }

// Name returns "".
func (*Host) Name() string { return "" }

// Address returns "".
func (*Host) Address() string { return "" }

// Do returns [errors.ErrUnsupported].
func (*Host) Do(func() error) error { return errors.ErrUnsupported }

// Dial returns [errors.ErrUnsupported].
func (*Host) Dial(context.Context, string, string) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}

// SetResolver returns [errors.ErrUnsupported].
func (*Host) SetResolver(string) error { return errors.ErrUnsupported }
