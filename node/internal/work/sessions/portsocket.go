package sessions

import "syscall"

// SyscallConn gives access to the socket, whose queue tells how much the server has yet to receive.
func (p *Port) SyscallConn() (syscall.RawConn, error) { return p.conn.SyscallConn() }
