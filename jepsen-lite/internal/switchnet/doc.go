// Package switchnet simulates a network of hosts on one machine. Each host is a network namespace
// with a TAP device, and a switch in this process connects the devices. The switch can delay, drop,
// duplicate, reorder and rate-limit frames, or cut a link, separately for each direction between
// each pair of hosts. It needs no external tool, queueing discipline or packet filter, and does not
// touch the machine's own network.
//
// If TAP devices are unavailable, veth pairs and a kernel bridge in a private namespace connect the
// hosts. An nf_tables filter, configured over netlink, then cuts links atomically and per
// direction. Any other link fault is rejected with a [LinkError].
//
// The namespaces are anonymous, so nothing can be left behind. They and their devices exist only
// while this process holds them open or a process runs in them. Processes that package procs starts
// through [Host.Do] die with this process.
//
// The hosts have static ARP entries for each other. A cut link is therefore silent, as in a routed
// network: the sender gets neither a response nor an error.
//
// The package needs Linux, permission to create network namespaces, and either /dev/net/tun or a
// kernel with bridge, veth and nf_tables, such as Debian's. [Open] reports what is missing.
//
// Until [Network.Close], each host has a goroutine locked to a thread in its namespace. The switch
// has one goroutine for each device and one for delayed frames.
package switchnet
