package etcd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/chaos/proc"
)

// ErrNotInstalled says that there is no peer to measure.
var ErrNotInstalled = errors.New("etcd or etcdctl is not installed (Debian: apt-get install etcd-server etcd-client)")

// Options say what to start.
type Options struct {
	Dir string // a folder of the cluster's own
	// Data gives the folder of member i's data, which it makes; default m<i>
	// in Dir.
	Data func(i int) string
	// Addr gives an address of member i that nobody uses; it is asked twice.
	Addr func(i int) (string, error)
	// Wrap may change the command that starts member i; optional.
	Wrap func(i int, cmd *exec.Cmd) error
	Args []string // further arguments of every member
}

// Cluster is three members.
type Cluster struct {
	opt     Options
	certs   certs
	clients []string // https addresses
	peers   []string
	members []*proc.Process
}

// Version is what is installed, as in 3.4.23.
func Version(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "etcd", "--version").Output()
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrNotInstalled, err)
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return strings.TrimSpace(strings.TrimPrefix(line, "etcd Version:")), nil
}

// Start starts three members and returns when they have a leader.
func Start(ctx context.Context, opt Options) (_ *Cluster, err error) {
	for _, program := range []string{"etcd", "etcdctl"} {
		if _, err := exec.LookPath(program); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotInstalled, err)
		}
	}
	if opt.Data == nil {
		opt.Data = func(i int) string { return filepath.Join(opt.Dir, fmt.Sprintf("m%d", i)) }
	}
	c := &Cluster{opt: opt, members: make([]*proc.Process, 3)}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	var hosts []net.IP
	for i := range c.members {
		for _, list := range []*[]string{&c.clients, &c.peers} {
			a, err := opt.Addr(i)
			if err != nil {
				return nil, err
			}
			*list = append(*list, "https://"+a)
			host, _, err := net.SplitHostPort(a)
			if err != nil {
				return nil, err
			}
			hosts = append(hosts, net.ParseIP(host))
		}
	}
	if c.certs, err = makeCerts(opt.Dir, time.Now(), hosts); err != nil {
		return nil, err
	}
	for i := range c.members {
		if err := c.StartMember(i); err != nil {
			return nil, err
		}
	}
	return c, c.Await(ctx)
}

// StartMember starts a member that does not run, with the data that it has.
func (c *Cluster) StartMember(i int) error {
	var initial []string
	for i, peer := range c.peers {
		initial = append(initial, fmt.Sprintf("m%d=%s", i, peer))
	}
	cmd := exec.Command("etcd", append([]string{
		"--name", fmt.Sprintf("m%d", i), "--data-dir", c.opt.Data(i),
		"--listen-client-urls", c.clients[i], "--advertise-client-urls", c.clients[i],
		"--listen-peer-urls", c.peers[i], "--initial-advertise-peer-urls", c.peers[i],
		"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-state", "new",
		"--cert-file", c.certs.cert, "--key-file", c.certs.key,
		"--peer-cert-file", c.certs.cert, "--peer-key-file", c.certs.key,
		"--peer-client-cert-auth", "--peer-trusted-ca-file", c.certs.ca,
		"--log-level", "error", "--logger", "zap"}, c.opt.Args...)...)
	// Whatever this shell sets for etcdctl must not change the server.
	cmd.Env = append(os.Environ(), "ETCDCTL_API=3")
	if c.opt.Wrap != nil {
		if err := c.opt.Wrap(i, cmd); err != nil {
			return err
		}
	}
	p, err := proc.Start(cmd)
	if err != nil {
		return err
	}
	c.members[i] = p
	return nil
}

// Member is the process of the last start of a member.
func (c *Cluster) Member(i int) *proc.Process { return c.members[i] }

// CPU is the processor time that the members have used so far.
func (c *Cluster) CPU() (time.Duration, error) {
	var sum time.Duration
	for _, m := range c.members {
		u, err := proc.Tree(m.PID())
		if err != nil {
			return 0, err
		}
		sum += u.CPU + u.ChildrenCPU
	}
	return sum, nil
}

// CA is the file that a client trusts.
func (c *Cluster) CA() string { return c.certs.ca }

// Await returns when a leader is known to every member.
func (c *Cluster) Await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		_, _, err := c.Endpoints(ctx)
		if err == nil {
			return nil
		}
		for _, m := range c.members {
			select {
			case <-m.Ended():
				return fmt.Errorf("a member of the etcd cluster ended: %w", m.Wait())
			default:
			}
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("wait for the etcd cluster: %w", err)
		}
	}
}

// Endpoints gives the leader's client address and a follower's.
func (c *Cluster) Endpoints(ctx context.Context) (leader, follower string, err error) {
	cmd := exec.CommandContext(ctx, "etcdctl", "--endpoints", strings.Join(c.clients, ","), "--cacert", c.certs.ca,
		"endpoint", "status", "-w", "json", "--command-timeout", "2s")
	cmd.Env = append(os.Environ(), "ETCDCTL_API=3")
	var failure bytes.Buffer
	cmd.Stderr = &failure
	out, err := cmd.Output()
	if err != nil {
		return "", "", fmt.Errorf("etcdctl endpoint status: %w: %s", err, strings.TrimSpace(failure.String()))
	}
	return roles(out)
}

// roles reads what etcdctl prints.
func roles(out []byte) (leader, follower string, err error) {
	var list []struct {
		Endpoint string
		Status   struct {
			Header struct {
				MemberID uint64 `json:"member_id"`
			} `json:"header"`
			Leader uint64 `json:"leader"`
		}
	}
	if err := json.Unmarshal(out, &list); err != nil {
		return "", "", fmt.Errorf("read etcdctl's response: %w", err)
	}
	for _, m := range list {
		switch m.Status.Leader {
		case 0:
			return "", "", fmt.Errorf("%s knows no leader", m.Endpoint)
		case m.Status.Header.MemberID:
			leader = m.Endpoint
		default:
			follower = m.Endpoint
		}
	}
	if leader == "" || follower == "" {
		return "", "", errors.New("the members name no leader among them")
	}
	return leader, follower, nil
}

// Leader is the member that leads.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	leader, _, err := c.Endpoints(ctx)
	return slices.Index(c.clients, leader), err
}

// Close ends the members. What they wrote is their folder's owner's.
func (c *Cluster) Close() error {
	var errs []error
	for _, m := range c.members {
		if m != nil {
			errs = append(errs, m.Kill())
		}
	}
	return errors.Join(errs...)
}
