package holdproxy

import (
	"bytes"
	"encoding/binary"
	"regexp"
	"strings"
)

// executesNothing reports whether data only logs in, prepares, pings or closes, in the protocol of
// PostgreSQL or MySQL. A driver sends such messages depending on the age of a connection, so they
// would change the positions of a request's statements from one time to the next.
// If data prepares a statement, executesNothing also returns that message.
func executesNothing(data []byte) (prepared []byte, ok bool) {
	if isPostgresStartup(data) {
		return nil, true
	}
	if prepared, ok := parsePostgresUpkeep(data); ok {
		return prepared, true
	}
	if prepared, ok := parseMySQLUpkeep(data); ok {
		return prepared, true
	}
	return nil, false
}

// isPostgresStartup matches a first message, which has its length and then a version or a request code.
func isPostgresStartup(data []byte) bool {
	if len(data) < 8 || int(binary.BigEndian.Uint32(data)) != len(data) {
		return false
	}
	const version, requestCode = 3, 1234
	major := binary.BigEndian.Uint16(data[4:])
	return major == version || major == requestCode
}

// emptyQuery matches the pings of lib/pq and pgx.
var emptyQuery = regexp.MustCompile(`^(;|--.*)?\x00$`)

// parsePostgresUpkeep matches messages that each have a type, a length that includes itself, and a body.
func parsePostgresUpkeep(data []byte) (prepared []byte, ok bool) {
	const upkeepTypes = "pPDSHCX" // password, Parse, Describe, Sync, Flush, Close, Terminate
	for len(data) >= 5 {
		end := 1 + int64(binary.BigEndian.Uint32(data[1:]))
		if end < 5 || end > int64(len(data)) {
			return nil, false
		}
		isPing := data[0] == 'Q' && emptyQuery.Match(data[5:end])
		if !isPing && strings.IndexByte(upkeepTypes, data[0]) < 0 {
			return nil, false
		}
		if data[0] == 'P' {
			prepared = data[:end]
		}
		data = data[end:]
	}
	return prepared, len(data) == 0
}

// parseMySQLUpkeep matches packets that each have a length of three bytes, a sequence number and a body.
// A command has the number 0, and a login has the next few.
func parseMySQLUpkeep(data []byte) (prepared []byte, ok bool) {
	const loginPacketsMax, prepare = 7, 0x16
	upkeepCommands := []byte{0x01, 0x0e, prepare, 0x19, 0x1a} // QUIT, PING, STMT_PREPARE, STMT_CLOSE, STMT_RESET
	for len(data) >= 5 {
		end := 4 + int(binary.LittleEndian.Uint32(data)&0xffffff)
		isLogin := data[3] > 0 && data[3] <= loginPacketsMax
		isUpkeep := data[3] == 0 && bytes.IndexByte(upkeepCommands, data[4]) >= 0
		if end > len(data) || (!isLogin && !isUpkeep) {
			return nil, false
		}
		if isUpkeep && data[4] == prepare {
			prepared = data[:end]
		}
		data = data[end:]
	}
	return prepared, len(data) == 0
}

// endsInTransaction reports whether data ends with PostgreSQL's ReadyForQuery inside a transaction.
func endsInTransaction(data []byte) bool { return bytes.HasSuffix(data, []byte("Z\x00\x00\x00\x05T")) }

// isMongoDB matches a message that has its length, two IDs, and the code OP_QUERY or OP_MSG.
func isMongoDB(data []byte) bool {
	if len(data) < 16 || int(binary.LittleEndian.Uint32(data)) != len(data) {
		return false
	}
	const opQuery, opMsg = 2004, 2013
	code := binary.LittleEndian.Uint32(data[12:])
	return code == opQuery || code == opMsg
}

// unescaper undoes what MySQL's drivers do to a binary key in the text of a statement. Each driver
// escapes other bytes, so the key has no single escaped form to search for.
var unescaper = strings.NewReplacer(`\0`, "\x00", `\b`, "\b", `\t`, "\t", `\n`, "\n", `\r`, "\r", `\Z`, "\x1a",
	`\\`, `\`, `\'`, `'`, `\"`, `"`, `''`, `'`)

// formsOf returns a statement, and also its unescaped form if that differs.
func formsOf(data []byte) [][]byte {
	if plain := unescaper.Replace(string(data)); len(plain) < len(data) {
		return [][]byte{data, []byte(plain)}
	}
	return [][]byte{data}
}
