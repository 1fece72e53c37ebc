package runner

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"holdfast/cmd/holdfast/internal/cli"
)

// flagGroups order the help of the commands that take a spec's flags.
var flagGroups = []struct{ title, flags string }{
	{"Program", "image image-secret no-entrypoint writable user runtime docker env work-dir stdin"},
	{"Files", "input files-from max-tree-bytes follow-links output optional-output fresh-outputs keep-outputs output-to overwrite disk scratch keep volume mount host-account containers"},
	{"Network and secrets", "allow-host service deny-address credential network use-secret secret-env secret"},
	{"Limits", "cpus max-cpus cpu-millis memory gpus device pids open-files file-watches tolerate-limits timeout cpu-time grace await-background kill-background output-limit on-output-limit io-read io-write io-weight"},
	{"Arrays and dependencies", "array each-line each-row each-from each-file separator header-line columns odd-rows each-input key null batch max-parallel max-failures after after-any after-each input-from reuse reusable dry-run"},
	{"Scheduling and retries", "gang gang-ends-with-first priority preemptible constraint ability placement queue-timeout retry retry-backoff retry-on retry-memory resume on-lost lost-after"},
}

// formatFlags makes help wrap a command's flags, and list them by flagGroups if it takes a spec.
func formatFlags(root *cobra.Command, width int) {
	defineGroupedFlags()
	root.SetUsageTemplate(strings.NewReplacer(
		".LocalFlags.FlagUsages", fmt.Sprint("groupedFlags .LocalFlags ", width),
		".InheritedFlags.FlagUsages", fmt.Sprint("flagHelp .InheritedFlags ", width),
	).Replace(root.UsageTemplate()))
}

// helpWidth is COLUMNS, or the terminal's width, or else that of the commands' descriptions.
func helpWidth(a *cli.App) int {
	const usual, narrowest = 80, 40                // pflag does not wrap to less
	width, _ := strconv.Atoi(os.Getenv("COLUMNS")) // 0 unless it is a number
	if width <= 0 && a.OutTTY {
		width, _, _ = term.GetSize(int(os.Stdout.Fd()))
	}
	if width <= 0 {
		return usual
	}
	return max(width, narrowest)
}

// cobra keeps template functions in a global map without a lock.
var defineGroupedFlags = sync.OnceFunc(func() {
	cobra.AddTemplateFunc("groupedFlags", groupedFlags)
	cobra.AddTemplateFunc("flagHelp", cli.FlagHelp)
})

func groupedFlags(all *pflag.FlagSet, width int) string {
	if all.Lookup("allow-host") == nil {
		return cli.FlagHelp(all, width)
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
			text += "\n" + group.title + ":\n" + cli.FlagHelp(set, width)
		}
	}
	rest := pflag.NewFlagSet("", pflag.ContinueOnError)
	all.VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(grouped, f.Name) {
			rest.AddFlag(f)
		}
	})
	return cli.FlagHelp(rest, width) + text
}
