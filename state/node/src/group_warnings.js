// The warnings that say why keys share no statements. Their rate under load is then lower, and nothing else shows it.

export const HOOKS_WARNING =
  "groupCommit has no effect, because the pool may depend on the request: it overrides connect or query, or listens for acquire";

const REASONS = {
  pool: "the pool has a hook or a tracer, or opens a connection for each statement",
  table: "the table has a trigger, a further column or the like, the isolation level is not READ COMMITTED, or the catalog is not readable",
};

/**
 * @param {string} table
 * @param {keyof typeof REASONS} cause
 */
export function unsharedWarning(table, cause) {
  return `the keys in the table ${table} share no statements, because ${REASONS[cause]}. That lowers the rate of writes under load. ` +
    `Set groupCommit to false to accept that, or see "Shared statements" in berth's docs/database.md`;
}
