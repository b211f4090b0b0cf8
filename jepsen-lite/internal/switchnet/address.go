package switchnet

import "fmt"

// HostsMax is the maximum number of hosts in a network.
const HostsMax = 64

// address returns the IPv4 address of a host. Host 0 has 10.99.0.1.
func address(host int) [4]byte { return [4]byte{10, 99, 0, byte(host + 1)} }

func addressString(host int) string {
	a := address(host)
	return fmt.Sprintf("%d.%d.%d.%d", a[0], a[1], a[2], a[3])
}

// macAddress returns the locally administered MAC address of a host. Its last byte identifies the
// host.
func macAddress(host int) [6]byte { return [6]byte{0x02, 'b', 'e', 'r', 't', byte(host + 1)} }

// destination returns the host to which a frame is addressed. It returns false for broadcasts,
// which are not needed because the hosts have static ARP entries.
func destination(data []byte, hosts int) (int, bool) {
	if len(data) < frameHeaderBytes {
		return 0, false
	}
	host := int(data[5]) - 1
	return host, host >= 0 && host < hosts && [6]byte(data[:6]) == macAddress(host)
}
