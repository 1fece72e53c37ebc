package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"holdfast/chaos/fault/launch"
	"holdfast/chaos/internal/fileload"
	"holdfast/client"
)

// farCopy times workspace cp, and then as many bytes over TCP from the same worker.
func (t *transferBench) farCopy(ctx context.Context) error {
	size := int64(40 << 20)
	if t.quick {
		size /= 4
	}
	// Before the first bulk connection: QUIC takes a delay that comes later for a full queue.
	lift := t.lab.Shape(t.row.serverLink, t.row.workerLink)
	defer lift()
	request := client.WorkspaceRequest{Name: "far", Spec: &client.TaskSpec{Constraints: t.load.OnWorker(0)}}
	if _, err := t.load.Client.CreateWorkspace(ctx, request); err != nil {
		return err
	}
	write := fmt.Sprintf("head -c %d /dev/urandom >file; sha256sum <file", size)
	written, err := t.load.Client.ExecWorkspace(ctx, "far", client.ExecRequest{Command: []string{"sh", "-ec", write}}, nil)
	if err != nil {
		return err
	}
	if _, err := t.load.Client.SaveWorkspace(ctx, "far"); err != nil { // or an automatic save would share the link
		return err
	}

	addrs, token, pin := t.lab.Access()
	local := filepath.Join(t.work, "file")
	begun := time.Now()
	_, err = program(ctx, "env", "HOLDFAST_TOKEN="+token, "HOLDFAST_NAMESPACE="+fileload.Namespace, "NO_PROXY=*",
		t.binary, "workspace", "cp", "--addr", addrs[0], "--ca-pin", pin, "far:file", local)
	if err != nil {
		return err
	}
	copied := time.Since(begun)
	digest, err := program(ctx, "sh", "-c", `sha256sum <"$0"`, local)
	if err != nil {
		return err
	}
	if string(digest) != written.Stdout {
		return fmt.Errorf("the copy has the digest %s, but the workspace said %+v", strings.TrimSpace(string(digest)), written)
	}
	plain, err := t.timeTCP(ctx, size)
	if err != nil {
		return fmt.Errorf("send over TCP: %w", err)
	}
	t.report("ratio", t.row.what, "x", copied.Seconds()/plain.Seconds(), t.row.target)
	t.report("time", "- workspace cp", "s", copied.Seconds(), 0)
	t.report("tcp", "- TCP", "s", plain.Seconds(), 0)
	return nil
}

// timeTCP times a new connection that carries size bytes from the worker's host to this process.
func (t *transferBench) timeTCP(ctx context.Context, size int64) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	listener, err := net.Listen("tcp", t.lab.ClientAddr().String()+":0")
	if err != nil {
		return 0, err
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	target := "/dev/tcp/" + strings.Replace(listener.Addr().String(), ":", "/", 1)
	sender := exec.CommandContext(ctx, "bash", "-c", fmt.Sprintf("exec head -c %d /dev/zero >%s", size, target))
	if err := launch.Wrap(sender, launch.Options{Namespace: t.lab.Workers()[0].Namespace()}); err != nil {
		return 0, err
	}
	begun := time.Now()
	if err := sender.Start(); err != nil {
		return 0, err
	}
	conn, err := listener.Accept()
	if err != nil {
		return 0, errors.Join(err, sender.Wait())
	}
	defer conn.Close()
	_, err = io.CopyN(io.Discard, conn, size)
	return time.Since(begun), errors.Join(err, sender.Wait())
}
