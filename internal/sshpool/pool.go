package sshpool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/failsafe-go/failsafe-go/circuitbreaker"
	"golang.org/x/crypto/ssh"
)

const (
	maxSessions      = 6 // per connection; sshd allows 10, and frees them with a delay
	breakerThreshold = 3 // consecutive failed connections
	breakerDelay     = 30 * time.Second
)

// algorithms omits the library's defaults that use SHA-1, NIST key exchange or encrypt-and-MAC.
var algorithms = ssh.Config{
	KeyExchanges: []string{ssh.KeyExchangeMLKEM768X25519, ssh.KeyExchangeCurve25519},
	Ciphers:      []string{ssh.CipherAES256GCM, ssh.CipherAES128GCM, ssh.CipherChaCha20Poly1305},
	MACs:         []string{ssh.HMACSHA256ETM, ssh.HMACSHA512ETM},
}

// Options configure a Pool, which reads only the files that they lead to.
type Options struct {
	Home         string   // contains .ssh
	User         string   // the local user, and the default remote one
	ConfigFiles  []string // in ssh_config format; earlier ones win, and missing ones are skipped
	SystemConfig string   // read last; skipped with a warning if its syntax is unsupported
	Warn         func(error)
	GlobalHosts  string // default of GlobalKnownHostsFile
	AgentSocket  string
	ReadOnly     bool // do not add confirmed keys to known_hosts

	// Confirm and Password are nil without a terminal. Calls never overlap.
	Confirm  func(question string) bool
	Password func(prompt string) (string, error)

	Timeout   time.Duration // to connect, and to answer a keep-alive; default 30 s
	KeepAlive time.Duration // default 15 s
}

// Pool holds the connections. It is safe for concurrent use.
type Pool struct {
	opt     Options
	configs []*configFile
	loops   sync.WaitGroup

	promptMu      sync.Mutex
	sudoPasswords map[string]string // by remote user
	unlocked      sync.Map          // key file to ssh.Signer

	mu    sync.Mutex
	hosts map[string]*Host
	pins  map[string]Pin
}

// New reads the SSH configuration. It makes no connection.
func New(opt Options) (*Pool, error) {
	opt.Timeout, opt.KeepAlive = cmp.Or(opt.Timeout, 30*time.Second), cmp.Or(opt.KeepAlive, 15*time.Second)
	configs, err := readConfigs(opt.ConfigFiles, opt.Home, filepath.Join(opt.Home, ".ssh"), 0)
	if err != nil {
		return nil, err
	}
	// The user cannot change this file, and Red Hat's has "Match final all".
	if system, err := readConfigs([]string{opt.SystemConfig}, opt.Home, filepath.Dir(opt.SystemConfig), 0); err == nil {
		configs = append(configs, system...)
	} else {
		opt.Warn(fmt.Errorf("ignoring %w", err))
	}
	return &Pool{opt: opt, configs: configs, hosts: map[string]*Host{}, pins: map[string]Pin{}, sudoPasswords: map[string]string{}}, nil
}

func (p *Pool) all() []*Host {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.hosts))
}

// Close closes all connections. Call it after all other calls have returned.
func (p *Pool) Close() {
	for _, h := range p.all() {
		h.mu.Lock()
		h.disconnect()
		h.mu.Unlock()
	}
	p.loops.Wait()
}

// Host is one user on one server. It connects on demand, and again after a failure.
type Host struct {
	settings
	pool     *Pool
	jump     *Host
	sessions chan struct{}
	breaker  circuitbreaker.CircuitBreaker[any]

	mu        sync.Mutex
	client    *ssh.Client
	lastError error
	presented ssh.PublicKey // the verified key or certificate
	accepted  *Pin          // why it is trusted; later connections must match
}

// Connect verifies the host and logs in, unless it is connected already.
func (h *Host) Connect(ctx context.Context) error {
	_, err := h.connect(ctx)
	return err
}

func (h *Host) connect(ctx context.Context) (*ssh.Client, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.client != nil || ctx.Err() != nil {
		return h.client, ctx.Err()
	}
	if !h.breaker.TryAcquirePermit() {
		return nil, fmt.Errorf("%w after repeated failures: %w", circuitbreaker.ErrOpen, h.lastError)
	}
	client, err := h.login(ctx)
	if err != nil {
		h.breaker.RecordFailure()
		h.lastError = err
		return nil, err
	}
	h.breaker.RecordSuccess()
	h.client = client
	closed := make(chan struct{})
	h.pool.loops.Go(func() {
		_ = client.Wait() // commands report the failure
		close(closed)
		h.drop(client)
	})
	h.pool.loops.Go(func() { h.keepAlive(client, closed) })
	return client, nil
}

func (h *Host) disconnect() {
	if h.client != nil {
		_ = h.client.Close()
		h.client = nil
	}
}

// drop closes client if it is still the host's connection.
func (h *Host) drop(client *ssh.Client) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.client == client {
		h.disconnect()
	}
}

func (h *Host) keepAlive(client *ssh.Client, closed <-chan struct{}) {
	for {
		select {
		case <-closed:
			return
		case <-time.After(h.pool.opt.KeepAlive):
		}
		timeout := time.AfterFunc(h.pool.opt.Timeout, func() { h.drop(client) })
		_, _, _ = client.SendRequest("keepalive@openssh.com", true, nil) // fails only once closed
		timeout.Stop()
	}
}

// login repeats the handshake while a prompt or another key type may help.
func (h *Host) login(ctx context.Context) (*ssh.Client, error) {
	trust, err := h.loadTrust()
	if err != nil {
		return nil, err
	}
	keys := h.openIdentities(ctx)
	defer keys.close()
	offered := trust.algorithms()
	var mismatch error
	for {
		var authenticating bool
		var first sync.Once // the callback runs again at each rekeying
		verified := make(chan ssh.PublicKey, 1)
		current := trust
		client, err := h.handshake(ctx, &ssh.ClientConfig{
			Config: algorithms, User: h.user, HostKeyAlgorithms: offered,
			HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
				_, err := current.verify(key)
				if err == nil {
					first.Do(func() { verified <- key })
				}
				return err
			},
			Auth: []ssh.AuthMethod{ssh.PublicKeysCallback(func() ([]ssh.Signer, error) {
				authenticating = true
				return keys.signers, nil
			})},
		})
		refused, _ := errors.AsType[*HostKeyError](err)
		switch {
		case err == nil:
			h.presented = <-verified
			h.accepted, _ = trust.verify(h.presented)
			return client, nil
		case authenticating && !errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
			if !keys.unlockNext() {
				return nil, errors.Join(fmt.Errorf("%s did not let %s log in: load an authorized key with ssh-add, or pass --identity (%w)", h.addr(), h.user, err), keys.problems)
			}
		case refused == nil:
			return nil, cmp.Or(mismatch, fmt.Errorf("connect to %s: %w", h.addr(), err))
		case refused.Host != trust.name: // a jump host
			return nil, refused
		case refused.Reason == Unknown:
			if err := h.confirm(ctx, refused); err != nil {
				return nil, err
			}
			trust.accepted = h.accepted
		case refused.Reason == Changed && h.fingerprint != "" && ssh.FingerprintSHA256(refused.Key) != h.fingerprint:
			// A fingerprint does not say which of the host's keys it belongs to.
			mismatch = cmp.Or(mismatch, error(refused))
			rest := withoutKeyType(offered, refused.Key.Type())
			if len(rest) == 0 || len(rest) == len(offered) {
				return nil, mismatch
			}
			offered = rest
		default:
			return nil, refused
		}
	}
}

func (h *Host) handshake(ctx context.Context, cfg *ssh.ClientConfig) (*ssh.Client, error) {
	dial := new(net.Dialer).DialContext
	if h.jump != nil {
		via, err := h.jump.connect(ctx)
		if err != nil {
			return nil, fmt.Errorf("jump host: %w", err)
		}
		dial = via.DialContext
	}
	ctx, cancel := context.WithTimeout(ctx, h.pool.opt.Timeout)
	defer cancel()
	conn, err := dial(ctx, "tcp", h.addr())
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // tunnels have no deadlines
	c, channels, requests, err := ssh.NewClientConn(conn, h.addr(), cfg)
	if !stop() {
		return nil, fmt.Errorf("the SSH handshake did not finish: %w", ctx.Err())
	}
	if err != nil {
		return nil, err
	}
	return ssh.NewClient(c, channels, requests), nil
}
