//go:build interop

//interop:apt fuse3
//interop:conda rclone

package e2e

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"testing"
)

// rcloneImage adds this machine's rclone and fusermount3 to the files of box:1.
const rcloneImage = `cd "$0/root"
for name in rclone fusermount3; do
	cp -L "$(command -v $name)" bin
	ldd bin/$name | grep -o '/[^ ]*' | xargs -r cp -L --parents -t .
done
tar --numeric-owner -cf ../rclone.tar .`

// mountBucket follows docs/agents/gvisor.md. rclone itself would wait for a mount of the type fuse.rclone.
const mountBucket = `mkdir -p /bucket
RCLONE_DAEMON_WAIT=0 rclone mount :s3:work /bucket --daemon --allow-other --vfs-cache-mode writes --vfs-write-back 0
until grep -q ' /bucket fuse ' /proc/mounts; do sleep 0.1; done`

// serveBucket returns the address of an S3 server, and the directory that is its bucket "work".
func (m *machines) serveBucket() (address, dir string) {
	root := m.TempDir()
	m.ok(os.Mkdir(root+"/work", 0o755))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	m.ok(err)
	listener.Close()
	server := exec.CommandContext(m.Context(), "rclone", "serve", "s3", root, "--config=", "--addr", listener.Addr().String(), "--auth-key", "access,secret")
	m.ok(server.Start())
	m.Cleanup(func() { _ = server.Wait() })
	until(m.T, m.ctx, "the S3 server", func(context.Context) error {
		conn, err := net.Dial("tcp", listener.Addr().String())
		if err == nil {
			conn.Close()
		}
		return err
	})
	return listener.Addr().String(), root + "/work"
}

func TestInteropGVisorMountsABucket(t *testing.T) {
	m := startMachines(t, 1)
	address, bucket := m.serveBucket()
	command(t, "sh", "-ec", rcloneImage, m.dir)
	m.holdfast("image", "import", "rclone.tar", "--name", "rclone:1")
	m.holdfast("workspace", "create", "dev", "--runtime", "gvisor", "--image", "rclone:1", "--allow-host", address,
		"--env", "RCLONE_S3_ENDPOINT=http://"+address, "--env", "RCLONE_S3_PROVIDER=Other",
		"--env", "RCLONE_S3_ACCESS_KEY_ID=access", "--env", "RCLONE_S3_SECRET_ACCESS_KEY=secret")
	mount := func(workspace string) {
		t.Helper()
		m.holdfast("workspace", "exec", workspace, "--timeout", "30s", "--", "sh", "-ec", mountBucket)
	}
	write := func(workspace, name string) {
		t.Helper()
		m.sh(workspace, "echo "+name+" >/bucket/"+name+"; cat /bucket/first", "first\n")
		until(t, m.ctx, "the object "+name, func(context.Context) error {
			content, err := os.ReadFile(bucket + "/" + name)
			if err == nil && string(content) != name+"\n" {
				return fmt.Errorf("it holds %q", content)
			}
			return err
		})
	}
	mount("dev")
	write("dev", "first")
	m.holdfast("workspace", "save", "dev", "--name", "mounted")
	write("dev", "saved")
	m.holdfast("workspace", "stop", "dev")
	write("dev", "resumed")
	m.holdfast("workspace", "fork", "dev", "fork")
	write("fork", "forked")
	write("dev", "source")

	m.holdfast("workspace", "fork", "dev", "bare", "--files-only")
	m.sh("bare", "ls /bucket", "")
	mount("bare")
	m.sh("bare", "cat /bucket/*", "first\nforked\nresumed\nsaved\nsource\n")
}
