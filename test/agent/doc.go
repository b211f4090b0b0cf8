// Package agent contains only tests. They run berth agent as its users do: in real processes, with
// real servers, behind nginx, and in front of the examples and of the services in this directory.
// They need root on Linux. `make test-system` installs what else they need, and runs them.
package agent
