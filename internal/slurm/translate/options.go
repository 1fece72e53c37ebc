package translate

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// Option is one setting, with the place that it came from.
type Option struct {
	Name, Value string
	Where       string // such as "job.sh:3"; empty on the command line
}

// noValue is the value of an option that was given without one.
const noValue = "\x00"

func (o Option) String() string {
	text := "--" + o.Name
	if o.Value != noValue {
		text += "=" + o.Value
	}
	if o.Where != "" {
		text = o.Where + ": " + text
	}
	return text
}

// isVariable reports whether an option is from the environment. The place of a directive has a colon.
func (o Option) isVariable() bool { return o.Where != "" && !strings.Contains(o.Where, ":") }

// Errorf returns an error that names the option and its place.
func (o Option) Errorf(format string, args ...any) error {
	return fmt.Errorf("%s: %w", o, fmt.Errorf(format, args...))
}

// Options are in ascending order of precedence.
type Options []Option

// Last returns the option that counts among some names.
func (list Options) Last(names ...string) (Option, bool) {
	for _, o := range slices.Backward(list) {
		if slices.Contains(names, o.Name) {
			return o, true
		}
	}
	return Option{}, false
}

// Has reports whether one of some options was given.
func (list Options) Has(names ...string) bool {
	_, ok := list.Last(names...)
	return ok
}

// Value returns "" for an option that was not given.
func (list Options) Value(name string) string {
	o, _ := list.Last(name)
	return strings.TrimPrefix(o.Value, noValue)
}

// List joins the comma-separated values of every use of an option.
func (list Options) List(name string) (values []string) {
	for _, o := range list {
		if o.Name == name && o.Value != noValue {
			values = append(values, strings.FieldsFunc(o.Value, func(r rune) bool { return r == ',' || r == ' ' })...)
		}
	}
	return values
}

// Parser reads options as getopt_long does, which accepts any unique prefix of a name.
type Parser struct {
	flags     *pflag.FlagSet
	names     map[string]string // by spelling
	ambiguous []string          // the candidates of the latest unknown prefix
}

// NewParser takes options separated by white space. Each has its long name, then
// any other spellings after "|", and last "=" if it needs a value, as in "jobs|job|j=".
// A spelling that ends in "!" cannot be abbreviated, so it makes no prefix of an older option ambiguous.
func NewParser(options string) *Parser {
	p := &Parser{flags: pflag.NewFlagSet("", pflag.ContinueOnError), names: map[string]string{}}
	p.flags.SetOutput(io.Discard)
	p.flags.Usage = func() {} // the default needs values, which these flags lack
	for option := range strings.FieldsSeq(options + " help") {
		option, needsValue := strings.CutSuffix(option, "=")
		spellings := strings.Split(option, "|")
		flag := &pflag.Flag{Name: strings.TrimSuffix(spellings[0], "!")}
		if !needsValue {
			flag.NoOptDefVal = noValue
		}
		for _, spelling := range spellings {
			if len(spelling) == 1 {
				flag.Shorthand = spelling
			} else {
				p.names[spelling] = flag.Name
			}
		}
		p.flags.AddFlag(flag)
	}
	p.flags.SetNormalizeFunc(p.complete)
	return p
}

func (p *Parser) complete(_ *pflag.FlagSet, prefix string) pflag.NormalizedName {
	if name, ok := p.names[prefix]; ok {
		return pflag.NormalizedName(name)
	}
	if name, ok := p.names[prefix+"!"]; ok {
		return pflag.NormalizedName(name)
	}
	var candidates []string
	for spelling, name := range p.names {
		abbreviates := strings.HasPrefix(spelling, prefix) && !strings.HasSuffix(spelling, "!")
		if abbreviates && !slices.Contains(candidates, name) {
			candidates = append(candidates, name)
		}
	}
	if len(candidates) == 1 {
		return pflag.NormalizedName(candidates[0])
	}
	slices.Sort(candidates)
	p.ambiguous = candidates
	return pflag.NormalizedName(prefix)
}

// Parse returns the options and the other words. Unless mixed is set, the first other word ends the options.
func (p *Parser) Parse(words []string, mixed bool) (options Options, rest []string, err error) {
	if len(words) == 0 {
		return nil, nil, nil
	}
	p.ambiguous = nil
	p.flags.SetInterspersed(mixed)
	err = p.flags.ParseAll(words, func(flag *pflag.Flag, value string) error {
		options = append(options, Option{Name: flag.Name, Value: value})
		return nil
	})
	switch {
	case errors.Is(err, pflag.ErrHelp):
		return Options{{Name: "help", Value: noValue}}, nil, nil
	case err != nil && len(p.ambiguous) > 0:
		return nil, nil, fmt.Errorf("%w: it could be --%s", err, strings.Join(p.ambiguous, " or --"))
	}
	return options, slices.Clone(p.flags.Args()), err
}
