// Package unixsock opens Unix sockets whose paths may not fit into sockaddr_un.
// On Linux it reaches them through a descriptor of their directory.
package unixsock
