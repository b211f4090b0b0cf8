// Package database contains only tests. They run packages lookupclient/fence and lookupclient/sqlstate,
// and the manual's recipes, against real databases: SQLite, and private PostgreSQL, MariaDB and Redis
// servers that the tests start in a temporary directory. The recipes for restores also run berth itself.
package database
