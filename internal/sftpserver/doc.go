// Package sftpserver serves version 3 of SFTP, with OpenSSH's extensions, as the process's own user.
//
// Clients such as sshfs send many requests at once, and rely on what OpenSSH's server does with
// them. So one goroutine performs them in the order of their arrival, a handle is a file
// descriptor, and paths go to the kernel unchanged. Neither server of pkg/sftp can do that.
//
// The messages consist of SSH's data types, which package ssh encodes. They are defined in
// draft-ietf-secsh-filexfer-02, and in section 4 of OpenSSH's PROTOCOL.
package sftpserver
