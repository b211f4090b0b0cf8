// Package stored tests that the data of every release opens whole. It builds no release, and needs no
// database.
//
// testdata has a directory for each release in ../compat/releases.txt, which `make freeze` wrote with
// that release's own programs. Never change or delete one: if a test fails here, fix the product.
//
// A directory's data.tar.zst has the following, as far as the release could write it:
//
//	s1, s2, s3     the data directories of three killed servers. Each snapshot, and each log after it, has
//	               every kind of record, and each journal has entries that the log file lacks.
//	saved.berth    a backup of that cluster
//	revoked        the certificates that the cluster has revoked, with a list or by removing their server
//	single/s1      a single server, whose history and events are older than its snapshot
//	jobs/s1        the server that has the alarms for jobs.sql
//	config         the file of contexts
//	history.jsonl  the history of a run of berth fault app
//	rows.json      the rows of sqlstate, with a schema number, receipts and the table's ID
//	views.json     what the release printed about these files. Today's berth must print the same values.
//	schemas.json   the fields of the log and the snapshot, so that `make freeze` can tell which are new
//
// Other packages test the files beside the archive:
//
//	founding-level   raftnode/internal/consensus/storage
//	revocations      the same package
//	run.member       internal/runrecord
//	berth-state.sql  test/compat, because berth-state needs PostgreSQL, Node.js and Python
//	jobs.sql         test/compat too. It has the rows of services in Go, Node.js and Python, with steps of
//	                 migration, waiting and failed jobs, pending messages, receipts, a floor and the table's ID.
//	                 It also has jobs that a crash has interrupted, and the marks of finished and unfinished sweeps.
//	init.zip         cmd/berth. It is the directory in which berth init has run. Its keys protect nothing.
package stored
