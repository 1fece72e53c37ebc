// Package nodetest runs real nodes inside a test's process, on loopback:
//
//	n := nodetest.Start(t, 1)[0]
//	viewer := n.Client(t, n.Token(t, "viewer"))
//
// Tasks run in real sandboxes, which need root. Importing the package lets the
// test binary act as the sandbox launcher, so no TestMain is needed. After Start, the
// nodes of the process run the isolation self-test once for each sandbox configuration.
package nodetest
