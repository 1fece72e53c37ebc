package clispec

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/units"
)

// Flags are the flags that say what a task is granted.
type Flags struct {
	name, workDir, onLost, placement, Memory, outputLimit string
	onOutputLimit, scratch, network                       string
	ioRead, ioWrite                                       string
	cpus, maxCPUs                                         float64
	ioWeight                                              int
	secrets                                               []string
	cpuTime                                               time.Duration
	env, labels, mounts, constraints, abilities           []string
	cpuMillis, pids, priority, retries                    int
	queueTimeout, runTimeout, grace, backoff              time.Duration
	Stdin, keep                                           bool

	features []func(*client.TaskSpec) error // see registerSpecFlags

	Input Stdin // set by Spec and AdoptStdin
}

func (s *Flags) Add(f *pflag.FlagSet) {
	for _, feature := range specFeatures {
		s.features = append(s.features, feature.flags(f))
	}
	f.StringVar(&s.name, "name", "", "task name, for display and filtering")
	f.StringArrayVarP(&s.env, "env", "e", nil, "environment variable as KEY=value; KEY alone copies your value (repeatable)")
	f.StringArrayVarP(&s.labels, "label", "l", nil, "key=value, for filters (repeatable)")
	f.StringVarP(&s.workDir, "work-dir", "w", "", "working directory; a relative one must be in a --mount (default /work with --input, --output or a --disk without --writable; else the image's; else /tmp)")
	f.StringArrayVar(&s.mounts, "mount", nil, "grant a host path: PATH[:/target][:rw][:resolve], as in .:/src; resolve follows links on this machine (repeatable)")
	f.Float64Var(&s.cpus, "cpus", 0, "number of CPUs, as in 2 or 0.25 (default: reserve 0.5, and use up to 1)")
	f.Float64Var(&s.maxCPUs, "max-cpus", 0, "use idle CPUs up to this number, while --cpus is what is reserved (default the namespace's, or --cpus, or 1)")
	f.IntVar(&s.cpuMillis, "cpu-millis", 0, "thousandths of a CPU (default 500)")
	f.StringVar(&s.Memory, "memory", "", "memory, as in 256MiB or 1GiB (default 512MiB)")
	f.IntVar(&s.pids, "pids", 0, "processes and threads (default 32 per CPU, at least 1024)")
	f.IntVar(&s.priority, "priority", 50, "0 to 100, higher goes first")
	f.StringArrayVar(&s.constraints, "constraint", nil, "nodes by label: zone=a,b or zone!=a,b or zone or !zone (repeatable)")
	f.StringArrayVar(&s.abilities, "ability", nil, "sandbox ability that the node must have (repeatable)")
	f.StringVar(&s.placement, "placement", "", "auto (keeps large nodes free), spread or pack (default auto)")
	f.DurationVar(&s.queueTimeout, "queue-timeout", 0, "maximum time in the queue (default no limit)")
	f.DurationVar(&s.runTimeout, "timeout", 0, "maximum run time per attempt (default no limit)")
	f.DurationVar(&s.grace, "grace", 0, "time between SIGTERM and SIGKILL (default 5s, or 15s with --docker)")
	f.IntVar(&s.retries, "retry", 0, "number of retries after a failure")
	f.DurationVar(&s.backoff, "retry-backoff", 0, "delay before the first retry; doubles each time (default 1s)")
	f.StringVar(&s.onLost, "on-lost", "", "when the worker is lost: retry or fail (default retry, but fail with a service, or a writable mount or volume)")
	f.StringVar(&s.outputLimit, "output-limit", "", "output kept per attempt (default 64MiB)")
	f.StringVar(&s.onOutputLimit, "on-output-limit", "", "at the output limit: truncate to accept the cut, or end the task (default: a cut stdout makes this command exit with 125)")
	f.DurationVar(&s.cpuTime, "cpu-time", 0, "maximum CPU time per attempt (default no limit)")
	f.StringVar(&s.scratch, "scratch", "", "private writable directory in memory: SIZE or /target:SIZE[:FILES]")
	f.BoolVar(&s.keep, "keep", false, "keep the scratch directory for 'holdfast files'")
	f.StringArrayVar(&s.secrets, "secret", nil, "NAME=FILE: provide FILE as the secret /run/secrets/NAME (repeatable)")
	f.StringVar(&s.network, "network", "", "loopback or none (default loopback)")
	f.IntVar(&s.ioWeight, "io-weight", 0, "relative share of disk I/O under contention, 1 to 1000 (default 100)")
	f.StringVar(&s.ioRead, "io-read", "", "bytes per second from each disk, as in 10MiB (default no limit)")
	f.StringVar(&s.ioWrite, "io-write", "", "bytes per second to each disk (default no limit)")
	f.BoolVarP(&s.Stdin, "stdin", "i", false, "send this command's standard input, of any size (default only a file that nothing has read from, for run)")
}

// Spec builds the spec of command.
func (s *Flags) Spec(f *pflag.FlagSet, command []string, stdin io.Reader) (client.TaskSpec, error) {
	t := client.TaskSpec{
		Name: s.name, Command: command, WorkDir: s.workDir, OnLost: s.onLost, Placement: s.placement, Abilities: s.abilities,
		Resources: client.Resources{CPUMillis: s.cpuMillis, PIDs: s.pids, IOWeight: s.ioWeight},
		Timeouts:  client.Timeouts{Queue: client.Duration(s.queueTimeout), Run: client.Duration(s.runTimeout), Grace: client.Duration(s.grace), CPU: client.Duration(s.cpuTime)},
		Retry:     client.Retry{Limit: s.retries, Backoff: client.Duration(s.backoff)}, OnOutputLimit: s.onOutputLimit,
	}
	var errs []error
	fail := func(flag string, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("--%s: %w", flag, err))
		}
	}
	for _, d := range []struct {
		flag string
		d    time.Duration
	}{{"queue-timeout", s.queueTimeout}, {"timeout", s.runTimeout}, {"grace", s.grace}, {"cpu-time", s.cpuTime}, {"retry-backoff", s.backoff}} {
		if d.d < 0 {
			fail(d.flag, fmt.Errorf("%v: must not be negative", d.d))
		}
	}
	if f.Changed("grace") && s.grace == 0 {
		t.Timeouts.Grace = client.Duration(time.Nanosecond) // in a spec, zero selects the default
	}
	switch {
	case !f.Changed("cpus"):
	case f.Changed("cpu-millis"):
		fail("cpus", errors.New("cannot be combined with --cpu-millis"))
	case s.cpus >= 0.01 && s.cpus <= 1024:
		t.Resources.CPUMillis = int(math.Round(s.cpus * 1000))
	default:
		fail("cpus", fmt.Errorf("%v: want 0.01 to 1024", s.cpus))
	}
	switch {
	case !f.Changed("max-cpus"):
	case f.Changed("cpus") && s.maxCPUs < s.cpus:
		fail("max-cpus", fmt.Errorf("%v is less than the %v that are reserved: raise it, or lower --cpus", s.maxCPUs, s.cpus))
	case s.maxCPUs >= 0.01 && s.maxCPUs <= 1024:
		t.Resources.MaxCPUMillis = int(math.Round(s.maxCPUs * 1000))
	default:
		fail("max-cpus", fmt.Errorf("%v: want 0.01 to 1024", s.maxCPUs))
	}
	if f.Changed("priority") {
		t.Priority = &s.priority
	}
	var err error
	t.Env, err = ParseEnv(s.env)
	fail("env", err)
	t.Labels, err = ParseLabels(s.labels)
	fail("label", err)
	for _, m := range s.mounts {
		mount, err := parseMount(m)
		fail("mount", err)
		t.Mounts = append(t.Mounts, mount)
	}
	for _, c := range s.constraints {
		con, err := parseConstraint(c)
		fail("constraint", err)
		t.Constraints = append(t.Constraints, con)
	}
	t.Resources.MemoryBytes, err = ParseSize(s.Memory)
	fail("memory", err)
	t.OutputLimit, err = ParseSize(s.outputLimit)
	fail("output-limit", err)
	t.Scratch, err = parseScratch(s.scratch)
	fail("scratch", err)
	if s.keep {
		if t.Scratch == nil {
			t.Scratch = &client.Scratch{}
		}
		t.Scratch.Keep = true
	}
	t.Network = s.network
	t.Resources.IOReadBPS, err = ParseSize(s.ioRead)
	fail("io-read", err)
	t.Resources.IOWriteBPS, err = ParseSize(s.ioWrite)
	fail("io-write", err)
	t.Secrets, err = readSecrets(s.secrets)
	fail("secret", err)
	for _, apply := range s.features {
		if err := apply(&t); err != nil {
			errs = append(errs, err)
		}
	}
	fail("work-dir", resolveWorkDir(&t))
	if len(errs) > 0 {
		return t, cli.Usagef("%w", errors.Join(errs...))
	}
	if s.Stdin {
		err = s.sendStdin(&t, stdin)
	}
	return t, err
}

func ParseEnv(words []string) (map[string]string, error) {
	if len(words) == 0 {
		return nil, nil
	}
	out := map[string]string{}
	for _, w := range words {
		k, v, ok := strings.Cut(w, "=")
		if !ok {
			if v, ok = os.LookupEnv(k); !ok {
				return nil, fmt.Errorf("%s is not set here; give %s=value", k, k)
			}
		}
		if k == "" {
			return nil, fmt.Errorf("%q: want KEY=value", w)
		}
		out[k] = v
	}
	return out, nil
}

func ParseLabels(words []string) (map[string]string, error) {
	if len(words) == 0 {
		return nil, nil
	}
	out := map[string]string{}
	for _, w := range words {
		k, v, ok := strings.Cut(w, "=")
		if !ok || k == "" {
			return nil, fmt.Errorf("%q: want key=value", w)
		}
		out[k] = v
	}
	return out, nil
}

// parseConstraint reads key=a,b or key==a,b or key!=a,b or key or !key.
func parseConstraint(s string) (client.Constraint, error) {
	key, values, ok := strings.Cut(s, "=")
	c := client.Constraint{Key: key, Op: "in"}
	switch {
	case !ok && strings.HasPrefix(s, "!"):
		c.Key, c.Op = s[1:], "not_exists"
	case !ok:
		c.Op = "exists"
	case strings.HasSuffix(key, "!"):
		c.Key, c.Op = key[:len(key)-1], "not_in"
	}
	if ok {
		values = strings.TrimSpace(strings.TrimPrefix(values, "="))
		for v := range strings.SplitSeq(values, ",") {
			c.Values = append(c.Values, strings.TrimSpace(v))
		}
	}
	if c.Key = strings.TrimSpace(c.Key); c.Key == "" || ok && values == "" {
		return c, fmt.Errorf("%q: want zone=a,b or zone!=a,b or zone or !zone", s)
	}
	return c, nil
}

// ParseSize reads bytes with an optional unit; empty is 0, the default.
func ParseSize(s string) (int64, error) {
	if s == "" {
		return 0, nil
	}
	n, err := units.ParseSize(s)
	if err == nil && n == 0 {
		err = fmt.Errorf("%q: want a size such as 256MiB or 1GiB", s)
	}
	return n, err
}
