// Package compat checks that the working tree is compatible with every release in releases.txt, as
// docs/upgrading.md#what-keeps-working promises. It holds only tests, which `make compat` runs. They
// need Go, git, Node.js, the full history and what `make compattools` installs. To run one check:
//
//	go -C test/compat test -v -run 'Compat/(build|data)'
//
// The tests import nothing from berth. They build both versions and observe them from outside.
// Most checks turn a version into a set of facts, such as "berth lookup takes -o", and fail if the
// release has a fact that the tree lacks. The releases' sources and programs are kept in berth-compat
// in the user's cache directory, and the tree's programs in .ci/cache/compat. All versions build with
// the tree's hashicorp/raft.
//
// The checks in slowChecks, and behavior, use only the first and the last release that they cover.
// With TEST_LONG=1, as in `make verify-full`, they use all.
//
// # Checks
//
//   - api: apidiff finds no incompatible change in an importable package, or in an internal type
//     that one exposes. The modules in modules.txt count too. Each must also build with the version
//     of berth that its go.mod requires. That version must include the last release, and `make modules`
//     raises it to the last commit. A program with the client and memberlist must build.
//   - proto: every message, field, enum value, RPC and HTTP binding is the same on the wire and in
//     JSON.
//   - flags: every command, alias, flag, variable and configuration key remains, has the same
//     default, and accepts the same values.
//   - chart: the Helm chart accepts and reads every value.
//   - pipeline: the release's calls and call groups work on the pipeline of a cluster with both
//     versions.
//   - output: the same command lines give the same exit statuses, error reasons and JSON fields, and
//     metrics keep their names, types and labels. Each version's client also runs against the
//     other's servers.
//   - data: the tree reads the same state from a snapshot file, and from the data directories of
//     three killed servers. These must hold every kind of record.
//   - upgrade: a rolling upgrade, a rollback and finalizing, all under load, fail no call, lose no
//     acknowledged change or lease, and leave the servers with equal digests.
//   - roles: the same holds while a cluster moves to roles, which are enforced afterwards.
//   - cordon: in a cluster of both versions, cordons and lingering evict nothing, and the lingering
//     member gets no new placement.
//   - agent: agents and gateways of both versions serve one kind from one configuration file, with
//     the same hooks, headers, statuses and metrics, and hand keys over in both directions.
//   - files: each version continues the other's contexts file and backup directory.
//   - rendering: every field that the release's chart renders keeps its value.
//   - records: each version reads the other's run records and history files.
//   - revocation: servers of both versions share their CRLs.
//   - service: the README's counter of 0.5.0, built with each version, forwards requests to the other
//     and continues its rows in table berth_state.
//   - state: the release's programs in testdata/state give the same results, with the settings that
//     the upgrade notes name.
//   - peers: services of both versions call each other's peer routes, and continue each other's
//     values with a schema number.
//   - faultapp: berth fault app passes that counter with the same JSON fields, and the tree checks
//     the release's run again.
//   - events: berth events works during an upgrade, after a crash of all servers and after a rollback.
//     Each version continues the other's file events.
//   - libraries: services for berth-state, in Node.js and Python, pass their type checks and give the same
//     results. Instances of both versions take turns on one row in PostgreSQL, and fence each other.
//     This check needs no build.
//   - strict: berth status --strict accepts a short lease.
//   - routers: the last release's own external tests of httproute and grpcroute pass.
//   - behavior: in each situation of situations_test.go, the agent gets right whatever the agent of
//     any release did: the clients' responses, the saved state and the exit status. The flag
//     -situations.seed generates other situations. A situation can require facts that no release has,
//     and a difference names the priority that wins: see the type conflict.
//
// A difference is tolerated only with the wrong result that it corrects: see the type tolerated.
//
// Nothing here checks JSON fields that the command lines in testdata do not exercise, or Go
// declarations for other operating systems.
//
// docs/internals/contributing.md#making-a-release describes how to add a release.
package compat
