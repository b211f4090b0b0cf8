// Package keywork hosts the stored work of a member: the jobs, messages and deadlines in the rows of its keys.
package keywork
