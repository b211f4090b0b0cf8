package switchnet

// Kind selects how the hosts of a [Network] are connected.
type Kind string

// The kinds of network.
const (
	// TAP uses TAP devices and a switch in this process. It supports every fault in [Link].
	TAP Kind = "tap"
	// Veth uses veth pairs and a kernel bridge. It can only cut links.
	Veth Kind = "veth"
)
