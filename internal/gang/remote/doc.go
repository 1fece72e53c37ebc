// Package remote runs commands in the other members of a gang. Like package gang, it must not import net.
//
// Each command has one TCP connection. After a greeting, both ends exchange messages in JSON. Each stream has its
// own window, so the reader of a connection never blocks: a full pipe delays neither a signal nor another stream.
//
// A command leads a session of its own. It is over when it has exited and its output is closed, as with ssh,
// so a daemon that it has started stays. If the connection ends earlier, its process group is killed.
//
// Nobody is authenticated. Only the gang's members, which run as one user, can reach the addresses.
// Each connection has one goroutine that reads it, and one for each stream at each end.
package remote
