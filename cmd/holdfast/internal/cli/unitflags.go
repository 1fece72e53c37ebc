package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/internal/units"
)

// AcceptUnits lets the duration flags of c and its subcommands take days, and
// their integer flags named *-bytes take sizes.
func AcceptUnits(c *cobra.Command) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		switch {
		case f.Value.Type() == "duration":
			f.Value = unitFlag[time.Duration]{f.Value, units.ParseDuration}
			if f.DefValue == "0s" {
				f.DefValue = "0" // keeps "(default 0s)" out of the help
			}
		case f.Value.Type() == "int64" && strings.HasSuffix(f.Name, "-bytes"):
			f.Value = unitFlag[int64]{f.Value, units.ParseSize}
		}
	})
	for _, sub := range c.Commands() {
		AcceptUnits(sub)
	}
}

// unitFlag falls back to parse for text that the wrapped flag rejects.
type unitFlag[T any] struct {
	pflag.Value
	parse func(string) (T, error)
}

func (f unitFlag[T]) Set(text string) error {
	if f.Value.Set(text) == nil {
		return nil
	}
	v, err := f.parse(text)
	if err != nil {
		return err
	}
	return f.Value.Set(fmt.Sprint(v))
}
