// Package egress is a task's only way to the network. Each attempt has one proxy, whose
// sockets are inside the attempt's network namespace. Programs reach it in two ways:
//
//   - as an HTTP proxy, through the usual variables (proxy.go);
//   - without knowing, through the sandbox's gateway (gateway.go). A name server gives each
//     granted name an address (dns.go, names.go), and a connection to it is a CONNECT,
//     whose outcome decides the TCP handshake (handshake.go).
//
// Either way the only connections to the outside are made by proxy.dial, which checks the
// destination against the spec before its name is resolved. TLS is tunnelled, except to
// the host of a credential: there the proxy terminates it, replaces placeholders in request
// headers and redacts responses. A server hands out the value for each request, which is how
// rotation, counts and caps work.
//
// The gateway differs from an ordinary network. It has no IPv6 addresses, and with the host "*" every name
// resolves, even one that does not exist. A connect succeeds although the host is down for port 80 behind
// an upstream proxy, and on gVisor for a port of the node. Without CAP_NET_RAW, the gateway accepts and
// then resets the connections that it should refuse.
//
// The name of a service leads to another sandbox instead, through package links (services.go).
//
// A workspace's hosts can change (service.go). Its proxy reads them when the attempt starts,
// when a server asks it to, and once a minute in case that request was lost. Every proxy
// reads its limits (admission.go, meter.go) once a minute.
//
// A connection ends cleanly only if its peer ended it so. Every other end is a reset.
// What a task has sent is delivered before it counts as ended, or else it fails (drain.go).
//
// Every connection and goroutine ends with the proxy's context.
// Lock order: proxy.changing, injector.mu, meter.mu; and recording.reading, recording.mu. The other locks are leaves.
package egress
