// Package faultapp tests berth fault app on PostgreSQL, MariaDB and Redis, with services that have
// deliberate bugs, and with the examples.
//
// By default, a bug meets only the experiment that must find it, and TEST_SEED selects a sample of the
// services. With TEST_LONG=1, every service meets every experiment. This measures the detection rates:
//
//	TEST_LONG=1 go -C test/database test -v -timeout 1h -parallel 10 -run Services ./faultapp -runs 10 -user nobody
package faultapp
