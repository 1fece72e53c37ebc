package cli

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/client"
	"holdfast/internal/textfile"
)

const ConnectionHelp = `Connection settings, in order of precedence:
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

// Connection is what one source says about a cluster; empty fields say
// nothing.
type Connection struct {
	Addrs       []string `yaml:"addrs,omitempty" json:"addrs,omitempty"`
	Socket      string   `yaml:"socket,omitempty" json:"socket,omitempty"`
	Token       string   `yaml:"token,omitempty" json:"-"`
	TokenFile   string   `yaml:"token_file,omitempty" json:"token_file,omitempty"`
	CAPin       string   `yaml:"ca_pin,omitempty" json:"ca_pin,omitempty"`
	CACert      string   `yaml:"ca_cert,omitempty" json:"ca_cert,omitempty"`
	SystemRoots bool     `yaml:"system_roots,omitempty" json:"system_roots,omitempty"`
	Namespace   string   `yaml:"namespace,omitempty" json:"namespace,omitempty"`
}

func (c Connection) Names() bool    { return len(c.Addrs) > 0 || c.Socket != "" }
func (c Connection) HasToken() bool { return c.Token != "" || c.TokenFile != "" }
func (c Connection) Trusts() bool   { return c.CAPin != "" || c.CACert != "" || c.SystemRoots }

// Over returns c with what it leaves out taken from low. Alternatives go
// together: an address hides a lower socket, a token a lower token file.
func (c Connection) Over(low Connection) Connection {
	c.Namespace = cmp.Or(c.Namespace, low.Namespace)
	if !c.Names() {
		c.Addrs, c.Socket = low.Addrs, low.Socket
	}
	if !c.HasToken() {
		c.Token, c.TokenFile = low.Token, low.TokenFile
	}
	if !c.Trusts() {
		c.CAPin, c.CACert, c.SystemRoots = low.CAPin, low.CACert, low.SystemRoots
	}
	return c
}

// Lookup reads the environment, then .env. An empty variable counts as none:
// that is how shells and service managers clear one.
func (a *App) Lookup(key string) (string, bool, error) {
	if v, ok := a.Env(key); ok && v != "" {
		return v, true, nil
	}
	m, err := a.Dotenv()
	v := m[key]
	return v, v != "", err
}

// connectionOf is what HOLDFAST_ variables say.
func connectionOf(get func(key string) string) Connection {
	systemRoots, _ := strconv.ParseBool(get("HOLDFAST_SYSTEM_ROOTS")) // anything else trusts nothing
	return Connection{
		Addrs:  strings.FieldsFunc(get("HOLDFAST_ADDR"), func(r rune) bool { return r == ',' || r == ' ' }),
		Socket: get("HOLDFAST_SOCKET"),
		Token:  get("HOLDFAST_TOKEN"), TokenFile: get("HOLDFAST_TOKEN_FILE"),
		CAPin: get("HOLDFAST_CA_PIN"), CACert: get("HOLDFAST_CA_CERT"), SystemRoots: systemRoots,
		Namespace: get("HOLDFAST_NAMESPACE"),
	}
}

// Resolved is where a command connects and why.
type Resolved struct {
	Connection
	Source string // for people
}

// Resolve finds the connection. A profile that nobody named now, because it is the
// current one or .env names it, is taken whole or not at all: its token must not go
// to an address that came from elsewhere. No profile's and no environment's token
// goes where .env says: that comes with a folder, and may be a stranger's.
func (a *App) Resolve() (Resolved, error) {
	file, err := a.Dotenv()
	if err != nil {
		return Resolved{}, err
	}
	env := func(key string) string { v, _ := a.Env(key); return v }
	own := a.Conn.Over(connectionOf(env))
	c, source := own.Over(connectionOf(func(key string) string { return file[key] })), "flags and environment"
	led := c.Names() != own.Names() || c.Trusts() != own.Trusts() // by .env
	if led && len(c.Addrs) > 0 && own.HasToken() && !a.Conn.HasToken() {
		return Resolved{}, Exit(ExitRefused, errors.New(".env sets the address or CA, so the token from the environment is not sent there: set both in the same place, or pass --token-file"))
	}
	profile, others := cmp.Or(a.ProfileName, env("HOLDFAST_PROFILE")), ""
	if profile != "" || !c.Names() {
		p, err := a.LoadProfiles()
		if err != nil {
			return Resolved{}, err
		}
		if profile = cmp.Or(profile, file["HOLDFAST_PROFILE"], p.Current); profile != "" {
			found, ok := p.Profiles[profile]
			if a.ProfilesPath() == "" {
				return Resolved{}, ErrNoHome
			}
			if !ok {
				return Resolved{}, Usagef("there is no profile %q in %s; holdfast config list prints them", profile, a.ProfilesPath())
			}
			if found.HasToken() && !c.HasToken() && led {
				return Resolved{}, Exit(ExitRefused, fmt.Errorf(".env sets the address or CA, so the token of profile %s is not sent there: remove that setting from .env, or pass --token-file", profile))
			}
			c, source = c.Over(found), "profile "+profile
		} else if len(p.Profiles) > 0 {
			others = fmt.Sprintf("\nNo profile is selected: use 'holdfast config use' or --profile with one of %s", strings.Join(slices.Sorted(maps.Keys(p.Profiles)), ", "))
		}
	}
	if !c.Names() {
		var tried []string
		if c.Socket, tried = a.localSocket(); c.Socket == "" {
			return Resolved{}, Exit(ExitUnavailable, fmt.Errorf("no cluster is configured and no node of yours runs on this machine\n  looked for: %s\n%s%s", strings.Join(tried, ", "), firstNodeAdvice(runtime.GOOS, os.Geteuid()), others))
		}
		source = "local node"
	}
	return Resolved{c, source}, nil
}

// given says where a setting came from: a flag goes before all of r's source.
func (a *App) given(value, flag string, r Resolved) string {
	if value != "" {
		return flag
	}
	return r.Source
}

// tellRetries says why an answer takes long. Short waits are not worth a line: a
// person wonders after a second, also when the failed try itself took so long, as
// where no leader can be elected.
func (a *App) tellRetries(begun time.Time) func(client.RetryEvent) {
	var last atomic.Int64 // of the last try's end
	last.Store(begun.UnixNano())
	return func(e client.RetryEvent) {
		if p, ok := errors.AsType[*client.Problem](e.Err); ok && p.Reason == client.ReasonLookingUp {
			a.Note("looking up the URLs: %s", Clean(p.Detail))
			return
		}
		now := time.Now().UnixNano()
		took := time.Duration(now - last.Swap(now+int64(e.Delay)))
		stalled := e.Delay > 5*time.Second && client.HasCode(e.Err, client.CodeRateLimited) // a script would seem to hang
		if !a.ErrTTY && !stalled || e.Delay < 400*time.Millisecond && took < Patience {
			return
		}
		when := "now"
		if in := e.Delay.Round(100 * time.Millisecond); in > 0 {
			when = "in " + in.String()
		}
		a.Note("%s: %v; trying again %s", e.Addr, e.Err, when)
	}
}

func (a *App) ClientConfig() (client.Config, error) {
	r, err := a.Resolve()
	if err != nil {
		return client.Config{}, err
	}
	cfg := client.Config{Addrs: r.Addrs, UnixSocket: r.Socket, Token: r.Token, Namespace: r.Namespace, CAPin: r.CAPin, SystemRoots: r.SystemRoots, UserAgent: "holdfast-cli/" + a.Version}
	if cfg.Retry.Attempts, err = a.Attempts(); err != nil {
		return cfg, err
	}
	cfg.WaitOutRateLimits = cfg.Retry.Attempts == 0 // HOLDFAST_ATTEMPTS stays a limit
	cfg.OnRetry = a.tellRetries(time.Now())
	cfg.OnAnswer = func(client.Answer) { a.Reached.Store(true) }
	cfg.DigestCache = a.digestCache()
	if len(r.Addrs) > 0 && r.Socket != "" {
		return cfg, Usagef("an address (%s) and a socket (%s) are mutually exclusive", strings.Join(r.Addrs, ","), r.Socket)
	}
	if cfg.UnixSocket != "" {
		cfg.Addrs, cfg.Token, cfg.CAPin, r.CACert = nil, "", "", ""
		if a.Conn.TokenFile == "" {
			return cfg, nil // the node knows the caller
		}
	}
	a.followServers(&cfg, r)
	if r.TokenFile != "" {
		if cfg.Token, err = ReadSecret(r.TokenFile); err != nil {
			return cfg, fmt.Errorf("token file, from %s: %w", a.given(a.Conn.TokenFile, "--token-file", r), err)
		}
		if len(strings.Fields(cfg.Token)) > 1 {
			return cfg, Usagef("token file, from %s: %s holds more than a token: keep only the word that begins with hf_", a.given(a.Conn.TokenFile, "--token-file", r), r.TokenFile)
		}
		cfg.CurrentToken = followTokenFile(r.TokenFile, cfg.Token)
	}
	if r.CACert != "" {
		if cfg.CACert, err = textfile.ReadFile(r.CACert, textfile.MaxSize); err != nil {
			return cfg, fmt.Errorf("CA certificate, from %s: %w", a.given(a.Conn.CACert, "--ca-cert", r), err)
		}
	}
	if cfg.Token == "" {
		return a.WithSession(cfg)
	}
	return cfg, nil
}

// Attempts is how often a call is tried, 0 for the SDK's default.
func (a *App) Attempts() (int, error) {
	v, ok, err := a.Lookup("HOLDFAST_ATTEMPTS")
	if !ok || err != nil {
		return 0, err
	}
	n, err := strconv.Atoi(v)
	if err != nil || n < 1 || n > 1000 {
		return 0, Usagef("HOLDFAST_ATTEMPTS: %q: want a number from 1 to 1000", v)
	}
	return n, nil
}

// DevSocket is where a running "holdfast dev" publishes its socket, the first place
// that there is: in the user's own folder, so that nobody else can take its place.
// The last one is the own socket of a node with the default data folder.
func DevSocket(env func(string) (string, bool)) []string {
	var out []string
	if dir, ok := env("XDG_RUNTIME_DIR"); ok && dir != "" {
		out = append(out, filepath.Join(dir, "holdfast", "dev.sock"))
	}
	if dir := DevData(env); dir != "" {
		out = append(out, dir+".sock", filepath.Join(dir, "holdfast.sock"))
	}
	return out
}

// DevData is the data folder of "holdfast dev": under the user's data home.
func DevData(env func(string) (string, bool)) string {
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
func (a *App) localSocket() (path string, tried []string) {
	if dir, ok, _ := a.Lookup("HOLDFAST_DATA"); ok && dir != "" {
		tried = append(tried, filepath.Join(dir, "holdfast.sock"))
	}
	tried = append(tried, DevSocket(a.Env)...)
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

// ConnectionFlags repeats the connection flags that were given, for use in any directory.
func (a *App) ConnectionFlags() (words []string) {
	add := func(flag, value string) {
		if value != "" {
			words = append(words, "--"+flag+"="+value)
		}
	}
	addFile := func(flag, file string) {
		if absolute, err := filepath.Abs(file); err == nil && file != "" {
			add(flag, absolute)
		}
	}
	add("profile", a.ProfileName)
	add("namespace", a.Conn.Namespace)
	add("addr", strings.Join(a.Conn.Addrs, ","))
	add("ca-pin", a.Conn.CAPin)
	addFile("ca-cert", a.Conn.CACert)
	addFile("token-file", a.Conn.TokenFile)
	addFile("socket", a.Conn.Socket)
	if a.Conn.SystemRoots {
		add("system-roots", "true")
	}
	return words
}
