package clispec

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/internal/units"
)

// specWords are the flags of a spec whose value is one of a few words.
var specWords = map[string][]string{
	"on-lost":         {"retry", "fail"},
	"placement":       {"auto", "spread", "pack"},
	"on-output-limit": {"truncate", "end"},
	"network":         {"loopback", "none"},
}

// CompleteSpecWords offers them.
func CompleteSpecWords(c *cobra.Command) {
	for flag, words := range specWords {
		_ = c.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
	}
}

// Places are the flags that set a field of the spec.
var Places = map[string]string{
	"name": "name", "env": "env", "work_dir": "work-dir", "stdin": "stdin", "stdin_base64": "stdin", "mounts": "mount",
	"resources.cpu_millis": "cpu-millis", "resources.memory_bytes": "memory", "resources.pids": "pids",
	"resources.io_weight": "io-weight", "resources.io_read_bps": "io-read", "resources.io_write_bps": "io-write",
	"priority": "priority", "labels": "label", "constraints": "constraint", "abilities": "ability", "placement": "placement",
	"timeouts.queue": "queue-timeout", "timeouts.run": "timeout", "timeouts.grace": "grace", "timeouts.cpu": "cpu-time",
	"retry.limit": "retry", "retry.backoff": "retry-backoff", "on_lost": "on-lost", "output_limit_bytes": "output-limit",
	"on_output_limit": "on-output-limit", "scratch": "scratch", "scratch.keep": "keep", "secrets": "secret", "network": "network",
	"devices": "device", "devices.gpu": "gpus",
	"allow_hosts": "allow-host", "services": "service", "credentials": "credential", "image": "image", "image_secret": "image-secret",
	"writable": "writable", "user": "user", "runtime": "runtime", "docker": "docker", "inputs": "input",
	"outputs": "output", "disk_bytes": "disk", "stdin_blob": "stdin", "optional_outputs": "optional-output",
	"await_background": "await-background", "kill_background": "kill-background", "host_account": "host-account", "containers": "containers", "files_from": "files-from", "fresh_outputs": "fresh-outputs", "keep_outputs": "keep-outputs", "output_to": "output-to", "overwrite": "overwrite",
	"open_files": "open-files", "file_watches": "file-watches", "tolerate_limits": "tolerate-limits", "lost_after": "lost-after", "retry_exit_codes": "retry-on",
	"gang": "gang", "gang_ends_with_first": "gang-ends-with-first",
	"retry_memory_bytes": "retry-memory", "resume": "resume", "preemptible": "preemptible", "volumes": "volume", "resources.max_cpu_millis": "max-cpus", "deny_addresses": "deny-address",
}

// ByFlags names the places of a refused spec as who used the flags knows them.
func ByFlags(err error) error {
	var p *client.Problem
	if !errors.As(err, &p) {
		return err
	}
	for i, e := range p.Errors {
		if e.Location == "header."+client.UserHeader {
			p.Errors[i].Location = "--user"
			continue
		}
		place, _, _ := strings.Cut(strings.TrimPrefix(e.Location, "body."), "[")
		for ; place != ""; place = place[:max(0, strings.LastIndexByte(place, '.'))] {
			if flag, ok := Places[place]; ok {
				p.Errors[i].Location = "--" + flag
				break
			}
		}
	}
	p.Errors = slices.Compact(p.Errors) // a mount's target is its source if nothing else was said
	return err
}

// parseScratch reads SIZE or /target:SIZE or /target:SIZE:FILES; empty is none.
func parseScratch(s string) (*client.Scratch, error) {
	if s == "" {
		return nil, nil
	}
	parts := strings.Split(s, ":")
	out := &client.Scratch{}
	if strings.HasPrefix(parts[0], "/") {
		out.Target, parts = parts[0], parts[1:]
	}
	bad := fmt.Errorf("%q: want SIZE, /target:SIZE or /target:SIZE:FILES, as in /work:64MiB:1000", s)
	if len(parts) == 0 || len(parts) > 2 {
		return nil, bad
	}
	var err error
	if out.Bytes, err = ParseSize(parts[0]); err != nil || out.Bytes == 0 {
		return nil, bad
	}
	if len(parts) == 2 {
		if out.Inodes, err = strconv.Atoi(parts[1]); err != nil || out.Inodes < 1 {
			return nil, bad
		}
	}
	return out, nil
}

// MaxSecretFile is the API's bound.
const MaxSecretFile = 16 << 10

// readSecrets reads NAME=FILE. There is no form with the value itself: other
// users of this machine can read a command line.
func readSecrets(words []string) ([]client.Secret, error) {
	var out []client.Secret
	for _, w := range words {
		name, file, ok := strings.Cut(w, "=")
		if !ok || name == "" || file == "" {
			return nil, fmt.Errorf("want NAME=FILE; for a stored secret, write --use-secret NAME or --secret-env NAME") // without the word: it may be a value
		}
		f, err := os.Open(file)
		if err != nil { // unwrapped to drop the path, which may be a value
			return nil, fmt.Errorf("open the file of the secret %s: %w; for a stored secret as a variable, write --secret-env VAR=NAME", name, errors.Unwrap(err))
		}
		b, err := io.ReadAll(io.LimitReader(f, MaxSecretFile+1))
		f.Close()
		if err != nil {
			return nil, fmt.Errorf("read the secret %s: %w", name, err)
		}
		if len(b) == 0 || len(b) > MaxSecretFile {
			return nil, fmt.Errorf("the secret %s has %d bytes, want 1 to %d", name, len(b), MaxSecretFile)
		}
		out = append(out, client.Secret{Name: name, ValueBase64: b})
	}
	return out, nil
}

// GrantsOf lists what a spec grants beyond the empty sandbox and what it takes
// away; of secrets and variables the names alone.
func GrantsOf(s *client.TaskSpec) string {
	var out []string
	for _, m := range s.Mounts {
		mode := "ro"
		if m.Writable {
			mode = "rw"
		}
		out = append(out, fmt.Sprintf("mount %s:%s:%s", m.Source, m.Target, mode))
	}
	if s.Scratch != nil {
		kept := ""
		if s.Scratch.Keep {
			kept = ", kept"
		}
		out = append(out, fmt.Sprintf("scratch %s of %s, %d files%s", s.Scratch.Target, units.FormatSize(s.Scratch.Bytes), s.Scratch.Inodes, kept))
	}
	for _, x := range s.Secrets {
		out = append(out, "secret "+x.Name)
	}
	for _, k := range slices.Sorted(maps.Keys(s.Env)) {
		out = append(out, "env "+k)
	}
	if s.Network != "" {
		out = append(out, "network "+s.Network)
	}
	for _, feature := range specFeatures {
		if feature.grants != nil {
			out = append(out, feature.grants(s)...)
		}
	}
	return strings.Join(out, "; ")
}

func ByWorkspaceFlags(err error) error {
	if p, ok := errors.AsType[*client.Problem](err); ok {
		names := strings.NewReplacer("body.spec.", "body.", "body.idle_timeout", "--idle-timeout", "body.name", "NAME",
			"body.ttl", "--ttl", "body.on_deadline", "--on-deadline", "body.in_memory", "--in-memory", "body.from_save", "--from-save", "body.from", "--from",
			"body.template", "--template", "body.limit_bytes", "--size", "body.on_loss", "--on-loss")
		for i := range p.Errors {
			p.Errors[i].Location = names.Replace(p.Errors[i].Location)
		}
	}
	return ByFlags(err)
}
