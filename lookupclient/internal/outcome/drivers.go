package outcome

import (
	"errors"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// conflicts are prefixes of the codes of rejections that a retry may overcome.
var conflicts = []string{
	"40001", "40P01", // serialization failure, deadlock
	"HY000 1020", // MariaDB: the row has changed since the snapshot
	"sqlite database is locked", "sqlite database table is locked",
}

// rejections are prefixes of the other codes that prove a rollback. A shutdown, an I/O error or a
// proxy's error can follow the commit, so those are missing.
var rejections = []string{
	"0A", "22", "23", "44", "54", // unsupported, invalid data, constraint, check option, limit
	"25", "28", "3D", "3F", "42", // read-only, not permitted, no such object
	"45", "P0", // raised by a trigger
	"53300", "55P03", "57014", // too many connections, lock timeout, statement timeout
	"HY000 1114", "HY000 1205", "HY000 1290", "HY000 1836", "HY000 3819", // MySQL: full, lock timeout, read-only, check
	"sqlite constraint failed", "sqlite attempt to write a readonly", "sqlite database or disk is full", "sqlite SQL logic error",
}

// disconnects are prefixes of the codes with which a database closes a connection.
var disconnects = []string{
	"08", "57P01", "57P02", "57P05", // connection failure, shutdown, crash, idle timeout
	"70100 1927", "HY000 4031", // MariaDB: connection killed; MySQL: idle timeout
}

// readOnly has the codes of a server that accepts no writes.
var readOnly = []string{"25006", "HY000 1290", "HY000 1836"}

// IsReadOnly reports whether a connection leads to a server that accepts no writes, as after a switchover.
func IsReadOnly(err error) bool { return hasCode(err, readOnly) }

// IsDuplicate reports whether PostgreSQL has rejected a table, a type or a key because it exists.
func IsDuplicate(err error) bool { return hasCode(err, []string{"42P07", "42710", "23505"}) }

// IsDenied reports whether PostgreSQL has rejected a statement because the role lacks a privilege.
func IsDenied(err error) bool { return hasCode(err, []string{"42501"}) }

// IsMissingTable reports whether PostgreSQL has not found a table.
func IsMissingTable(err error) bool { return hasCode(err, []string{"42P01"}) }

// IsResponse reports whether err has come from a database, and not from its driver or the network.
func IsResponse(err error) bool { return hasCode(err, []string{""}) }

// IsDisconnect reports whether a statement may have failed only because its connection is broken.
// Drivers share no error for that, so every error counts that is not a database's response.
func IsDisconnect(err error) bool {
	return err != nil && !IsRejection(err) && (!IsResponse(err) || hasCode(err, disconnects))
}

// IsConflict reports whether a statement was rejected only because of a concurrent one.
func IsConflict(err error) bool { return hasCode(err, conflicts) }

// IsRejection reports whether a statement or commit, which was sent at most once, has had no effect.
func IsRejection(err error) bool {
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		return true
	}
	return IsConflict(err) || hasCode(err, rejections)
}

func hasCode(err error, prefixes []string) bool {
	for ; err != nil; err = errors.Unwrap(err) {
		if code := codeOf(err); code != "" {
			return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(code, p) })
		}
	}
	return false
}

// codeOf returns PostgreSQL's SQLSTATE, MySQL's with the error number, or SQLite's message. It
// returns "" if err is not a database's response.
func codeOf(err error) string {
	if e, ok := err.(interface{ SQLState() string }); ok {
		return e.SQLState()
	}
	v := reflect.Indirect(reflect.ValueOf(err))
	if v.Kind() != reflect.Struct {
		return ""
	}
	if strings.Contains(v.Type().PkgPath(), "sqlite") {
		return "sqlite " + strings.TrimPrefix(err.Error(), "sqlite3: ")
	}
	state, number := v.FieldByName("SQLState"), v.FieldByName("Number") // mysql.MySQLError has no accessors
	if !state.IsValid() || !number.CanUint() {
		return ""
	}
	text, _ := state.Interface().([5]byte)
	return string(text[:]) + " " + strconv.FormatUint(number.Uint(), 10)
}
