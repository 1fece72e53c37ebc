package e2e

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"

	"holdfast/chaos/cluster"
)

// program is the holdfast under test.
var program string

// programVariable spares a rerun of this test binary the build of program. With the race detector
// it leaves cluster.BinaryEnv alone, which then names the static build that is gVisor's agent.
func programVariable() string {
	if raceBuild {
		return cluster.RaceBinaryEnv + "=" + program
	}
	return cluster.BinaryEnv + "=" + program
}

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	flag.Parse()
	// Each test runs some four processes: more at a time only starve them.
	if err := flag.Set("test.parallel", "2"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	dir, err := os.MkdirTemp("", "holdfast-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	if program, err = cluster.Built(dir, raceBuild); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	code := m.Run()
	if err := goleak.Find(); err != nil && code == 0 {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return code
}
