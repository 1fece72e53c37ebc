package translate

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/slurm/stepd"
)

// Ref names a job, or some elements of an array.
type Ref struct {
	Job     int64
	Indexes []int64 // ascending; nil for the whole job
	Step    string  // what follows a dot, such as batch
}

// ParseRef reads 12, 12_3 or 12_[3-5,9].
func ParseRef(text string) (Ref, error) { return parseRef(text, maxElements) }

func parseRef(text string, mostIndexes int) (Ref, error) {
	job, indexes, hasIndexes := strings.Cut(text, "_")
	id, err := strconv.ParseUint(job, 10, 60)
	ref := Ref{Job: int64(id)}
	if err == nil && hasIndexes && indexes != "*" {
		indexes, _, _ = strings.Cut(indexes, "%")
		ref.Indexes, err = parseIndexes(indexes, mostIndexes)
	}
	if errors.Is(err, errTooManyIndexes) {
		return Ref{}, fmt.Errorf("invalid job id %.40q: %w", text, err)
	}
	if err != nil || id == 0 || hasIndexes && indexes != "*" && len(ref.Indexes) == 0 {
		return Ref{}, fmt.Errorf("invalid job id %.40q", text)
	}
	return ref, nil
}

// ParseRefs reads words that may each hold several, separated by commas.
func ParseRefs(words []string) (refs []Ref, err error) {
	for _, word := range words {
		inBrackets := false
		separates := func(r rune) bool {
			inBrackets = r == '[' || inBrackets && r != ']'
			return r == ' ' || r == ',' && !inBrackets
		}
		start := 0
		for i, r := range word + " " {
			if !separates(r) {
				continue
			}
			text, step, _ := strings.Cut(word[start:i], ".")
			start = i + 1
			if text == "" {
				continue
			}
			ref, err := ParseRef(text)
			if err != nil {
				return nil, err
			}
			ref.Step = step
			refs = append(refs, ref)
		}
	}
	return refs, nil
}

// JobID is the ID in holdfast.
func (r Ref) JobID() string { return "j" + itoa(r.Job) }

// TaskID returns the task behind the SLURM_JOB_ID of an element, or "" if r is none.
func (r Ref) TaskID() string {
	if r.Job <= stepd.ElementBase {
		return ""
	}
	return "t" + itoa(r.Job-stepd.ElementBase)
}

// IsWholeJob reports whether r names a job rather than elements.
func (r Ref) IsWholeJob() bool { return r.Indexes == nil && r.TaskID() == "" }

// Number returns the number in the ID of a job or a task.
func Number(id string) int64 { return number(strings.TrimLeft(id, "jt")) }

// Selection is what some Refs name. The nil Selection has everything.
type Selection map[int64][]Ref

// Select indexes refs by their jobs.
func Select(refs []Ref) (s Selection) {
	for _, ref := range refs {
		if s == nil {
			s = Selection{}
		}
		s[ref.Job] = append(s[ref.Job], ref)
	}
	return s
}

func (s Selection) has(job, index int64) bool {
	return s == nil || slices.ContainsFunc(s[job], func(r Ref) bool { return r.has(index) })
}

// onlySteps returns the steps of a selected element that are named, or nil if the element itself is.
func (s Selection) onlySteps(job, index int64) (steps []string) {
	for _, r := range s[job] {
		switch {
		case !r.has(index):
		case r.Step == "":
			return nil
		default:
			steps = append(steps, r.Step)
		}
	}
	return steps
}

func (r Ref) has(index int64) bool {
	_, listed := slices.BinarySearch(r.Indexes, index)
	return listed || r.Indexes == nil
}
