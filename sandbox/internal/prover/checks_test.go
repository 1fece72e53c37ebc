package prover

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/linux"
)

func TestOnlyADeviceThatIsUpCountsAsANetwork(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("needs root")
	}
	err := linux.AwaitThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		pair := netlink.NewVeth(netlink.LinkAttrs{Name: "near"})
		pair.PeerName = "far"
		if err := netlink.LinkAdd(pair); err != nil {
			return err
		}
		idle, _ := Interfaces()
		if err := netlink.LinkSetUp(pair); err != nil {
			return err
		}
		up, err := Interfaces()
		if !slices.Equal(idle, []string{"lo"}) || !slices.Equal(up, []string{"lo", "near"}) {
			t.Errorf("listed %v while both are down, and %v once one is up", idle, up)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestFindingsAreBounded(t *testing.T) {
	var p attempt
	for range 100 {
		p.tried(true, "%s", strings.Repeat("x", 1000))
	}
	p.finish()
	if len(p.Could) != maxFound+1 || p.Could[maxFound] != "and 94 more" || len(p.Could[0]) != maxFoundText || p.Tries != 100 {
		t.Errorf("%d findings, %q", len(p.Could), p.Could)
	}
}
