package scenario

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/textfile"
)

// Text is the scenario as a file that Parse reads back to the same scenario.
// What is a default is left out.
func (s Scenario) Text() ([]byte, error) {
	plain := Scenario{Workload: Workload{For: s.Workload.For, Rate: s.Workload.Rate}, Schedule: s.Schedule, Random: s.Random}
	plain.complete()
	rest := s
	strip(reflect.ValueOf(&rest).Elem(), reflect.ValueOf(plain))
	rest.Workload.For, rest.Workload.Rate = s.Workload.For, s.Workload.Rate
	rest.Schedule, rest.Random = nil, nil
	b, err := textfile.Marshal(rest)
	if err != nil {
		return nil, fmt.Errorf("write scenario %s: %w", s.Name, err)
	}
	b = appendSteps(b, "schedule:", "  ", s.Schedule)
	if r := s.Random; r != nil {
		b = fmt.Appendf(b, "random:\n  every: %s\n  jitter: %s\n  at_once: %d\n", r.Every, r.Jitter, r.AtOnce)
		b = appendSteps(b, "  pick:", "    ", r.Pick)
	}
	return b, nil
}

func appendSteps(b []byte, title, indent string, steps []Step) []byte {
	if len(steps) > 0 {
		b = append(b, title+"\n"...)
	}
	for _, step := range steps {
		b = append(b, indent+"- "+step.String()+"\n"...)
	}
	return b
}

// strip takes out of v what d has, too.
func strip(v, d reflect.Value) {
	for i := range v.NumField() {
		switch f := v.Field(i); {
		case f.Kind() == reflect.Struct:
			strip(f, d.Field(i))
		case reflect.DeepEqual(f.Interface(), d.Field(i).Interface()):
			f.SetZero()
		}
	}
}

// String is the step as it stands in a schedule, or among the random ones.
func (s Step) String() string {
	f, _ := Find(s.Fault)
	out := []string{"fault: " + s.Fault}
	if s.Weight == 0 { // it has a time
		out = []string{"at: " + s.At.String(), out[0]}
	}
	if s.On.Role != Nothing {
		on := s.On.String()
		if strings.Contains(on, ",") { // which would end a value here
			on = strconv.Quote(on)
		}
		out = append(out, "on: "+on)
	}
	if s.For != f.For {
		out = append(out, "for: "+s.For.String())
	}
	var with []string
	for _, name := range slices.Sorted(maps.Keys(s.With)) {
		if !slices.ContainsFunc(f.Params, func(p Param) bool { return p.Name == name && p.Default == s.With[name] }) {
			with = append(with, name+": "+strconv.Quote(s.With[name]))
		}
	}
	if len(with) > 0 {
		out = append(out, "with: {"+strings.Join(with, ", ")+"}")
	}
	if s.Weight > 0 {
		out = append(out, fmt.Sprintf("weight: %d", s.Weight))
	}
	return "{" + strings.Join(out, ", ") + "}"
}
