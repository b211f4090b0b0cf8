// Package clientcmd implements the commands that use a cluster as an application would: place,
// lookup, list, count, move, remove, watch and lock.
//
// Each exported function returns one top-level command. With -o json a command prints the API's own
// response message. With -o jsonl a batch command prints, for each identity, the response that a
// single call would have returned.
package clientcmd
