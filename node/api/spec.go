package api

import (
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/pipeline"
)

// What a spec takes where it says nothing.
const (
	defaultMemoryBytes = 512 << 20
	defaultCPUMillis   = 500
	defaultPIDs        = 64
	defaultPriority    = 50
	defaultOutput      = 64 << 20
	defaultGrace       = 5 * time.Second
	defaultBackoff     = time.Second
)

// The bounds that the tags of client.TaskSpec publish, and those that tags
// cannot say.
const (
	maxName        = 128
	maxArgs        = 1024
	maxPath        = 4096
	maxMounts      = 64
	maxLabels      = 64
	maxConstraints = 32
	maxValues      = 64
	maxAbilities   = 32
	maxKey         = 128
	maxValue       = 256
	maxEnv         = 1024
	maxCPUMillis   = 1_024_000
	maxMemoryBytes = 1 << 50
	maxPIDs        = 1 << 20
	maxRetries     = 1000
	maxOutput      = 1 << 40 // what a worker keeps is its own, smaller bound
	maxGrace       = time.Hour
)

// maxFaults is how many faults of one spec are named: more nobody reads.
const maxFaults = 16

// faults gathers what is wrong with one spec.
type faults struct {
	prefix string // as in body.tasks[3].
	list   []client.ProblemField
}

func (f *faults) add(location, format string, args ...any) {
	if len(f.list) < maxFaults {
		f.list = append(f.list, client.ProblemField{Location: f.prefix + location, Message: fmt.Sprintf(format, args...)})
	}
}

func (f *faults) problem() *problem {
	if len(f.list) == 0 {
		return nil
	}
	p := newProblem(client.CodeInvalid, client.SeeErrors)
	p.Errors = f.list
	return p
}

// submission checks a spec that a principal submits, and encodes it for the
// state. Prefix says where the spec stands in the request, as in "body.".
func (s *server) submission(c *pipeline.Caller, t *client.TaskSpec, prefix string) (fsm.Submission, *problem) {
	f := &faults{prefix: prefix}
	spec := checkedSpec(t, f)
	spec.Shape.Namespace = fsm.ShapeNamespace(c.Namespace)
	bySandbox(&spec, f)
	if p := f.problem(); p != nil {
		return fsm.Submission{}, p
	}
	if p := s.granted(c.Principal, c.PolicyRole(), &spec, prefix); p != nil {
		return fsm.Submission{}, p
	}
	return encoded(&spec)
}

// granted asks the policy for everything that a spec wants beyond the empty
// sandbox.
func (s *server) granted(principal string, role fsm.Role, spec *fsm.Spec, prefix string) *problem {
	if p := s.supported(spec); p != nil {
		return p
	}
	if p := s.bindCredentials(spec, prefix); p != nil {
		return p
	}
	if p := s.locateImage(principal, spec, prefix); p != nil {
		return p
	}
	refused := s.cfg.Grants.Check(principal, role, spec)
	if len(refused) == 0 {
		return s.admitSpecFields(principal, spec, prefix)
	}
	p := newProblem(client.CodeGrantDenied, client.SeeErrors)
	for _, e := range refused[:min(len(refused), maxFaults)] {
		e.Location = prefix + e.Location
		p.Errors = append(p.Errors, e)
	}
	return p
}

func encoded(spec *fsm.Spec) (fsm.Submission, *problem) {
	raw, err := fsm.Marshal(*spec)
	if err != nil {
		return fsm.Submission{}, asProblem(err)
	}
	if len(raw) > fsm.MaxSpecBytes {
		return fsm.Submission{}, specTooLarge(len(raw))
	}
	return fsm.Submission{Shape: spec.Shape, Spec: raw}, nil
}

func specTooLarge(n int) *problem {
	return newProblem(client.CodeTooLarge,
		"the spec is %d bytes including stdin (max %d): upload large input and use inputs or stdin_blob", n, fsm.MaxSpecBytes)
}

// checkedSpec checks a spec and fills in what it leaves to defaults. The result is
// of use if there are no faults.
func checkedSpec(t *client.TaskSpec, f *faults) fsm.Spec {
	spec := fsm.Spec{
		Name: t.Name, Command: t.Command, WorkDir: t.WorkDir, Stdin: t.StdinBase64,
		Env: environment(t, f), Mounts: mounts(t, f), Shape: shape(t, f),
		PIDs:             uint32(within(f, "resources.pids", int64(t.Resources.PIDs), defaultPIDs, maxPIDs)),
		OutputLimitBytes: within(f, "output_limit_bytes", t.OutputLimit, defaultOutput, maxOutput),
		KillGrace:        lasting(f, "timeouts.grace", t.Timeouts.Grace, defaultGrace, maxGrace),
		CPUTimeLimit:     lasting(f, "timeouts.cpu", t.Timeouts.CPU, 0, fsm.MaxDuration),
	}
	command(t, f)
	limits(t, &spec, f)
	if t.Stdin != "" {
		if len(t.StdinBase64) > 0 {
			f.add("stdin", "cannot be combined with stdin_base64")
		}
		spec.Stdin = []byte(t.Stdin)
	}
	convertSpecFields(t, &spec, f)
	return spec
}

func command(t *client.TaskSpec, f *faults) {
	text(f, "name", t.Name, 0, maxName)
	if n := len(t.Command); n == 0 && t.Image == "" || n > maxArgs {
		f.add("command", "has %d parts: give the program and its arguments, at most %d parts", n, maxArgs)
	} else if n > 0 && t.Command[0] == "" {
		f.add("command[0]", "is empty: name a program")
	}
	for i, arg := range t.Command {
		if strings.IndexByte(arg, 0) >= 0 {
			f.add(fmt.Sprintf("command[%d]", i), "must not contain a NUL byte")
		}
	}
	if t.WorkDir != "" {
		absolute(f, "work_dir", t.WorkDir)
	}
}

func environment(t *client.TaskSpec, f *faults) []string {
	if len(t.Env) > maxEnv {
		f.add("env", "has %d variables, at most %d", len(t.Env), maxEnv)
		return nil
	}
	if len(t.Env) == 0 {
		return nil
	}
	env := make([]string, 0, len(t.Env))
	for _, k := range slices.Sorted(maps.Keys(t.Env)) {
		v := t.Env[k]
		switch {
		case !isName(k):
			f.add("env", "the name %.64q is invalid: want letters, digits and _, not starting with a digit, at most %d bytes", k, maxKey)
		case strings.IndexByte(v, 0) >= 0:
			f.add("env."+k, "must not contain a NUL byte")
		}
		env = append(env, k+"="+v)
	}
	return env
}

// isName reports whether a name is one that every shell and C library takes.
func isName(s string) bool {
	if s == "" || len(s) > maxKey {
		return false
	}
	for i, c := range []byte(s) {
		letter := c == '_' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
		if !letter && (i == 0 || c < '0' || c > '9') {
			return false
		}
	}
	return true
}

func mounts(t *client.TaskSpec, f *faults) []fsm.Mount {
	if len(t.Mounts) > maxMounts {
		f.add("mounts", "has %d, at most %d", len(t.Mounts), maxMounts)
		return nil
	}
	var list []fsm.Mount
	seen := map[string]bool{}
	for i, m := range t.Mounts {
		at := fmt.Sprintf("mounts[%d].", i)
		if m.Target == "" {
			m.Target = m.Source
		}
		absolute(f, at+"source", m.Source)
		absolute(f, at+"target", m.Target)
		if m.Target == "/" {
			f.add(at+"target", "must not be /, the sandbox's root")
		}
		if seen[m.Target] {
			f.add(at+"target", "%.64q is the target of an earlier mount too", m.Target)
		}
		seen[m.Target] = true
		list = append(list, fsm.Mount{Source: m.Source, Target: m.Target, Writable: m.Writable})
	}
	return list
}

// absolute wants a path with one meaning: what a policy checks must be what
// the sandbox mounts.
func absolute(f *faults, at, p string) {
	switch {
	case len(p) == 0 || p[0] != '/':
		f.add(at, "%.64q is not an absolute path", p)
	case len(p) > maxPath:
		f.add(at, "has %d bytes, at most %d", len(p), maxPath)
	case strings.IndexByte(p, 0) >= 0:
		f.add(at, "must not contain a NUL byte")
	case path.Clean(p) != p:
		f.add(at, "%.64q is not a clean path: write %.64q", p, path.Clean(p))
	}
}

func shape(t *client.TaskSpec, f *faults) fsm.Shape {
	s := fsm.Shape{
		Priority:     defaultPriority,
		CPUMillis:    uint32(cpuRange.within(f, "resources.cpu_millis", int64(t.Resources.CPUMillis), defaultCPUMillis)),
		MemoryBytes:  uint64(memoryRange.within(f, "resources.memory_bytes", t.Resources.MemoryBytes, defaultMemoryBytes)),
		QueueTimeout: lasting(f, "timeouts.queue", t.Timeouts.Queue, 0, fsm.MaxDuration),
		RunTimeout:   lasting(f, "timeouts.run", t.Timeouts.Run, 0, fsm.MaxDuration),
		RetryLimit:   uint32(within(f, "retry.limit", int64(t.Retry.Limit), 0, maxRetries)),
	}
	if t.Retry.Limit > 0 || t.Retry.Backoff != 0 {
		s.RetryBackoff = lasting(f, "retry.backoff", t.Retry.Backoff, defaultBackoff, fsm.MaxRetryBackoff)
	}
	if t.Priority != nil {
		s.Priority = uint8(min(max(*t.Priority, 0), 100))
		if int(s.Priority) != *t.Priority {
			f.add("priority", "is %d, want 0 to 100", *t.Priority)
		}
	}
	ok := true
	if t.Placement != "" {
		if s.Placement, ok = numberOf[fsm.Placement](placementNames, t.Placement); !ok {
			f.add("placement", "is %.64q, want spread or pack", t.Placement)
		}
	}
	if t.OnLost != "" {
		if s.OnLost, ok = numberOf[fsm.OnLost](onLostNames, t.OnLost); !ok {
			f.add("on_lost", "is %.64q, want retry or fail", t.OnLost)
		}
	}
	s.Labels = labels(t.Labels, f)
	s.Constraints = constraints(t.Constraints, f)
	s.Abilities = abilities(t.Abilities, f)
	return s
}

func labels(m map[string]string, f *faults) []fsm.Label {
	if len(m) > maxLabels {
		f.add("labels", "has %d, at most %d", len(m), maxLabels)
		return nil
	}
	if len(m) == 0 {
		return nil
	}
	list := make([]fsm.Label, 0, len(m))
	for _, k := range slices.Sorted(maps.Keys(m)) {
		text(f, "labels", k, 1, maxKey)
		text(f, "labels."+k, m[k], 0, maxValue)
		list = append(list, fsm.Label{Key: k, Value: m[k]})
	}
	return list
}

func constraints(list []client.Constraint, f *faults) []fsm.Constraint {
	if len(list) > maxConstraints {
		f.add("constraints", "has %d, at most %d", len(list), maxConstraints)
		return nil
	}
	var out []fsm.Constraint
	for i, c := range list {
		at := fmt.Sprintf("constraints[%d].", i)
		text(f, at+"key", c.Key, 1, maxKey)
		op, ok := numberOf[fsm.Operator](operatorNames, c.Op)
		takesValues := op == fsm.In || op == fsm.NotIn
		switch {
		case !ok:
			f.add(at+"op", "is %.64q, want in, not_in, exists or not_exists", c.Op)
		case takesValues && (len(c.Values) == 0 || len(c.Values) > maxValues):
			f.add(at+"values", "has %d, want 1 to %d", len(c.Values), maxValues)
		case !takesValues && len(c.Values) > 0:
			f.add(at+"values", "cannot be combined with %s", c.Op)
		}
		for j, v := range c.Values[:min(len(c.Values), maxValues)] {
			text(f, fmt.Sprintf("%svalues[%d]", at, j), v, 0, maxValue)
		}
		out = append(out, fsm.Constraint{Key: c.Key, Op: op, Values: c.Values})
	}
	return out
}

// abilities are a set: sorted, so that equal sets are equal shapes.
func abilities(list []string, f *faults) []string {
	if len(list) > maxAbilities {
		f.add("abilities", "has %d, at most %d", len(list), maxAbilities)
		return nil
	}
	for i, a := range list {
		text(f, fmt.Sprintf("abilities[%d]", i), a, 1, maxKey)
	}
	return slices.Compact(slices.Sorted(slices.Values(list)))
}

// text bounds a string and refuses control characters, which would garble
// tables and logs.
func text(f *faults, at, s string, least, most int) {
	if len(s) < least || len(s) > most {
		f.add(at, "has %d bytes, want %d to %d", len(s), least, most)
		return
	}
	for i := range len(s) {
		if s[i] < 0x20 || s[i] == 0x7f {
			f.add(at, "has a control character")
			return
		}
	}
}

// within is v, or the default for zero; out of 0 to most is a fault.
func within(f *faults, at string, v, def, most int64) int64 {
	switch {
	case v == 0:
		return def
	case v < 0 || v > most || v > math.MaxInt64/2:
		f.add(at, "is %d, want 0 to %d", v, most)
		return def
	}
	return v
}

func lasting(f *faults, at string, d client.Duration, def, most time.Duration) time.Duration {
	v := time.Duration(d)
	switch {
	case v == 0:
		return def
	case v < 0 || v > most:
		f.add(at, "is %s, at most %s", v, most)
		return def
	}
	return v
}
