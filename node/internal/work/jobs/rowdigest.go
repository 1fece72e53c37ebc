package jobs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
)

// maxDigestedRows bounds the rows that are read for one digest. Whole sheets stand for the others.
const maxDigestedRows = 256

// rowDigester tells apart tasks that have the same command and key, but are computed from other rows.
// Where it cannot read a row, it errs towards a difference.
type rowDigester struct {
	host      *feature.Host
	view      fsm.View
	namespace string
	rowsLeft  int
	sheets    map[fsm.StepRef]string
}

// DigestTaskRows is a bucketoutput.RowsFunc.
func DigestTaskRows(ctx context.Context, h *feature.Host, task *attempt.Task) string {
	if task.Spec.Element == nil {
		return ""
	}
	return DigestRows(ctx, h, task.Namespace(), task.Shape.Step, task.Spec.Element.Position)
}

// DigestRows returns a digest of an element's row, and of the rows behind its inputs. It is "" if there are none.
func DigestRows(ctx context.Context, h *feature.Host, namespace string, step fsm.StepRef, position int) string {
	d := rowDigester{h, h.State.View(), namespace, maxDigestedRows, map[fsm.StepRef]string{}}
	return d.ofElement(ctx, step, position)
}

func digestOf(parts []string) string {
	if strings.Join(parts, "") == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(encodeRecord(parts)))
	return hex.EncodeToString(sum[:8])
}

func sourceRef(reader, source fsm.StepRef) fsm.StepRef {
	return fsm.StepRef{Job: cmp.Or(source.Job, reader.Job), Step: source.Step}
}

func (d *rowDigester) ofElement(ctx context.Context, ref fsm.StepRef, position int) string {
	step, err := findStep(d.view, d.namespace, ref)
	if err != nil {
		return ref.Job.String()
	}
	element, err := ElementsOf(step).Read(ctx, d.host, d.namespace, position)
	if err != nil {
		return d.ofSheet(ref)
	}
	parts := []string{element.Line}
	if len(element.Values) > 0 { // they do not depend on quotes, or on the order of columns
		parts[0] = encodeRecord(element.Values)
	}
	for _, in := range element.Inputs {
		content := in.Digest()
		if in.Remote != nil {
			content = in.Remote.URL
		}
		parts = append(parts, in.Name, content)
	}
	j, _ := fsm.Jobs.Get(d.view, ref.Job.Key())
	for i, source := range step.Sources {
		need := step.SourceNeed(i)
		var partners []int32
		if need.Each {
			partners = j.Pairings.Of(ref.Step, need).Partners(position)
		}
		if !need.Each || len(partners) > d.rowsLeft {
			parts = append(parts, d.ofSheet(sourceRef(ref, source)))
			continue
		}
		d.rowsLeft -= len(partners)
		for _, partner := range partners {
			parts = append(parts, d.ofElement(ctx, sourceRef(ref, source), int(partner)))
		}
	}
	return digestOf(parts)
}

// ofSheet covers all rows of a step, and reads none.
func (d *rowDigester) ofSheet(ref fsm.StepRef) string {
	if digest, known := d.sheets[ref]; known {
		return digest
	}
	step, err := findStep(d.view, d.namespace, ref)
	if err != nil {
		return ref.Job.String()
	}
	elements := ElementsOf(step)
	parts := []string{elements.lines, elements.records}
	for _, source := range step.Sources {
		parts = append(parts, d.ofSheet(sourceRef(ref, source)))
	}
	d.sheets[ref] = digestOf(parts)
	return d.sheets[ref]
}
