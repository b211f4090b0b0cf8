// Package state tests berth-state, the libraries in state/node and state/python, on PostgreSQL,
// MySQL and MariaDB.
//
// TestTraps runs one table for each language and driver. Its rows give orders to a subject: a process
// that makes the library's calls, and reports their results. The directory services has the manual's
// samples, which run behind real agents. TestRecipes runs the manual's code as it is printed.
// TestJobs_Ledger counts the jobs and messages of instances in Node.js, Python and Go through faults.
// TestJobs_Operator finds and repairs incidents in each of them with the command berth job.
//
// The unit tests, which need no database, are in state/node/test and state/python/tests.
//
// TEST_LONG=1 adds TestMutants, which removes each rule from the libraries, and expects its row to fail.
package state
