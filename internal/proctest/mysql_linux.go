package proctest

// MariaDB is Debian's server, which is not on the PATH of most users.
const MariaDB = "/usr/sbin/mariadbd"

// MySQLCommand returns the command line of a server or an installer of MySQL or MariaDB. It reads no
// configuration file, and keeps all its files in dir.
//
// That includes its temporary tables. A server that starts deletes all such tables in its directory for
// temporary files, so in a shared one it would fail the statements of other tests.
func MySQLCommand(program, dir string, options ...string) []string {
	return append([]string{program, "--no-defaults", "--datadir=" + dir, "--tmpdir=" + dir}, options...)
}
