package jobs

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/workdir"
	"holdfast/node/rpc"
)

const (
	// keepForRetry is how long the files of a job that did not succeed are kept.
	keepForRetry = 7 * 24 * time.Hour
	// keepForDownload is the same for one that did. Below feature level 3, or beyond
	// the quota, a large array's first tasks are forgotten, and nothing else keeps their outputs.
	keepForDownload = time.Hour
	lineCacheBytes  = 64 << 20
)

// Hook sets the variables of a job's task.
var Hook attempt.Hook = setEnvironment

func init() {
	workdir.AddInputs(workdir.InputSource{
		Applies: func(spec *fsm.Spec) bool { return spec.Element != nil && spec.Element.HasSources },
		Inputs:  sourceInputs,
	})
	blobs.Hold(holdFiles)
}

func setEnvironment(ctx context.Context, a *attempt.Attempt) error {
	e := a.Spec.Element
	if e == nil {
		return nil
	}
	a.SetEnv("HOLDFAST_JOB_ID", a.Spec.Shape.Step.Job.String())
	if e.ScheduledAt != 0 {
		a.SetEnv("HOLDFAST_SCHEDULED_AT", time.Unix(0, e.ScheduledAt).UTC().Format(time.RFC3339))
	}
	if e.ArraySize > 0 {
		a.SetEnv("HOLDFAST_ARRAY_INDEX", strconv.FormatInt(e.Index, 10))
		a.SetEnv("HOLDFAST_ARRAY_SIZE", strconv.Itoa(e.ArraySize))
	}
	if !e.HasLine {
		return nil
	}
	line, err := fetchLine.Call(ctx, a, struct{}{})
	a.SetEnv("HOLDFAST_ARRAY_LINE", line)
	return err
}

// findStep returns a step of a job in a namespace. Its error fails the attempt.
func findStep(v fsm.View, namespace string, ref fsm.StepRef) (*fsm.StepPlan, error) {
	j, _ := fsm.Jobs.Get(v, ref.Job.Key())
	if j.Plan.Namespace != fsm.NamespaceName(namespace) || uint(ref.Step) >= uint(len(j.Plan.Steps)) {
		return nil, rpc.Errorf(rpc.CodeInvalid, "job %s is no longer retained", ref.Job)
	}
	return &j.Plan.Steps[ref.Step], nil
}

var fetchLine = attempt.DefineMethod("jobs.line", func(ctx context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (string, error) {
	step, err := findStep(h.State.View(), task.Shape.Namespace, task.Shape.Step)
	if err != nil {
		return "", err
	}
	lines, err := Feature.Of(h).get(ctx, h, fsm.NamespaceName(task.Shape.Namespace), step.Lines)
	if err != nil {
		return "", blobs.AttemptError(err)
	}
	return lines[task.Spec.Element.Position], nil
})

// StoreLines stores an array's lines, which contain no NUL, for StepPlan.Lines.
func StoreLines(ctx context.Context, h *feature.Host, namespace string, lines []string) (digest string, err error) {
	b, err := blobs.Feature.Of(h).Put(ctx, namespace, func(w io.Writer) error {
		_, err := io.WriteString(w, strings.Join(lines, "\x00"))
		return err
	})
	return b.Digest, err
}

// Line returns the line of a step's element, or "" if it has none or they have expired.
func Line(ctx context.Context, h *feature.Host, namespace string, step *fsm.StepPlan, position int) string {
	if _, stored := fsm.Blobs.Get(h.State, namespace+"/"+step.Lines); !stored {
		return ""
	}
	if lines, _ := Feature.Of(h).get(ctx, h, namespace, step.Lines); position >= 0 && position < len(lines) {
		return lines[position]
	}
	return ""
}

// lineCache saves reading all of an array's lines for each of its tasks.
type lineCache struct {
	mu    sync.Mutex // also held while loading, because an array's tasks start together
	lines *lru.Cache[string, []string]
	bytes int
}

// lineCacheOverhead is what an entry takes beside its lines, in bytes.
const lineCacheOverhead = 256

func newLineCache() (*lineCache, error) {
	lines, err := lru.New[string, []string](math.MaxInt) // add bounds it by bytes
	return &lineCache{lines: lines}, err
}

func cachedBytes(lines []string) int {
	bytes := lineCacheOverhead
	for _, line := range lines {
		bytes += 16 + len(line) // with its string header
	}
	return bytes
}

// add evicts other arrays until the cache is within its limit. The caller holds mu.
func (c *lineCache) add(key string, lines []string, limit int) {
	c.lines.Add(key, lines)
	c.bytes += cachedBytes(lines)
	for c.bytes > limit && c.lines.Len() > 1 {
		_, oldest, _ := c.lines.RemoveOldest()
		c.bytes -= cachedBytes(oldest)
	}
}

// Feature holds a server's cache of the lines of arrays.
var Feature = feature.Define(func(*feature.Host) (*lineCache, error) { return newLineCache() })

func (c *lineCache) get(ctx context.Context, h *feature.Host, namespace, digest string) ([]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := namespace + "/" + digest
	if lines, ok := c.lines.Get(key); ok {
		return lines, nil
	}
	r, err := blobs.Feature.Of(h).Open(ctx, namespace, digest, 0)
	if err != nil {
		return nil, err
	}
	var text strings.Builder
	if _, err := io.Copy(&text, r); err != nil {
		return nil, err
	}
	lines := strings.Split(text.String(), "\x00")
	c.add(key, lines, lineCacheBytes)
	return lines, nil
}

// sourceInputs lists the outputs of a step's sources. Those of an array go to
// STEP/INDEX, and others to the working directory itself.
func sourceInputs(h *feature.Host, task *attempt.Task) (inputs []fsm.Input, err error) {
	v := h.State.View()
	step, err := findStep(v, task.Shape.Namespace, task.Shape.Step)
	if err != nil {
		return nil, err
	}
	for i, ref := range step.Sources {
		dir := ""
		if i < len(step.SourceDirs) {
			dir = step.SourceDirs[i]
		}
		each := slices.Contains(step.Needs, fsm.Need{Job: ref.Job, Step: ref.Step, Each: true})
		if ref.Job == 0 {
			ref.Job = task.Shape.Step.Job
		}
		source, err := findStep(v, task.Shape.Namespace, ref)
		if err != nil {
			return nil, err
		}
		if each {
			inputs = append(inputs, fsm.Input{Name: cmp.Or(dir, "."), Task: fsm.FindJobTask(v, ref, task.Spec.Element.Position).ID, Archive: true})
			continue
		}
		for position, t := range fsm.JobTasks(v, ref, 0) {
			in := fsm.Input{Name: cmp.Or(dir, "."), Task: t.ID, Archive: true}
			if len(source.Array) > 0 {
				in.Name = fmt.Sprintf("%s/%d", cmp.Or(dir, source.Name), source.Index(position))
			}
			if t.End == fsm.Succeeded { // others are allowed by an Any need
				inputs = append(inputs, in)
			}
		}
	}
	return inputs, nil
}

// holdFiles keeps what schedules and jobs may still read from being collected.
func holdFiles(v fsm.View, refs *blobs.Refs) {
	outputs := map[fsm.StepRef]string{} // to namespace
	holdInputs := func(p *fsm.JobPlan) {
		for _, step := range p.Steps {
			refs.Spec(step.Template())
			refs.Blob(p.Namespace, step.Lines)
			for _, ref := range step.Sources {
				outputs[ref] = p.Namespace
			}
		}
	}
	for s := range fsm.Schedules.Scan(v, "", "") {
		holdInputs(&s.Plan)
	}
	for j := range fsm.Jobs.Scan(v, "", "") {
		age := time.Since(time.Unix(0, j.FinishedAt))
		if !j.State.Terminal() || j.State != fsm.Succeeded && age < keepForRetry {
			holdInputs(&j.Plan)
		} else if age > keepForDownload {
			continue
		}
		for i, step := range j.Plan.Steps {
			if len(step.Template().Outputs) > 0 {
				outputs[fsm.StepRef{Job: j.ID, Step: i}] = j.Plan.Namespace
			}
		}
	}
	for ref, namespace := range outputs {
		for _, t := range fsm.JobTasks(v, ref, 0) {
			refs.Outputs(namespace, t.ID)
		}
	}
}
