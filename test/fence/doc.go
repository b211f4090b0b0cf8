// Package fence contains only tests. They run the functions, SQL statements and Lua script of
// lookupclient/fence against real databases: SQLite, and private PostgreSQL and Redis servers that the
// tests start in a temporary directory and reach over Unix sockets.
package fence
