// Package contract implements [placement.Activator], [placement.Locker] and [placement.Storage]
// with a berth cluster, for use in adapters for actor frameworks.
//
//	activator := contract.NewActivator(client)                       // placement.Activator
//	storage, err := contract.NewStorage(client, contract.Config{})   // placement.Locker and placement.Storage
//
// Prefer an [Activator], which lets the cluster choose owners. Ensure calls Client.Place, End calls
// Client.Remove, and hosting processes join with Client.Join. All of berth's guarantees apply.
//
// A [Storage] is for frameworks that choose owners themselves and need only a store. These owners
// have not joined as members and hold no member lease, so berth cannot guarantee that an activation
// has stopped before its identity becomes free. It does guarantee that a lock has one holder, that
// each lock permits one store, and that a stored activation outlives the process that stored it by
// at most one lease.
//
// # Goroutines
//
// A Storage runs one goroutine per stored activation, until the activation is removed or lost, and
// one that checks their leases for expiry. Close stops them and waits for them.
package contract
