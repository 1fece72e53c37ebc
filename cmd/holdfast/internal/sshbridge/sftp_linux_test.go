package sshbridge

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/pkg/sftp"

	"holdfast/client"
	"holdfast/internal/sftpserver"
)

func TestOnlyTheFaultySFTPServerGetsAWarning(t *testing.T) {
	for _, faulty := range []bool{true, false} {
		exec := func(_ context.Context, _ client.ExecRequest, s *client.ExecStreams) (*client.ExecResult, error) {
			result := &client.ExecResult{Reason: "exit"}
			if faulty {
				return result, must(sftp.NewServer(streamConn{s.Stdin, s.Stdout})).Serve()
			}
			return result, sftpserver.Serve(s.Stdin, s.Stdout, s.Stderr)
		}
		session := must(connect(t, &Bridge{Exec: exec}).NewSession())
		in, out, stderr := must(session.StdinPipe()), must(session.StdoutPipe()), must(session.StderrPipe())
		if err := session.RequestSubsystem("sftp"); err != nil {
			t.Fatal(err)
		}
		files := must(sftp.NewClientPipe(out, in))
		must(files.Getwd())
		files.Close()
		if said := string(must(io.ReadAll(stderr))); strings.Contains(said, faultySFTP) != faulty {
			t.Errorf("faulty: %t, but it said %q", faulty, said)
		}
	}
}
