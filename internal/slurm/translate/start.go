package translate

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"holdfast/client"
)

// maxShownDependency bounds SLURM_JOB_DEPENDENCY, since a list of thousands of jobs would not fit in a spec.
const maxShownDependency = 4 << 10

const maxConditions = 10_000

var errTooManyConditions = fmt.Errorf("a job can depend on %d others: use an array", maxConditions)

// conditions gives the client.JobCondition of each kind of dependency.
var conditions = map[string]string{"after": "started", "afterok": "succeeded", "aftercorr": "succeeded", "afternotok": "failed", "afterany": "finished"}

// dependency is one job of --dependency.
type dependency struct {
	kind  string
	ref   Ref
	delay time.Duration
}

func parseDependencies(list string) (dependencies []dependency, singleton bool, err error) {
	if strings.Contains(list, "?") {
		return nil, false, errors.New("alternatives with ? are not supported")
	}
	previous := "afterany" // the kind of a bare ID, as in afterok:1,2
	elements := 0
	for _, entry := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' }) {
		kind, ids, hasIDs := strings.Cut(entry, ":")
		if _, err := parseRef(entry, 0); err == nil || errors.Is(err, errTooManyIndexes) || kind == "" {
			kind, ids, hasIDs = previous, strings.TrimPrefix(entry, ":"), true
		}
		if kind == "singleton" {
			singleton = true
			continue
		}
		if !hasIDs || conditions[kind] == "" {
			return nil, false, errors.New("want singleton, or after, afterok, afternotok, afterany or aftercorr with the IDs of jobs")
		}
		previous = kind
		for text := range strings.SplitSeq(ids, ":") {
			id, delay, delayed := strings.Cut(text, "+")
			minutes, err := strconv.ParseUint(delay, 10, 22)
			if delayed && (err != nil || kind != "after") {
				return nil, false, errors.New("a delay is written as after:ID+MINUTES")
			}
			ref, err := parseRef(id, maxConditions-elements)
			if errors.Is(err, errTooManyIndexes) {
				return nil, false, errTooManyConditions
			}
			if err != nil {
				return nil, false, err
			}
			elements += len(ref.Indexes)
			dependencies = append(dependencies, dependency{kind, ref, time.Duration(minutes) * time.Minute})
		}
	}
	return dependencies, singleton, nil
}

func (b *builder) shownDependency() string {
	list := b.Options.Value("dependency")
	if len(list) > maxShownDependency {
		return list[:maxShownDependency] + "..."
	}
	return list
}

// chooseStart reads what the job waits for.
func (b *builder) chooseStart() {
	o, _ := b.Options.Last("dependency")
	dependencies, singleton, err := parseDependencies(o.Value)
	o.Value = b.shownDependency()
	b.check(o, err)
	b.step.Start = &client.StartRules{Singleton: singleton, NotBefore: b.begin(), KeepWaiting: b.keepsWaiting(), OrderOnly: true}
	for _, d := range dependencies {
		b.check(o, b.addCondition(d))
	}
}

func (b *builder) addCondition(d dependency) (err error) {
	if d.ref, err = b.Element(d.ref); err != nil {
		return err
	}
	rules := b.step.Start
	condition := client.JobCondition{Job: d.ref.JobID(), Has: conditions[d.kind], Delay: client.Duration(d.delay)}
	switch {
	case len(rules.After)+max(1, len(d.ref.Indexes)) > maxConditions:
		return errTooManyConditions
	case d.ref.Indexes != nil:
		for _, index := range d.ref.Indexes {
			condition.Index = &index
			rules.After = append(rules.After, condition)
		}
	case d.kind == "aftercorr" && b.step.Array != "":
		b.step.AfterEach = append(b.step.AfterEach, condition.Job)
	default:
		rules.After = append(rules.After, condition)
	}
	return nil
}

func (b *builder) keepsWaiting() bool {
	o, given := b.Options.Last("kill-on-invalid-dep")
	kills := strings.EqualFold(o.Value, "yes")
	if given && !kills && !strings.EqualFold(o.Value, "no") {
		b.cautions = append(b.cautions, o.String()+" has no effect: it takes yes or no")
	}
	return !kills
}

func (b *builder) begin() *time.Time {
	o, given := b.Options.Last("begin")
	if !given || strings.EqualFold(o.Value, "now") {
		return nil
	}
	at, err := parseBegin(o.Value, time.Now())
	b.check(o, err)
	if time.Until(at) > maxTime {
		b.check(o, errors.New("is more than 10 years from now"))
	}
	return &at
}

// parseBegin is ParseMoment, except that a time of day is the next one.
func parseBegin(text string, now time.Time) (time.Time, error) {
	if clock, named := map[string]string{"midnight": "00:00", "elevenses": "11:00", "noon": "12:00", "fika": "15:00", "teatime": "16:00"}[strings.ToLower(text)]; named {
		text = clock
	}
	for _, layout := range []string{"15:04:05", "15:04", "3:04:05PM", "3:04PM"} {
		clock, err := time.Parse(layout, strings.ToUpper(strings.ReplaceAll(text, " ", "")))
		if err != nil {
			continue
		}
		at := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), clock.Second(), 0, now.Location())
		if at.Before(now) {
			at = at.AddDate(0, 0, 1)
		}
		return at, nil
	}
	return ParseMoment(text, now)
}
