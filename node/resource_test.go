package node

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/fsm"
)

// testNote is a resource of the next release.
type testNote struct {
	Name string `cbor:"1,keyasint"`
}

const testNoteLevel = fsm.FeatureLevel + 1

var testNotes = fsm.DefineTable(fsm.Table[testNote]{
	Name: "test notes", Section: 240, Level: testNoteLevel,
	Key: func(n testNote) string { return n.Name },
})

var cmdCreateTestNote = fsm.DefineCommand(240, "create_test_note", testNoteLevel, func(tx *fsm.Tx, n *testNote) fsm.Result {
	if _, ok := testNotes.Get(tx, n.Name); ok {
		return fsm.Result{Code: fsm.CodeExists, Detail: n.Name + " already exists"}
	}
	testNotes.Put(tx, *n)
	return fsm.Result{}
})

// guards P11
func TestResourceSurvivesRestartSnapshotAndBackup(t *testing.T) {
	suite.Mark(t, suite.Cluster, suite.RaceAlways)
	t.Parallel()
	next := parts{executor: instant{}, level: testNoteLevel}
	nodes := threeNodesOf(t, func(c *Config) parts {
		if c.Name == "a" {
			return parts{executor: instant{}}
		}
		return next
	})
	command := func(name string) []byte {
		cmd, err := fsm.NewCommand(cmdCreateTestNote, fsm.RequestID([]byte(rand.Text())), "test", testNote{name})
		if err != nil {
			t.Fatal(err)
		}
		return cmd
	}
	create := func(n *Node, name string, code fsm.Code, detail string) {
		t.Helper()
		cmd := command(name)
		until(t, "creating "+name, func() error {
			r, _, err := n.forward.Propose(t.Context(), cmd)
			if err == nil && (r.Code != code || !strings.HasSuffix(r.Detail, detail)) {
				err = fmt.Errorf("%+v, want %s: %s", r, code, detail)
			}
			return err
		})
	}
	restart := func(nodes []*Node) {
		for _, n := range nodes {
			n.cancel(errStopped) // skip the drain, which would wait for a quorum
			if err := n.Shutdown(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for i, n := range nodes {
			n.cfg.Listen = n.addr
			nodes[i] = startParts(t, n.cfg, next)
		}
	}
	hasNotes := func(n *Node) {
		t.Helper()
		until(t, "the notes on "+n.cfg.Name, func() error {
			if got := fmt.Sprint(testNotes.List(n.state, "")); got != "[{in-log} {in-snapshot}]" {
				return errors.New(got)
			}
			return nil
		})
	}

	// Neither clients nor the leader's duties get the command into the log yet.
	create(nodes[1], "early", fsm.CodeConflict, "nodes: a")
	refused := make(chan bool, 1)
	nodes[1].group.ProposeIn(0, [][]byte{command("early")}, func(r []fsm.Result, index uint64, err error) {
		refused <- err == nil && index == 0 && r[0].Code == fsm.CodeConflict
	})
	if !<-refused {
		t.Error("ProposeIn ignored the feature level")
	}

	restart(nodes[:1])
	create(nodes[1], "in-snapshot", fsm.OK, "")
	for _, n := range nodes {
		create(n, "in-snapshot", fsm.CodeExists, "in-snapshot already exists")
		until(t, "a snapshot with the note", func() error {
			if testNotes.Len(n.state) == 0 {
				return errors.New("not applied yet")
			}
			return n.group.Snapshot(t.Context())
		})
	}
	create(nodes[2], "in-log", fsm.OK, "")
	restart(nodes)
	for _, n := range nodes {
		hasNotes(n)
	}

	var backup bytes.Buffer
	until(t, "the backup", func() error { // the nodes have their notes before they have a leader
		backup.Reset()
		_, err := socketClient(t, nodes[0]).SnapshotSave(t.Context(), &backup)
		return err
	})
	cfg := testConfig(t, "fresh")
	if _, err := Init(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	fresh := startParts(t, cfg, next)
	until(t, "the restore", func() error {
		_, err := socketClient(t, fresh).SnapshotRestore(t.Context(), bytes.NewReader(backup.Bytes()))
		return err
	})
	hasNotes(fresh)
}
