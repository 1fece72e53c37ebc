package runner

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/clispec"
)

// thisRelease is the release that knows all that this program can ask for.
const thisRelease = "0.13.0"

// addedFields lists the fields that earlier releases added to existing requests. Any
// other field that a server does not know is taken to be new in thisRelease.
var addedFields = map[string][]string{
	"0.2.0": {
		"allow_hosts", "credentials", "disk_bytes", "image", "image_secret", "inputs", "lost_after", "namespace", "no_entrypoint",
		"outputs", "restrictions", "rotate_every", "stdin_blob", "use_secrets",
	},
	"0.3.0": {
		"after_any", "after_each", "follow_links", "from_save", "in_memory", "labels", "mod_time", "object_id", "on_deadline",
		"optional_outputs", "require_mfa", "ttl", "user", "writable",
	},
	"0.4.0": {
		"config", "file_watches", "files_only", "if_digest", "items", "keep_tmp", "open_files", "replace", "resume",
		"retry_exit_codes", "runtime", "spare_children", "template",
	},
	"0.5.0": {"auto_resume", "build", "build_step", "exclude", "items_blob", "on_build", "parents", "reason", "shell"},
	"0.6.0": {
		"batch", "build_mounts", "default_max_cpu_millis", "deny_addresses", "forget", "image_only", "max_cpu_ceiling_millis",
		"max_cpu_millis", "max_priority", "part", "volumes",
	},
	"0.7.0": {"checkpoint", "close_stdout", "default_lost_after", "dismiss", "no_volumes", "ssh", "terminal_modes"},
	"0.8.0": {
		"any_names", "docker", "each_object", "ephemeral", "follow_tags", "held", "max_grace", "retry_memory_bytes", "reusable", "reuse",
		"s3_endpoint", "s3_region", "temporary_outputs", "url", "version",
	},
	"0.9.0":  {"devices", "env", "join_addr", "key", "keys", "output_to", "overwrite"},
	"0.10.0": {"borrow", "follow_urls", "partners", "preemptible", "s3_encryption", "s3_kms_key"},
	"0.11.0": {
		"await_background", "files_from", "hide", "host_account", "move_after", "on_loss", "raw", "raw_stdin", "reclaim", "remove_host_account",
		"without_quorum",
	},
	"0.12.0": {"containers", "default_await_background", "job_socket", "keep_revoked", "kill_background", "slurm", "start", "waiting"},
}

// fieldFlags has the flags of fields that are neither named alike nor in Places.
var fieldFlags = map[string][]string{
	"devices":     {"gpus", "max-gpus", "max-device"},
	"use_secrets": {"use-secret", "secret-env"},
	"labels":      {"label", "metadata"},
	"keys":        {"key"},
	"items":       {"each-row", "each-input"},
}

func releaseOf(field string) string {
	for release, fields := range addedFields {
		if slices.Contains(fields, field) {
			return release
		}
	}
	return thisRelease
}

// explainOlderServer rewords the refusal of a server that does not know a field or a route.
// This program checks the fields of users' files itself, so the cause is the server's age.
// Servers of earlier releases tell these refusals apart only by their texts.
func explainOlderServer(c *cobra.Command, err error) (message string, ok bool) {
	const advice = "Upgrade the cluster; 'holdfast nodes get NODE' shows a node's version."
	p, isProblem := errors.AsType[*client.Problem](err)
	if !isProblem || c == nil {
		return "", false
	}
	if p.Code() == client.CodeNotFound && strings.HasPrefix(p.Detail, "no such path: GET /openapi.json") {
		return fmt.Sprintf("the server does not have '%s', which needs a later release, at most %s\n%s", c.CommandPath(), thisRelease, advice), true
	}
	for _, e := range p.Errors {
		if field := unknownField(e); field != "" {
			what := cmp.Or(flagOf(c, field), "the field "+field)
			return fmt.Sprintf("%s needs holdfast %s or later, and the server is older\n%s", what, releaseOf(field), advice), true
		}
	}
	return "", false
}

// unknownField returns the field or query parameter that a fault calls unknown, or "".
func unknownField(e client.ProblemField) string {
	if e.Message == "unknown query parameter" {
		return strings.TrimPrefix(e.Location, "query.")
	}
	rest, found := strings.CutPrefix(e.Message, "unknown field ")
	quoted, err := strconv.QuotedPrefix(rest)
	if !found || err != nil {
		return ""
	}
	return strings.Trim(quoted, `"`)
}

// flagOf returns the flag with which the user has set a field, or "".
func flagOf(c *cobra.Command, field string) string {
	for _, name := range append([]string{clispec.Places[field], strings.ReplaceAll(field, "_", "-")}, fieldFlags[field]...) {
		if c.Flags().Changed(name) {
			return "--" + name
		}
	}
	return ""
}
