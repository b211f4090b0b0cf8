// Package compat checks that the working tree keeps the promise of docs/upgrading.md#what-keeps-working
// to the last release in releases.txt. It holds only tests, which `make compat` runs. They need Go, git,
// Node.js, that release's commit and what `make compattools` installs. To run one check:
//
//	go -C test/compat test -v -run 'Compat/(build|flags)'
//
// The tests import nothing from berth. They build both versions and observe them from outside.
// Most checks turn a version into a set of facts, such as "berth lookup takes -o", and fail if the
// release has a fact that the tree lacks. The release's source and programs are kept in berth-compat
// in the user's cache directory, and the tree's programs in .ci/cache/compat.
//
// A difference passes only if breaks.txt lists it, with its upgrade step in the changelog.
//
// # Programs
//
//   - api: apidiff finds no incompatible change in lookupclient and below, in raftnode.Open, or in the
//     types of placement, raftnode and internal packages that those expose. The modules in modules.txt
//     count too. Each must also build with the version of berth that its go.mod requires. That version
//     must include the last release, and `make modules` raises it to the last commit. A program with
//     the client and memberlist must build.
//   - proto: every message, field, enum value, RPC and HTTP binding is the same on the wire and in
//     JSON.
//   - flags: every command, alias, flag, variable and configuration key remains, has the same
//     default, and accepts the same values.
//   - output: the same command lines give the same exit statuses, error reasons and JSON fields, and
//     metrics keep their names, types and labels. Each version's client also runs against the
//     other's servers.
//   - chart: the Helm chart accepts and reads every value.
//   - libraries: services for berth-state, in Node.js and Python, pass their type checks and give the same
//     results. Instances of both versions take turns on one row in PostgreSQL, and fence each other.
//     The tree's also continue the frozen rows of every release. This check needs no build.
//   - jobs: the tree's services in Go, Node.js and Python finish the work in each release's frozen rows.
//     The frozen alarms wake the keys, each job and step of migration runs once, and each message arrives
//     once, also if its receipt is already stored. A crash counts as an attempt only for the only suspect,
//     an interrupted sweep is completed, and a finished one is not repeated.
//
// # Rolling upgrades
//
//   - upgrade: an upgrade, the rollback of one server and finalizing, all with TLS and under load, fail
//     no call, lose no acknowledged change or lease, and leave the servers with equal digests. It
//     starts from a new cluster, and from a frozen one at feature level 3. In the new cluster, a Go
//     service and agents with a Node.js service are upgraded too, and one instance of each is rolled back.
//     They use TLS, fail no request, and apply each write, job and message once.
//   - agent: agents and gateways of both versions serve one kind from one configuration file, with
//     the same hooks, headers, statuses and metrics, and hand keys over in both directions.
//   - service: the release's counter from the README, built with each version, forwards requests to the
//     other and continues its rows in table berth_state.
//   - peers: services of both versions call each other's peer routes, and continue each other's
//     values with a schema number.
//   - files: each version continues the other's contexts file and backup directory.
//   - records: each version reads the other's run records and history files.
//   - revocation: servers of both versions share their CRLs.
//
// Nothing here checks JSON fields that the command lines in testdata do not exercise, or Go
// declarations for other operating systems.
//
// # Stored data
//
// Package ../stored opens the data of every release. TestFreeze, which `make freeze` runs, adds that of
// the last one. docs/internals/contributing.md#making-a-release describes how to add a release.
package compat
