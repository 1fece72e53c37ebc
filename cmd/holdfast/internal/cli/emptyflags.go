package cli

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// NoEmptyFlags refuses a flag that was given with nothing, as by a variable that is
// not set. It would pass for one that was not given, and so mean another cluster,
// every task, this folder, or a secret on the screen. A flag that is missing is
// refused here, too.
func NoEmptyFlags(c *cobra.Command, _ []string) error {
	var empty error
	c.Flags().Visit(func(f *pflag.Flag) {
		none := f.Value.Type() == "string" && f.Value.String() == ""
		if list, ok := f.Value.(pflag.SliceValue); ok {
			words := list.GetSlice()
			none = len(words) == 0 || slices.Contains(words, "")
		}
		if none && empty == nil {
			empty = Usagef("--%s is empty: is a variable not set?\nSee: %s --help", f.Name, c.CommandPath())
		}
	})
	if err := c.ValidateRequiredFlags(); empty == nil && err != nil { // cobra's own answer is no wrong usage
		return Usagef("%w\nSee: %s --help", err, c.CommandPath())
	}
	return empty
}
