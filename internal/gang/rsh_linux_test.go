package gang

import (
	"fmt"
	"strings"
	"testing"
)

func TestRshTakesTheArgumentsOfSSH(t *testing.T) {
	for line, want := range map[string]string{
		"-x member-1 proxy --control-port a:1":                  "{member-1 [proxy --control-port a:1] false}",
		"-o StrictHostKeyChecking=no -oBatchMode=yes -p 22 a b": "{a [b] false}",
		"-2 a b": "", "-xnq me@a -l me ls -n": "{a [ls -n] true}", "a -- -b": "{a [-b] false}", "-- a -b": "{a [-b] false}",
		"-oConnectTimeout=1 a": "{a [] false}", "": "", "-x": "", "a -p": "", "-L 1:a:1 a": "", "-f a b": "", "--help": "",
	} {
		got := ""
		if call, err := parseRsh(strings.Fields(line)); err == nil {
			got = fmt.Sprint(call)
		}
		if got != want {
			t.Errorf("%q gives %q, want %q", line, got, want)
		}
	}
}

const testHosts = "127.0.0.1 localhost\n\n198.19.255.1 gpu.a.example # old\n198.19.255.2 gpu member-1\n198.19.255.3 cpu.example\n192.0.2.1 db\n"

func TestRshFindsAMember(t *testing.T) {
	for host, want := range map[string]int{
		"member-0": 0, "member-2": 2, "198.19.255.3": 2, "GPU": 1, "gpu.a.example": 0, "cpu": 2, "localhost": 1, "127.0.0.1": 1,
		"member-3": -1, "198.19.255.4": -1, "db": -1, "old": -1,
	} {
		got, err := Member{Rank: 1, Size: 3}.find(host, testHosts)
		if err != nil {
			got = -1
		}
		if got != want {
			t.Errorf("%s is member %d (%v), want %d", host, got, err, want)
		}
	}
}

func FuzzRsh(f *testing.F) {
	f.Add("-xn -o a=b me@gpu -l me -- ls", testHosts)
	f.Fuzz(func(t *testing.T, line, hosts string) {
		call, err := parseRsh(strings.Split(line, " "))
		if err != nil {
			return
		}
		if rank, _ := (Member{Size: 3}).find(call.host, hosts); rank < 0 || rank > 2 {
			t.Errorf("got member %d", rank)
		}
	})
}
