// Package commandlog words the commands of sandboxes and jobs for their namespace's log, without secrets.
package commandlog

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/internal/slurm/stepd"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/security/events"
	"holdfast/node/internal/security/secrets"
)

// maxRecordBytes bounds a job's commands in the audit log, which has no daily limit.
const maxRecordBytes = 1000

var plainWord = lazyregexp.New(`^[\w@%+=:,./-]+$`)

// ShellLine quotes words as a shell needs them.
func ShellLine(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = word
		if !plainWord.MatchString(word) {
			quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}

// WithoutSecrets returns as much of a command as the logs keep.
func WithoutSecrets(stored secrets.Masker, spec *fsm.Spec, words ...string) []string {
	masked := stored.Mask(events.MaxCommandBytes, joinWords(spec, words))
	return wordsWithoutTokens(masked[0])
}

const separator = "\x00" // which no argument contains

func joinWords(spec *fsm.Spec, words []string) secrets.Text {
	return secrets.Text{Text: strings.Join(words, separator), Inline: spec.Secrets}
}

func wordsWithoutTokens(text string) []string {
	return strings.Split(pipeline.HideTokens(text), separator)
}

// RecordJob logs the command of each step of a job, as an event of a type such as client.EventCommandSubmitted.
// The audit log gets the start of the first ones.
func RecordJob(h *feature.Host, c *pipeline.Caller, kind, action string, j *fsm.Job) {
	stored := secrets.NewMasker(h.State, fsm.ShapeNamespace(j.Plan.Namespace))
	target := j.Plan.Namespace + "/" + j.ID.String()
	var starts []string
	startBytes := 200
	isSlurm := len(j.Plan.Steps) == 1 && j.Plan.Steps[0].Template().Slurm != nil
	for _, step := range describeSteps(stored, j.Plan.Steps) {
		if isSlurm {
			step, startBytes = fmt.Sprintf("Slurm job %s, %s", ShellLine([]string{j.Plan.Name}), step), maxRecordBytes
		}
		detail := step
		if j.Owner != c.Principal {
			detail = "owner " + j.Owner + ", " + step
		}
		events.Feature.Of(h).RecordCommand(client.Event{
			Type: kind, Principal: c.Principal, Token: h.Pipeline.PersonalToken(c), Source: c.Source,
			Namespace: j.Plan.Namespace, Action: action, Target: target, Detail: detail,
		})
		starts = append(starts, fmt.Sprintf("%.*q", startBytes, step))
	}
	record := target + " " + strings.Join(starts, " ")
	h.Pipeline.Note(c, events.AuditAction(kind), record[:min(len(record), maxRecordBytes)], "ok")
}

func describeSteps(stored secrets.Masker, steps []fsm.StepPlan) (lines []string) {
	var commands []secrets.Text
	for i := range steps {
		spec := steps[i].Template()
		lines = append(lines, stepHeading(&steps[i], spec))
		commands = append(commands, joinWords(spec, commandOf(spec)))
	}
	for i, masked := range stored.Mask(events.MaxCommandBytes, commands...) {
		lines[i] += ": " + ShellLine(wordsWithoutTokens(masked))
	}
	return lines
}

// commandOf adds to a Slurm job's command the words that only its payload has.
func commandOf(spec *fsm.Spec) []string {
	if spec.Slurm == nil {
		return spec.Command
	}
	var parts []io.Reader
	for _, part := range spec.Secrets {
		parts = append(parts, bytes.NewReader(part.Value))
	}
	return slices.Concat(spec.Command, stepd.CommandOf(io.MultiReader(parts...)))
}

func stepHeading(step *fsm.StepPlan, spec *fsm.Spec) string {
	about := "step " + step.Name
	if size := step.Size(); size > 1 {
		about += fmt.Sprintf(", %d tasks", size)
	}
	if image := spec.Image; image != nil {
		about += ", image " + cmp.Or(image.Name, image.Digest)
	}
	if job := spec.Slurm; job != nil {
		if job.ScriptSHA256 != "" {
			about += ", script sha256:" + job.ScriptSHA256
		}
		about += ", in " + ShellLine([]string{spec.WorkDir})
	}
	return about
}
