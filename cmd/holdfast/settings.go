package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/client"
	"holdfast/client/textfile"
)

const connectionHelp = `Connection settings, in order of precedence:
  1. flags: --addr, --socket, --token-file, --ca-pin, --ca-cert, --profile
  2. environment, including a .env file in the current directory (rejected if
     others can read it): HOLDFAST_ADDR, HOLDFAST_SOCKET, HOLDFAST_TOKEN,
     HOLDFAST_TOKEN_FILE, HOLDFAST_CA_PIN, HOLDFAST_CA_CERT, HOLDFAST_PROFILE.
     An address from .env uses only a token from that file or from a flag.
  3. the current profile, see 'holdfast config'. An address or socket from 1 or 2
     skips it: --addr alone does not use its CA or token; --profile NAME does.
  4. the Unix socket of a node on this machine: $HOLDFAST_DATA, a running
     'holdfast dev', /var/lib/holdfast
Without a token, the session from 'holdfast login' is used.
On a socket you authenticate as your Unix user, unless you pass --token-file.
HOLDFAST_ATTEMPTS sets the number of tries per call (default 8, about 3.5 s).
`

// connection is what one source says about a cluster; empty fields say
// nothing.
type connection struct {
	Addrs       []string `yaml:"addrs,omitempty" json:"addrs,omitempty"`
	Socket      string   `yaml:"socket,omitempty" json:"socket,omitempty"`
	Token       string   `yaml:"token,omitempty" json:"-"`
	TokenFile   string   `yaml:"token_file,omitempty" json:"token_file,omitempty"`
	CAPin       string   `yaml:"ca_pin,omitempty" json:"ca_pin,omitempty"`
	CACert      string   `yaml:"ca_cert,omitempty" json:"ca_cert,omitempty"`
	SystemRoots bool     `yaml:"system_roots,omitempty" json:"system_roots,omitempty"`
	Namespace   string   `yaml:"namespace,omitempty" json:"namespace,omitempty"`
}

func (c connection) names() bool    { return len(c.Addrs) > 0 || c.Socket != "" }
func (c connection) hasToken() bool { return c.Token != "" || c.TokenFile != "" }
func (c connection) trusts() bool   { return c.CAPin != "" || c.CACert != "" || c.SystemRoots }

// over returns c with what it leaves out taken from low. Alternatives go
// together: an address hides a lower socket, a token a lower token file.
func (c connection) over(low connection) connection {
	c.Namespace = cmp.Or(c.Namespace, low.Namespace)
	if !c.names() {
		c.Addrs, c.Socket = low.Addrs, low.Socket
	}
	if !c.hasToken() {
		c.Token, c.TokenFile = low.Token, low.TokenFile
	}
	if !c.trusts() {
		c.CAPin, c.CACert, c.SystemRoots = low.CAPin, low.CACert, low.SystemRoots
	}
	return c
}

// lookup reads the environment, then .env. An empty variable counts as none:
// that is how shells and service managers clear one.
func (a *app) lookup(key string) (string, bool, error) {
	if v, ok := a.env(key); ok && v != "" {
		return v, true, nil
	}
	m, err := a.dotenv()
	v := m[key]
	return v, v != "", err
}

// connectionOf is what HOLDFAST_ variables say.
func connectionOf(get func(key string) string) connection {
	systemRoots, _ := strconv.ParseBool(get("HOLDFAST_SYSTEM_ROOTS")) // anything else trusts nothing
	return connection{
		Addrs:  strings.FieldsFunc(get("HOLDFAST_ADDR"), func(r rune) bool { return r == ',' || r == ' ' }),
		Socket: get("HOLDFAST_SOCKET"),
		Token:  get("HOLDFAST_TOKEN"), TokenFile: get("HOLDFAST_TOKEN_FILE"),
		CAPin: get("HOLDFAST_CA_PIN"), CACert: get("HOLDFAST_CA_CERT"), SystemRoots: systemRoots,
		Namespace: get("HOLDFAST_NAMESPACE"),
	}
}

// resolved is where a command connects and why.
type resolved struct {
	connection
	Source string // for people
}

// resolve finds the connection. A profile that nobody named now, because it is the
// current one or .env names it, is taken whole or not at all: its token must not go
// to an address that came from elsewhere. No profile's and no environment's token
// goes where .env says: that comes with a folder, and may be a stranger's.
func (a *app) resolve() (resolved, error) {
	file, err := a.dotenv()
	if err != nil {
		return resolved{}, err
	}
	env := func(key string) string { v, _ := a.env(key); return v }
	own := a.conn.over(connectionOf(env))
	c, source := own.over(connectionOf(func(key string) string { return file[key] })), "flags and environment"
	led := c.names() != own.names() || c.trusts() != own.trusts() // by .env
	if led && len(c.Addrs) > 0 && own.hasToken() && !a.conn.hasToken() {
		return resolved{}, &exitError{exitRefused, errors.New(".env sets the address or CA, so the token from the environment is not sent there: set both in the same place, or pass --token-file")}
	}
	profile, others := cmp.Or(a.profileName, env("HOLDFAST_PROFILE")), ""
	if profile != "" || !c.names() {
		p, err := a.loadProfiles()
		if err != nil {
			return resolved{}, err
		}
		if profile = cmp.Or(profile, file["HOLDFAST_PROFILE"], p.Current); profile != "" {
			found, ok := p.Profiles[profile]
			if a.profilesPath() == "" {
				return resolved{}, errNoHome
			}
			if !ok {
				return resolved{}, usagef("there is no profile %q in %s; holdfast config list prints them", profile, a.profilesPath())
			}
			if found.hasToken() && !c.hasToken() && led {
				return resolved{}, &exitError{exitRefused, fmt.Errorf(".env sets the address or CA, so the token of profile %s is not sent there: remove that setting from .env, or pass --token-file", profile)}
			}
			c, source = c.over(found), "profile "+profile
		} else if len(p.Profiles) > 0 {
			others = fmt.Sprintf("\nNo profile is selected: use 'holdfast config use' or --profile with one of %s", strings.Join(slices.Sorted(maps.Keys(p.Profiles)), ", "))
		}
	}
	if !c.names() {
		var tried []string
		if c.Socket, tried = a.localSocket(); c.Socket == "" {
			return resolved{}, &exitError{exitUnavailable, fmt.Errorf("no cluster is configured and no node of yours runs on this machine\n  looked for: %s\nStart one with 'holdfast dev', or name a cluster with --addr, HOLDFAST_ADDR or 'holdfast config set'%s", strings.Join(tried, ", "), others)}
		}
		source = "local node"
	}
	return resolved{c, source}, nil
}

// given says where a setting came from: a flag goes before all of r's source.
func (a *app) given(value, flag string, r resolved) string {
	if value != "" {
		return flag
	}
	return r.Source
}

// tellRetries says why an answer takes long. Short waits are not worth a line: a
// person wonders after a second, also when the failed try itself took so long, as
// where no leader can be elected.
func (a *app) tellRetries(begun time.Time) func(client.RetryEvent) {
	var last atomic.Int64 // of the last try's end
	last.Store(begun.UnixNano())
	return func(e client.RetryEvent) {
		now := time.Now().UnixNano()
		took := time.Duration(now - last.Swap(now+int64(e.Delay)))
		stalled := e.Delay > 5*time.Second && client.HasCode(e.Err, client.CodeRateLimited) // a script would seem to hang
		if !a.errTTY && !stalled || e.Delay < 400*time.Millisecond && took < patience {
			return
		}
		when := "now"
		if in := e.Delay.Round(100 * time.Millisecond); in > 0 {
			when = "in " + in.String()
		}
		a.note("%s: %v; trying again %s", e.Addr, e.Err, when)
	}
}

func (a *app) clientConfig() (client.Config, error) {
	r, err := a.resolve()
	if err != nil {
		return client.Config{}, err
	}
	cfg := client.Config{Addrs: r.Addrs, UnixSocket: r.Socket, Token: r.Token, Namespace: r.Namespace, CAPin: r.CAPin, SystemRoots: r.SystemRoots, UserAgent: "holdfast-cli/" + version()}
	if cfg.Retry.Attempts, err = a.attempts(); err != nil {
		return cfg, err
	}
	cfg.OnRetry = a.tellRetries(time.Now())
	if len(r.Addrs) > 0 && r.Socket != "" {
		return cfg, usagef("an address (%s) and a socket (%s) are mutually exclusive", strings.Join(r.Addrs, ","), r.Socket)
	}
	if cfg.UnixSocket != "" {
		cfg.Addrs, cfg.Token, cfg.CAPin, r.CACert = nil, "", "", ""
		if a.conn.TokenFile == "" {
			return cfg, nil // the node knows the caller
		}
	}
	a.followServers(&cfg, r)
	if r.TokenFile != "" {
		if cfg.Token, err = readSecret(r.TokenFile); err != nil {
			return cfg, fmt.Errorf("token file, from %s: %w", a.given(a.conn.TokenFile, "--token-file", r), err)
		}
		if len(strings.Fields(cfg.Token)) > 1 {
			return cfg, usagef("token file, from %s: %s holds more than a token: keep only the word that begins with hf_", a.given(a.conn.TokenFile, "--token-file", r), r.TokenFile)
		}
	}
	if r.CACert != "" {
		if cfg.CACert, err = textfile.ReadFile(r.CACert, textfile.MaxSize); err != nil {
			return cfg, fmt.Errorf("CA certificate, from %s: %w", a.given(a.conn.CACert, "--ca-cert", r), err)
		}
	}
	if cfg.Token == "" {
		return a.withSession(cfg)
	}
	return cfg, nil
}

// attempts is how often a call is tried, 0 for the SDK's default.
func (a *app) attempts() (int, error) {
	v, ok, err := a.lookup("HOLDFAST_ATTEMPTS")
	if !ok || err != nil {
		return 0, err
	}
	n, err := strconv.Atoi(v)
	if err != nil || n < 1 || n > 1000 {
		return 0, usagef("HOLDFAST_ATTEMPTS: %q: want a number from 1 to 1000", v)
	}
	return n, nil
}

// devSocket is where a running "holdfast dev" publishes its socket, the first place
// that there is: in the user's own folder, so that nobody else can take its place.
// The last one is the own socket of a node with the default data folder.
func devSocket(env func(string) (string, bool)) []string {
	var out []string
	if dir, ok := env("XDG_RUNTIME_DIR"); ok && dir != "" {
		out = append(out, filepath.Join(dir, "holdfast", "dev.sock"))
	}
	if dir := devData(env); dir != "" {
		out = append(out, dir+".sock", filepath.Join(dir, "holdfast.sock"))
	}
	return out
}

// devData is the data folder of "holdfast dev": under the user's data home.
func devData(env func(string) (string, bool)) string {
	if dir, ok := env("XDG_DATA_HOME"); ok && dir != "" {
		return filepath.Join(dir, "holdfast", "dev")
	}
	if home, ok := env("HOME"); ok && home != "" {
		return filepath.Join(home, ".local", "share", "holdfast", "dev")
	}
	return ""
}

// localSocket finds the socket of a node on this machine. It must belong to
// the caller or to root: a stranger's socket could collect what is submitted.
func (a *app) localSocket() (path string, tried []string) {
	if dir, ok, _ := a.lookup("HOLDFAST_DATA"); ok && dir != "" {
		tried = append(tried, filepath.Join(dir, "holdfast.sock"))
	}
	tried = append(tried, devSocket(a.env)...)
	tried = append(tried, "/var/lib/holdfast/holdfast.sock")
	for _, p := range tried {
		info, err := os.Stat(p)
		if err != nil || info.Mode().Type() != os.ModeSocket {
			continue
		}
		if !ownedByUserOrRoot(info) || !answers(p) {
			continue
		}
		return p, nil
	}
	return "", tried
}
