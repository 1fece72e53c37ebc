package workload

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

func TestTwoHoldersOfAUnitAreFound(t *testing.T) {
	ledger, dev := &Ledger{dir: t.TempDir()}, t.TempDir()
	if err := os.WriteFile(filepath.Join(dev, "unit-1-0"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	hold := func(seconds string) *exec.Cmd {
		return exec.Command("/bin/sh", "-c", holdUnits, "sh", dev, ledger.dir, seconds)
	}
	wantOverlaps := func(want int) {
		t.Helper()
		if found, err := ledger.overlaps(); err != nil || len(found) != want {
			t.Fatalf("found %q, %v; want %d", found, err, want)
		}
	}
	if output, err := hold("0").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	first := hold("600")
	first.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	output, _ := first.StdoutPipe()
	if err := first.Start(); err != nil {
		t.Fatal(err)
	}
	defer first.Wait()
	defer syscall.Kill(-first.Process.Pid, syscall.SIGKILL)
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	wantOverlaps(0)
	if hold("0").Run() == nil {
		t.Error("the second holder succeeded")
	}
	wantOverlaps(1)
}
