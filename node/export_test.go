package node

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/consensus/storage"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/internal/sealed"
	"holdfast/node/internal/framework/pipeline"
)

func noError[T any](_ T, err error) func(*testing.T) {
	return func(t *testing.T) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

func upgradedServer(t *testing.T) (*Node, *client.Client) {
	t.Helper()
	cfg := testConfig(t, "new")
	noError(Init(t.Context(), cfg))(t)
	n := startParts(t, cfg, withoutSandboxes(nil))
	until(t, "the feature level", func() error { return n.state.RequireLevel(fsm.FeatureLevel, "the test").Err() })
	poll.True(t, "it leads", func() bool { return n.group.Leader().Self })
	return n, socketClient(t, n)
}

func TestRestartedMinorityIsRescued(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	ctx, nodes := t.Context(), threeNodesOf(t, withoutSandboxes)
	last := nodes[2]
	c := socketClient(t, last)
	noError(c.Submit(ctx, queuedForever))(t)
	noError(0, errors.Join(last.refresh(ctx), last.group.Snapshot(ctx)))(t)
	noError(c.Submit(ctx, queuedForever))(t) // only in the log
	noError(0, last.refresh(ctx))(t)
	crash := func(n *Node) {
		n.cancel(errStopped)
		noError(0, n.Shutdown(ctx))(t)
	}
	for _, n := range nodes {
		crash(n)
	}
	last = startParts(t, last.cfg, last.parts)
	_, err := socketClient(t, last).SnapshotSave(ctx, io.Discard)
	if call, ok := errors.AsType[*client.CallError](err); !ok || call.Attempts != 1 || !client.IsUnavailable(err) || !strings.Contains(err.Error(), "snapshot export") {
		t.Errorf("save: %v", err)
	}
	if _, err := Export(last.cfg, io.Discard); !errors.Is(err, storage.ErrInUse) {
		t.Errorf("export of a running node: %v", err)
	}
	crash(last)

	var file bytes.Buffer
	e, err := Export(last.cfg, &file)
	if err != nil || e.SnapshotIndex == 0 || len(e.Warnings) != 2 {
		t.Fatalf("export: %+v, %v", e, err)
	}
	fresh, c := upgradedServer(t)
	noError(c.SnapshotRestore(ctx, bytes.NewReader(file.Bytes())))(t)
	if got := fresh.state.Counts().Queued; got != 2 {
		t.Errorf("%d tasks were rescued, want 2", got)
	}
}

func TestScheduledBackups(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	ctx := t.Context()
	n, c := upgradedServer(t)
	dir, key := n.folder.Path("backups"), sealed.NewKey()
	noError(0, os.Mkdir(dir, 0o700))(t)
	for _, name := range []string{n.id[:12] + "-2001", n.id[:12] + "-2002", "~other-2000"} {
		noError(0, os.WriteFile(filepath.Join(dir, name+"0101T000000Z.hfsnap"), nil, 0o600))(t)
	}
	noError(c.Submit(ctx, queuedForever))(t)
	noError(c.SetSecret(ctx, "system.backup-key", client.SecretValue{Value: key + "\n"}))(t)
	noError(c.SetSetting(ctx, "backup.keep", 2))(t)
	noError(c.SetSetting(ctx, "backup.interval", "1h"))(t)
	until(t, "a backup", func() error {
		v, err := c.Integrity(ctx)
		if err == nil && v.Backup.LastContentAt == nil { // by default
			return errors.New("none: " + v.Backup.Error)
		}
		if files, _ := filepath.Glob(filepath.Join(dir, "*-20010101*")); len(files) > 0 {
			return errors.New("the oldest snapshot is still there")
		}
		return err
	})
	files, _ := filepath.Glob(filepath.Join(dir, "*.hfsnap"))
	if len(files) != 3 || !strings.Contains(files[0], "-20020101") || !strings.Contains(files[2], "~other") {
		t.Fatalf("retention left %q", files)
	}
	scheduled, _ := fsm.Checkpoints.Get(n.state, fsm.CheckpointBackup)
	noError(c.SnapshotSave(ctx, io.Discard))(t)
	if manual, _ := fsm.Checkpoints.Get(n.state, fsm.CheckpointBackup); manual.Index <= scheduled.Index {
		t.Error("a manual backup was not recorded")
	}

	secret, _ := sealed.ParseKey(key)
	file, _ := os.ReadFile(files[1])
	plain, err := sealed.NewReader(bytes.NewReader(file), secret)
	noError(0, err)(t)
	n, _ = upgradedServer(t)
	noError(backend{n}.RestoreFor(ctx, &pipeline.Caller{Principal: "root"}, plain))(t)
	if got := n.state.Counts().Queued; got != 1 {
		t.Errorf("the backup has %d tasks, want 1", got)
	}
}
