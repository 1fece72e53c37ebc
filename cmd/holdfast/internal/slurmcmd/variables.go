package slurmcmd

import (
	"strings"

	"holdfast/cmd/holdfast/internal/slurm"
)

// defaultFrom gives an option the value of a variable, unless one of some others is given.
func (in *invocation) defaultFrom(variable, option string, unless ...string) {
	if value, _ := in.Env(variable); value != "" && !in.given.Has(append(unless, option)...) {
		in.given = append(in.given, slurm.Option{Name: option, Value: value, Where: variable})
	}
}

// followCancelVariables takes the options that SCANCEL_ variables give.
func (in *invocation) followCancelVariables() {
	for _, option := range []string{"account", "name", "partition", "qos", "state", "wckey"} {
		in.defaultFrom("SCANCEL_"+strings.ToUpper(option), option)
	}
	in.defaultFrom("SCANCEL_USER", "user", "me")
	for _, flag := range []string{"batch", "full"} {
		if variable := "SCANCEL_" + strings.ToUpper(flag); in.isTrue(variable) {
			in.defaultFrom(variable, flag)
		}
	}
	if in.isTrue("SCANCEL_INTERACTIVE") {
		in.notice("SCANCEL_INTERACTIVE has no effect: scancel does not ask before it cancels")
	}
}

func (in *invocation) isTrue(variable string) bool {
	value, _ := in.Env(variable)
	return strings.EqualFold(value, "true") || strings.EqualFold(value, "t")
}

// ignoredFilters are variables that Slurm's listings follow and ours do not, with the options that override each. The first replaces it.
var ignoredFilters = map[string][][]string{
	"squeue": {
		{"SQUEUE_ACCOUNT", "account"}, {"SQUEUE_NAMES", "name"}, {"SQUEUE_PARTITION", "partition"}, {"SQUEUE_STATES", "states"},
		{"SQUEUE_USERS", "user", "me"}, {"SQUEUE_ARRAY", "array"}, {"SQUEUE_QOS"}, {"SQUEUE_LICENSES"},
	},
	"sinfo": {{"SINFO_PARTITION", "partition"}},
}

func (in *invocation) noticeIgnoredVariables() {
	for _, warning := range in.ignoredVariables() {
		in.notice("%s", warning)
	}
}

// ignoredVariables describes those that would change a listing in Slurm.
func (in *invocation) ignoredVariables() (warnings []string) {
	for _, filter := range ignoredFilters[in.name()] {
		variable, options := filter[0], filter[1:]
		switch value, _ := in.Env(variable); {
		case value == "" || in.given.Has(options...):
		case len(options) == 0:
			warnings = append(warnings, variable+" has no effect")
		default:
			warnings = append(warnings, variable+" has no effect: pass --"+options[0])
		}
	}
	if format, _ := in.Env("SLURM_TIME_FORMAT"); format != "" && format != "standard" && in.name() != "sinfo" {
		warnings = append(warnings, "SLURM_TIME_FORMAT has no effect: times have the form 2026-03-01T08:00:00")
	}
	return warnings
}
