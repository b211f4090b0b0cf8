// Package samples holds those Go samples of the manual that come from no example, so that the
// compiler and the linters check them. Nothing runs them. A function's parameters stand for what
// its page leaves to the reader. The test checks that the manual has no other Go code.
// The system tests follow the tutorials in a terminal.
package samples
