package switchnet

import (
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

const device = "eth0"

// openDevice creates a TAP device in the calling thread's namespace. The device exists until the
// file is closed.
func openDevice() (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, &UnavailableError{
			Need:   "/dev/net/tun",
			Next:   "load the tun module (modprobe tun) and run as root, or run only tier 2 scenarios",
			Err:    err,
			device: true,
		}
	}
	req, err := unix.NewIfreq(device)
	if err == nil {
		req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, &UnavailableError{Need: "a TAP device", Next: "run as root, or run only tier 2 scenarios", Err: err, device: true}
	}
	// Create the File only now. The poller never gets events for a descriptor that was registered
	// before it had a device.
	return os.NewFile(uintptr(fd), "/dev/net/tun"), nil
}

// configure assigns the addresses of the device in the calling thread's namespace, brings it and
// the loopback device up, and adds ARP entries for all other hosts.
func configure(host, hosts int) error {
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(s) }()
	own := address(host)
	for _, step := range []struct {
		what    string
		device  string
		request uint
		set     func(*unix.Ifreq) error
	}{
		{"hardware address", device, unix.SIOCSIFHWADDR, func(r *unix.Ifreq) error { setHardware(r, macAddress(host)); return nil }},
		{"address", device, unix.SIOCSIFADDR, func(r *unix.Ifreq) error { return r.SetInet4Addr(own[:]) }},
		{"netmask", device, unix.SIOCSIFNETMASK, func(r *unix.Ifreq) error { return r.SetInet4Addr([]byte{255, 255, 255, 0}) }},
		{"running", device, unix.SIOCSIFFLAGS, up},
		{"running", "lo", unix.SIOCSIFFLAGS, up},
	} {
		req, err := unix.NewIfreq(step.device)
		if err == nil {
			err = step.set(req)
		}
		if err == nil {
			err = unix.IoctlIfreq(s, step.request, req)
		}
		if err != nil {
			return fmt.Errorf("configure %s of %s: %w", step.what, step.device, err)
		}
	}
	for other := range hosts {
		if other != host {
			if err := addARPEntry(s, other); err != nil {
				return fmt.Errorf("add the ARP entry for host %d: %w", other, err)
			}
		}
	}
	return nil
}

func up(r *unix.Ifreq) error {
	r.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	return nil
}

// rawRequest has the layout of a struct ifreq that holds an address.
type rawRequest struct {
	name   [unix.IFNAMSIZ]byte
	family uint16
	data   [22]byte
}

// setHardware stores an Ethernet address in r.
func setHardware(r *unix.Ifreq, a [6]byte) {
	raw := (*rawRequest)(unsafe.Pointer(r))
	raw.family = unix.ARPHRD_ETHER
	copy(raw.data[:], a[:])
}

// arpRequest is struct arpreq.
type arpRequest struct {
	protocol, hardware unix.RawSockaddr
	flags              int32
	netmask            unix.RawSockaddr
	device             [unix.IFNAMSIZ]byte
}

// addARPEntry adds a permanent ARP entry for a host. Without ARP requests, a cut link drops packets
// silently instead of reporting an unreachable host.
func addARPEntry(socket, host int) error {
	var r arpRequest
	r.protocol.Family = unix.AF_INET
	a, h := address(host), macAddress(host)
	for i, b := range a {
		setByte(&r.protocol, 2+i, b) // after the port
	}
	r.hardware.Family = unix.ARPHRD_ETHER
	for i, b := range h {
		setByte(&r.hardware, i, b)
	}
	r.flags = atfCom | atfPerm
	copy(r.device[:], device)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(socket), unix.SIOCSARP, uintptr(unsafe.Pointer(&r))); errno != 0 {
		return errno
	}
	return nil
}

// ARP entry flags: complete and permanent.
const (
	atfCom  = 0x02
	atfPerm = 0x04
)

// setByte sets a byte of a socket address, whose element type is signed on some architectures and
// unsigned on others.
func setByte(a *unix.RawSockaddr, i int, b byte) {
	*(*byte)(unsafe.Pointer(&a.Data[i])) = b
}
