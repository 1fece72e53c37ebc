package sshpool

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"holdfast/internal/sshpool/sshtest"
)

func TestConfigFiles(t *testing.T) {
	f := newFixture(t, &sshtest.Server{})
	included := f.write("my hosts/a.conf", "Host a\n User included\n")
	f.write("exec.conf", "Match host a exec true\n User wrong\n")
	f.write("loop.conf", "Include loop.conf\n")
	for config, want := range map[string]string{
		fmt.Sprintf("Include %q", included):              "included",
		"include = none 'my hosts/*.conf' # comment\r\n": "included",
		`Include "~/.ssh/my hosts/a.conf"`:               "included",
		"Host b\n Include \"my hosts/a.conf\"":           "ops",
		"Match host b,a\n User listed":                   "listed",
		"Match host b exec \"test -e x\"\n User wrong":   "ops",
		"Match host a exec \"test -e x\"\n User wrong":   "config:1: this Match may apply to a",
		"Match host * !user root\n User wrong":           "config:1: this Match may apply to a",
		"Include exec.conf":                              "exec.conf:1: this Match may apply to a",
		"Include loop.conf":                              "includes itself",
	} {
		f.opt.ConfigFiles = []string{f.write("config", config)}
		var h *Host
		p, err := New(f.opt)
		if err == nil {
			h, err = p.Host(Target{Destination: "a"})
		}
		if err == nil && h.user != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %+v, %v; want %q", config, h, err, want)
		}
	}
}

func TestMalformedKnownHostsLinesAreSkipped(t *testing.T) {
	key := sshtest.NewKey()
	f := newFixture(t, &sshtest.Server{HostKeys: []ssh.Signer{key}})
	const bad = "other ssh-ed25519 AAAA!\nhalf\n"
	line := knownhosts.Line([]string{f.server.Addr}, key.PublicKey())
	f.write("known_hosts", bad+strings.Repeat("x", 70_000)+"\n"+line)
	if err := f.host().Connect(t.Context()); err != nil {
		t.Errorf("with a valid line: %v", err)
	}
	f.write("known_hosts", bad)
	if err := f.host().Connect(t.Context()); reasonOf(err) != Unknown {
		t.Errorf("without a valid line: %v", err)
	}
	path := f.write("known_hosts", bad+"@revoked "+line+"\n"+line+"\n"+strings.Repeat("x", 70_000))
	if err := f.host().Connect(t.Context()); reasonOf(err) != Revoked || !strings.Contains(err.Error(), path+":3") {
		t.Errorf("with a revoked key: %v", err)
	}
}
