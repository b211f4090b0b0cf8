package switchnet

import "fmt"

// UnavailableError reports a requirement that the machine or the user does not meet.
type UnavailableError struct {
	// Need is what is missing, and Next is the suggested remedy.
	Need, Next string
	Err        error
	device     bool // the TAP device is what is missing
}

// Error names the requirement, the system's error and the remedy.
func (e *UnavailableError) Error() string {
	return fmt.Sprintf("a network of namespaces needs %s: %v; %s", e.Need, e.Err, e.Next)
}

// Unwrap returns the system's error.
func (e *UnavailableError) Unwrap() error { return e.Err }

// LinkError reports a link fault that a network without TAP devices cannot produce.
type LinkError struct{ Link Link }

// Error names the link and the requirement.
func (e *LinkError) Error() string {
	return fmt.Sprintf("cannot apply link %+v: a veth network can only cut links; other faults need TAP devices (/dev/net/tun)", e.Link)
}
