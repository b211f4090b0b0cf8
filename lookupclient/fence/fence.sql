-- Checks and records a fencing token. $1 is the name of the resource and $2 the token. The
-- statement changes one row if the token is at least as large as every earlier one, and no row
-- otherwise. Run it first in the transaction that does the write, and roll back if it changed no
-- row. The row stays locked until the transaction ends, so no other writer can interleave.
INSERT INTO berth_fence (resource, epoch) VALUES ($1, $2)
ON CONFLICT (resource) DO UPDATE SET epoch = excluded.epoch WHERE berth_fence.epoch <= excluded.epoch
