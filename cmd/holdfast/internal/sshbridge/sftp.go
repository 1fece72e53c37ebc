package sshbridge

import (
	"bytes"
	"io"
)

const faultySFTP = "this sandbox has the SFTP server of release 0.6.0, which can corrupt files that sshfs writes: " +
	"upgrade its node, and run 'holdfast workspace stop --files-only'"

// sftpOutput warns of a faulty SFTP server, which a memory image can keep through an upgrade.
// A server's first write lists its extensions, and only that one lacks fsync.
type sftpOutput struct {
	io.Writer
	warn    func(string)
	greeted bool
}

func (o *sftpOutput) Write(p []byte) (int, error) {
	if !o.greeted && bytes.Contains(p, []byte("hardlink@openssh.com")) && !bytes.Contains(p, []byte("fsync@openssh.com")) {
		o.warn(faultySFTP)
	}
	o.greeted = o.greeted || len(p) > 0
	return o.Writer.Write(p)
}
