package proctest

// MariaDB is Debian's server, which is not on the PATH of most users.
const MariaDB = "/usr/sbin/mariadbd"

// MySQLCommand returns the command line of a server or an installer of MySQL or MariaDB. It reads no
// configuration file, and keeps all its files in dir.
//
// The temporary tables are in dir too. When a server starts, it deletes all temporary tables in its directory
// for temporary files. If tests shared that directory, one test's server would make another test's statements
// fail.
func MySQLCommand(program, dir string, options ...string) []string {
	return append([]string{program, "--no-defaults", "--datadir=" + dir, "--tmpdir=" + dir}, options...)
}
