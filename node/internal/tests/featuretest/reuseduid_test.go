package featuretest

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/internal/atomicfile"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// useHostAccount makes the host know only user ID 4001, under the name and home that the result is given.
func useHostAccount(t *testing.T) (give func(name, home string)) {
	dir := t.TempDir()
	getent := `[ "$1 $2" = "passwd --" ] && awk -F: -v key="$3" '$1 == key || $3 == key' ` + dir + `/passwd | grep . || exit 2`
	secretOK(t, os.WriteFile(dir+"/getent", []byte("#!/bin/sh\n"+getent), 0o755))
	secretOK(t, os.WriteFile(dir+"/id", []byte("#!/bin/sh\necho 4001"), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return func(name, home string) {
		secretOK(t, atomicfile.WriteFile(dir+"/passwd", []byte(name+":x:4001:4001::"+home+":/bin/sh\n")))
	}
}

// guards P7
func TestReusedUIDIsRefused(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	ctx, give := t.Context(), useHostAccount(t)
	give("ada", "/home/ada")
	server := nodetest.Start(t, 1)[0]
	lab := &accountLab{loginNode: loginOn(t, server)}
	lab.ada, _ = lab.user(t, "ada", "submitter")
	account := client.HostAccount{Name: "alias", UID: 4001, GID: 4001, Home: "/data/alias"}
	lab.bind(t, account)
	worker := nodetest.StartWorker(t, server, func(c *node.Config) {
		c.Sandbox.AccountUIDs, c.Sandbox.AccountGIDs = []string{"4001"}, []string{"4001"}
	})
	spec := client.TaskSpec{Command: []string{"id", "-u"}, HostAccount: true}
	submit := func() string { return accessMust(lab.ada.Submit(ctx, spec))(t).ID }
	for _, n := range []*nodetest.Node{worker, server} { // before any task
		nodetest.Eventually(t, func() error {
			if record, _ := os.ReadFile(n.Config.Data + "/uid-holders.json"); !strings.Contains(string(record), "/home/ada") {
				return errors.New("the node has recorded " + string(record))
			}
			return nil
		})
	}
	for _, entry := range [][2]string{{"lovelace", "/home/ada"}, {"ada", "/moved/ada"}} {
		give(entry[0], entry[1])
		lab.wantOutput(t, submit(), "4001\n")
	}

	// The worker finds it first, since the server looks again only after a minute.
	give("eve", "/home/eve")
	refused := submit()
	lab.awaitReason(t, refused, client.WaitOwner, `has passed from "ada" (home "/home/ada") to "eve"`)
	awaitCause(t, server, "host_uid_reused", `to "eve"`)
	lab.bind(t, account)
	lab.wantOutput(t, refused, "4001\n")
	nodetest.Eventually(t, func() error {
		named := func(p client.ClusterProblem) bool { return p.Code == "host_uid_reused" }
		if slices.ContainsFunc(accessMust(lab.Admin.Cluster(ctx))(t).Problems, named) {
			return errors.New("the status still names the binding")
		}
		return nil
	})
}
