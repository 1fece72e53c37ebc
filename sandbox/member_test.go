package sandbox

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/internal/poll"
)

var testHosts = []MemberHost{
	{netip.MustParseAddr("198.19.255.1"), []string{"gpu 1.example", "member-0"}},
	{netip.MustParseAddr("198.19.255.2"), []string{"member-1"}},
}

// asMember returns a spec whose eth0 arrives on a channel.
func asMember(t *testing.T, spec Spec, rank int) (Spec, <-chan *Interface) {
	attached := make(chan *Interface, 2)
	spec.Member = &Member{Hosts: testHosts, Rank: rank, Files: map[string]string{"slots": "two\n"}, Attach: func(eth0 *Interface) {
		t.Cleanup(func() { eth0.Close() })
		attached <- eth0
	}}
	return spec, attached
}

func copyPackets(to, from *Interface) {
	_, _ = io.CopyBuffer(to, from, make([]byte, MaxPacketBytes))
}

func TestMembersNameMeansItsOwnAddress(t *testing.T) {
	hosts := []MemberHost{{testHosts[0].Address, []string{"gpu.a", "member-0"}}, {testHosts[1].Address, []string{"gpu", "...", "member-1"}}}
	const want = "127.0.0.1 localhost sandbox\n::1 localhost\n198.19.255.2 gpu member-1\n198.19.255.1 gpu.a gpu member-0\n"
	if got := (&Member{Hosts: hosts, Rank: 1}).hostsFile(); got != want {
		t.Errorf("got %q", got)
	}
}

func TestMemberSeesItsGang(t *testing.T) {
	r := testRuntime(t, 0)
	spec, _ := asMember(t, shell(`hostname; cat /etc/hostname; hostname -i; getent hosts member-1 | cut -d' ' -f1; cd /sys/class/net; ls; test -L eth0 && cat eth0/mtu
cat `+MemberDir+`/slots; grep -c eth0 /proc/net/if_inet6; echo >>/etc/hosts || echo read-only`), 0)
	const want = "gpu-1.example\ngpu-1.example\n198.19.255.1\n198.19.255.2\neth0\nlo\n65520\ntwo\n0\nread-only\n"
	if o := runSpec(t, r, spec); o.stdout != want {
		t.Errorf("got %s", o)
	}
	if o := runSpec(t, r, shell("hostname; ls /sys/class/net "+MemberDir)); o.stdout != "sandbox\n/sys/class/net:\nlo\n" {
		t.Errorf("the next sandbox: %s", o)
	}
}

func TestMemberWithAnImageHasItsHosts(t *testing.T) {
	r := testRuntime(t, 0)
	spec := Spec{RootFS: diskDir(t), Command: []string{"/run/program"}, Program: "/run/program", Idle: true}
	root, err := os.OpenRoot(spec.RootFS)
	mustDo(t, err)
	defer root.Close()
	mustDo(t, PrepareRootFS(root))
	spec, _ = asMember(t, spec, 1)
	s, _, _ := start(t, r, spec)
	hosts, err := s.ReadFile(t.Context(), "/etc/hosts", 1<<10)
	if string(hosts) != spec.Member.hostsFile() {
		t.Errorf("got %q, %v", hosts, err)
	}
}

// The server is on eth0 alone, and has a gateway, which takes all other addresses.
func TestMembersLastDataOutlastsItsCommand(t *testing.T) {
	r := testRuntime(t, 0)
	server, attached := asMember(t, Spec{Command: []string{"true"}, Idle: true}, 0)
	server.Gateway = func(g *Gateway, err error) {
		if err == nil {
			err = g.HoldHandshakes()
			t.Cleanup(g.Close)
		}
		if err != nil {
			t.Error(err)
		}
	}
	s, _, _ := start(t, r, server)
	first := <-attached
	const serve = `$s = IO::Socket::INET->new(LocalAddr => "member-0:80", Listen => 5) or die; exit if fork; close STDOUT; close STDERR;
$c = $s->accept; $d = $s->accept; print $d length join "", <$c>`
	if res, out := execScript(t.Context(), t, s, false, "perl -MIO::Socket::INET -e '"+serve+"'"); res.ExitCode != 0 {
		t.Fatalf("listen: %s", out)
	}
	const source = `print IO::Socket::INET->new(PeerAddr => "198.18.0.9:9", Proto => "udp")->sockhost`
	if _, got := execScript(t.Context(), t, s, false, "perl -MIO::Socket::INET -e '"+source+"'"); !strings.Contains(got, "198.19.255.1") {
		t.Errorf("its route to the outside has the source %q", got)
	}

	// More than the server's kernel takes before it reads, and less than the sender's does.
	const send = `$c = IO::Socket::INET->new("member-0:80") or die; $c->sockopt(SO_SNDBUF, 1e6); print $c "x" x 300000`
	client, attached := asMember(t, Spec{Command: []string{"perl", "-MIO::Socket::INET", "-e", send}}, 1)
	sender, _, stderr := start(t, r, client)
	second := <-attached
	go copyPackets(first, second)
	go copyPackets(second, first)
	if res := sender.Wait(); res.ExitCode != 0 {
		t.Fatalf("send: %+v: %s", res, stderr)
	}
	if !second.HasUnacknowledged() {
		t.Error("all data was acknowledged before the server read any")
	}
	conn, err := s.Dial(t.Context(), 80)
	mustDo(t, err)
	defer conn.Close()
	if got, _ := io.ReadAll(conn); string(got) != "300000" {
		t.Errorf("the server got %q bytes", got)
	}
	poll.True(t, "all data is acknowledged", func() bool { return !second.HasUnacknowledged() })
}

// UCX opens its socket so, and Chromium must not.
func TestOnlyAMemberGetsARouteSocketWithoutCloseOnExec(t *testing.T) {
	r := testRuntime(t, 0)
	script := fmt.Sprintf(`$fd = syscall %d, %d, %d, %d; print $fd < 0 ? $! + 0 : "flags " . syscall %d, $fd, %d`,
		unix.SYS_SOCKET, unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE, unix.SYS_FCNTL, unix.F_GETFD)
	lone := Spec{Command: []string{"perl", "-e", script}}
	if o := runSpec(t, r, lone); o.stdout != fmt.Sprint(int(unix.EOPNOTSUPP)) {
		t.Errorf("a lone sandbox: %s", o)
	}
	member, _ := asMember(t, lone, 0)
	if o := runSpec(t, r, member); o.stdout != "flags 0" {
		t.Errorf("a member: %s", o)
	}
}
