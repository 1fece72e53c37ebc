package runner

import (
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagGroups order the help of the commands that take a spec's flags.
var flagGroups = []struct{ title, flags string }{
	{"Program", "image image-secret no-entrypoint writable user runtime docker env work-dir stdin"},
	{"Files", "input files-from max-tree-bytes follow-links output optional-output output-to overwrite disk scratch keep volume mount host-account"},
	{"Network and secrets", "allow-host deny-address credential network use-secret secret-env secret"},
	{"Limits", "cpus max-cpus cpu-millis memory gpus device pids open-files file-watches timeout cpu-time grace await-background output-limit on-output-limit io-read io-write io-weight"},
	{"Arrays and dependencies", "array each-line each-row separator header-line each-input key null batch max-parallel max-failures after after-any after-each input-from reuse reusable dry-run"},
	{"Scheduling and retries", "priority preemptible constraint ability placement queue-timeout retry retry-backoff retry-on retry-memory resume on-lost lost-after"},
}

// groupFlags makes help list a command's flags by flagGroups, if it takes a spec.
func groupFlags(root *cobra.Command) {
	defineGroupedFlags()
	root.SetUsageTemplate(strings.Replace(root.UsageTemplate(), ".LocalFlags.FlagUsages", "groupedFlags .LocalFlags", 1))
}

// cobra keeps template functions in a global map without a lock.
var defineGroupedFlags = sync.OnceFunc(func() { cobra.AddTemplateFunc("groupedFlags", groupedFlags) })

func groupedFlags(all *pflag.FlagSet) string {
	if all.Lookup("allow-host") == nil {
		return all.FlagUsages()
	}
	var text string
	var grouped []string
	for _, group := range flagGroups {
		set := pflag.NewFlagSet("", pflag.ContinueOnError)
		set.SortFlags = false
		for name := range strings.FieldsSeq(group.flags) {
			if f := all.Lookup(name); f != nil {
				set.AddFlag(f)
				grouped = append(grouped, name)
			}
		}
		if set.HasAvailableFlags() {
			text += "\n" + group.title + ":\n" + set.FlagUsages()
		}
	}
	rest := pflag.NewFlagSet("", pflag.ContinueOnError)
	all.VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(grouped, f.Name) {
			rest.AddFlag(f)
		}
	})
	return rest.FlagUsages() + text
}
