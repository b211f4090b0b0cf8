package sqlstate

import (
	"fmt"
	"strings"
)

const defaultReceiptsTable = "berth_receipts"

// receiptDialect has the statements on receipts for one kind of database. They name the default table.
//
// The column expires is a Unix time by the database's clock, so that a process with a wrong clock
// deletes nothing early. Its index is a constraint, so that one statement creates both table and index.
type receiptDialect struct {
	create string
	sweep  string // deletes up to 1,000 expired receipts
	// find selects the number of matching receipts, and a text with a line for each.
	find func(ids []string) (query string, args []any)
	// insert skips the receipts that the table has.
	insert func(receipts Receipts, lifetimeSeconds int64) (query string, args []any)
}

// probeReceipts succeeds if the table exists with its columns.
const probeReceipts = "SELECT count(*) FROM berth_receipts WHERE id = '' AND request = '' AND result = '' AND expires = 0"

var receiptDialects = map[*dialect]*receiptDialect{
	&postgres: &postgresReceipts,
	&sqlite:   &sqliteReceipts,
	&mysql:    &mysqlReceipts,
}

const (
	postgresNow = "floor(extract(epoch FROM now()))::bigint"
	sqliteNow   = "CAST(strftime('%s', 'now') AS INTEGER)"
	mysqlNow    = "UNIX_TIMESTAMP()"
)

// PostgreSQL gets each list as lines of text, so that one prepared statement serves every length.
var postgresReceipts = receiptDialect{
	create: `CREATE TABLE IF NOT EXISTS berth_receipts (id TEXT COLLATE "C" PRIMARY KEY,
		request TEXT NOT NULL, result TEXT NOT NULL, expires BIGINT NOT NULL, UNIQUE (expires, id))`,
	sweep: `DELETE FROM berth_receipts WHERE ctid = ANY (ARRAY(
		SELECT ctid FROM berth_receipts WHERE expires < ` + postgresNow + ` ORDER BY expires LIMIT 1000))`,
	find: func(ids []string) (string, []any) {
		// LIMIT rules out a join that scans the table, whose plan would stay cached as the table grows.
		const query = `SELECT count(*), string_agg(id || request || result || chr(10), '')
			FROM unnest(string_to_array($1, chr(10))) AS wanted (hash),
			LATERAL (SELECT id, request, result FROM berth_receipts WHERE id = hash LIMIT 1) AS found`
		return query, []any{strings.Join(ids, "\n")}
	},
	insert: func(receipts Receipts, lifetimeSeconds int64) (string, []any) {
		const query = `INSERT INTO berth_receipts (id, request, result, expires)
			SELECT *, (SELECT ` + postgresNow + ` + $4)
			FROM unnest(string_to_array($1, chr(10)), string_to_array($2, chr(10)), string_to_array($3, chr(10)))
			ON CONFLICT DO NOTHING`
		lines := func(column func(receipt) string) string {
			texts := make([]string, len(receipts))
			for i, r := range receipts {
				texts[i] = column(r)
			}
			return strings.Join(texts, "\n") // json.Marshal leaves no newline in a result
		}
		return query, []any{lines(receipt.id), lines(receipt.request), lines(receipt.result), lifetimeSeconds}
	},
}

var sqliteReceipts = receiptDialect{
	create: `CREATE TABLE IF NOT EXISTS berth_receipts (id TEXT PRIMARY KEY,
		request TEXT NOT NULL, result TEXT NOT NULL, expires BIGINT NOT NULL, UNIQUE (expires, id))`,
	sweep: `DELETE FROM berth_receipts WHERE id IN (
		SELECT id FROM berth_receipts WHERE expires < ` + sqliteNow + ` LIMIT 1000)`,
	find:   findByParameters("group_concat(id || request || result || char(10), '')"),
	insert: insertByParameters(sqliteNow, "ON CONFLICT DO NOTHING"),
}

var mysqlReceipts = receiptDialect{
	create: `CREATE TABLE IF NOT EXISTS berth_receipts (id VARBINARY(22) PRIMARY KEY,
		request VARBINARY(11) NOT NULL, result BLOB NOT NULL, expires BIGINT NOT NULL, KEY (expires)) ENGINE = InnoDB`,
	sweep:  `DELETE FROM berth_receipts WHERE expires < ` + mysqlNow + ` ORDER BY expires, id LIMIT 1000`,
	find:   findByParameters("GROUP_CONCAT(id, request, result, CHAR(10) SEPARATOR '')"),
	insert: insertByParameters(mysqlNow, "ON DUPLICATE KEY UPDATE id = id"),
}

func findByParameters(aggregate string) func([]string) (string, []any) {
	return func(ids []string) (query string, args []any) {
		for _, id := range ids {
			args = append(args, id)
		}
		const format = "SELECT count(*), %s FROM berth_receipts WHERE id IN (%s)"
		return fmt.Sprintf(format, aggregate, repeatWithCommas("?", len(ids))), args
	}
}

func insertByParameters(now, onConflict string) func(Receipts, int64) (string, []any) {
	return func(receipts Receipts, lifetimeSeconds int64) (query string, args []any) {
		for _, r := range receipts {
			args = append(args, r.id(), r.request(), r.result(), lifetimeSeconds)
		}
		rows := repeatWithCommas("(?, ?, ?, "+now+" + ?)", len(receipts))
		return "INSERT INTO berth_receipts (id, request, result, expires) VALUES " + rows + " " + onConflict, args
	}
}

func repeatWithCommas(text string, count int) string {
	return text + strings.Repeat(", "+text, count-1)
}
