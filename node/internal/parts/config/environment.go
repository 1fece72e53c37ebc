package config

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"holdfast/internal/units"
)

// FromEnv overrides c by HOLDFAST_ variables, one per line of the file:
// HOLDFAST_LISTEN, HOLDFAST_LOG_LEVEL and so on.
func (c *Config) FromEnv(lookup func(string) (string, bool)) error {
	var errs []error
	text := func(name string, to *string) {
		if v, ok := lookup("HOLDFAST_" + name); ok {
			*to = v
		}
	}
	number := func(name string, set func(int64)) {
		v, ok := lookup("HOLDFAST_" + name)
		if !ok {
			return
		}
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil && strings.HasSuffix(name, "_BYTES") {
			n, err = units.ParseSize(v)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("HOLDFAST_%s: %q is not a whole number", name, v))
			return
		}
		set(n)
	}
	duration := func(name string, to *Duration) {
		if v, ok := lookup("HOLDFAST_" + name); ok {
			if err := to.UnmarshalText([]byte(v)); err != nil {
				errs = append(errs, fmt.Errorf("HOLDFAST_%s: %w", name, err))
			}
		}
	}
	text("DATA", &c.Data)
	text("NAME", &c.Name)
	text("LISTEN", &c.Listen)
	text("ADVERTISE", &c.Advertise)
	text("CGROUP", &c.Cgroup)
	text("SANDBOX_GVISOR", &c.Sandbox.GVisor)
	text("SANDBOX_ROOT", &c.Sandbox.Root)
	text("SANDBOX_EGRESS_PROXY", &c.Sandbox.EgressProxy)
	text("SANDBOX_EGRESS_CA_FILE", &c.Sandbox.EgressCAFile)
	if v, ok := lookup("HOLDFAST_SANDBOX_EGRESS_ALLOW"); ok {
		c.Sandbox.EgressAllow = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if v, ok := lookup("HOLDFAST_SANDBOX_EGRESS_NO_PROXY"); ok {
		c.Sandbox.EgressNoProxy = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	text("JOIN_SERVER_SECRET_FILE", &c.Join.ServerSecretFile)
	text("JOIN_WORKER_SECRET_FILE", &c.Join.WorkerSecretFile)
	text("JOIN_DISCOVERY", &c.Join.Discovery)
	if v, ok := lookup("HOLDFAST_JOIN_EPHEMERAL"); ok {
		var err error
		if c.Join.Ephemeral, err = strconv.ParseBool(v); err != nil {
			errs = append(errs, fmt.Errorf("HOLDFAST_JOIN_EPHEMERAL is %.20q, want 1 or 0", v))
		}
	}
	text("UNSEAL_FILE", &c.UnsealFile)
	text("TLS_CERT_FILE", &c.TLS.CertFile)
	text("TLS_KEY_FILE", &c.TLS.KeyFile)
	if v, ok := lookup("HOLDFAST_TLS_NAMES"); ok {
		c.TLS.Names = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	text("LOG_LEVEL", &c.Log.Level)
	text("LOG_FORMAT", &c.Log.Format)
	text("LOG_FILE", &c.Log.File)
	if v, ok := lookup("HOLDFAST_PEERS"); ok {
		c.Peers = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if v, ok := lookup("HOLDFAST_NAMESPACES"); ok {
		c.Namespaces = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if v, ok := lookup("HOLDFAST_LABELS"); ok {
		labels, err := ParseLabels(strings.FieldsFunc(v, func(r rune) bool { return r == ',' }))
		if err != nil {
			errs = append(errs, fmt.Errorf("HOLDFAST_LABELS: %w", err))
		}
		c.Labels = labels
	}
	number("CPU_MILLIS", func(n int64) { c.CPUMillis = n })
	number("MEMORY_BYTES", func(n int64) { c.MemoryBytes = n })
	number("RESERVED_MEMORY_BYTES", func(n int64) { c.ReservedMemoryBytes = n })
	number("OUTPUT_BYTES", func(n int64) { c.OutputBytes = n })
	number("CACHE_MIN_FREE", func(n int64) { c.CacheMinFree = int(n) })
	number("SANDBOX_WARM_MAX", func(n int64) { c.Sandbox.WarmMax = int(n) })
	number("SANDBOX_UID_BASE", func(n int64) { c.Sandbox.UIDBase = int(n) })
	number("SANDBOX_UID_COUNT", func(n int64) { c.Sandbox.UIDCount = int(n) })
	number("VOTERS", func(n int64) { c.Voters = int(n) })
	duration("DRAIN", &c.Drain)
	duration("STOP_LIMIT", &c.StopLimit)
	duration("NOTICE", &c.Notice)
	duration("NOTICE_DRAIN", &c.NoticeDrain)
	duration("IDLE_EXIT", &c.IdleExit)
	duration("LEASE", &c.Lease)
	duration("STALL_LIMIT", &c.StallLimit)
	duration("STABLE", &c.Stable)
	duration("REPLACE_AFTER", &c.ReplaceAfter)
	if v, ok := lookup("HOLDFAST_SANDBOX_ALLOW_MISSING"); ok {
		c.Sandbox.AllowMissing = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if v, ok := lookup("HOLDFAST_SANDBOX_ETC"); ok {
		c.Sandbox.Etc = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	for name, list := range map[string]*[]string{
		"HOLDFAST_SANDBOX_PATHS":         &c.Sandbox.Paths,
		"HOLDFAST_SANDBOX_ACCOUNT_PATHS": &c.Sandbox.AccountPaths,
		"HOLDFAST_SANDBOX_ACCOUNT_HOMES": &c.Sandbox.AccountHomes,
		"HOLDFAST_SANDBOX_ACCOUNT_UIDS":  &c.Sandbox.AccountUIDs,
		"HOLDFAST_SANDBOX_ACCOUNT_GIDS":  &c.Sandbox.AccountGIDs,
	} {
		if v, ok := lookup(name); ok {
			*list = strings.FieldsFunc(v, func(r rune) bool { return r == ',' })
		}
	}
	if v, ok := lookup("HOLDFAST_SANDBOX_ACCOUNT_CHECK_GROUPS"); ok {
		var err error
		if c.Sandbox.AccountCheckGroups, err = strconv.ParseBool(v); err != nil {
			errs = append(errs, fmt.Errorf("HOLDFAST_SANDBOX_ACCOUNT_CHECK_GROUPS is %.20q, want 1 or 0", v))
		}
	}
	if v, ok := lookup("HOLDFAST_SANDBOX_ACCOUNT_CONTAINERS"); ok {
		var err error
		if c.Sandbox.AccountContainers, err = strconv.ParseBool(v); err != nil {
			errs = append(errs, fmt.Errorf("HOLDFAST_SANDBOX_ACCOUNT_CONTAINERS is %.20q, want 1 or 0", v))
		}
	}
	if v, ok := lookup("HOLDFAST_SANDBOX_DEVICES"); ok {
		c.Sandbox.Devices = strings.FieldsFunc(v, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if v, ok := lookup("HOLDFAST_SANDBOX_CDI_DIRS"); ok {
		c.Sandbox.CDIDirs = strings.FieldsFunc(v, func(r rune) bool { return r == ',' })
	}
	number("SANDBOX_DEVICE_RESERVE", func(n int64) { c.Sandbox.DeviceReserve = int(n) })
	return errors.Join(errs...)
}

// ParseLabels reads key=value words.
func ParseLabels(words []string) (map[string]string, error) {
	out := make(map[string]string, len(words))
	for _, w := range words {
		k, v, ok := strings.Cut(strings.TrimSpace(w), "=")
		if !ok || k == "" {
			return nil, fmt.Errorf("label %q: want key=value", w)
		}
		out[k] = v
	}
	return out, nil
}
