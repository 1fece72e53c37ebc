package slurmcmd

import (
	"bufio"
	"errors"
	"fmt"
	"strings"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/slurm/translate"
)

// confirmRows returns the rows that the user of scancel --interactive agrees to. It asks about all before any is cancelled.
func (in *invocation) confirmRows(rows []translate.Row) (chosen []translate.Row, err error) {
	for i := range rows {
		confirmed, err := in.confirm(&rows[i], "job_id="+rows[i].ID())
		if err != nil {
			return nil, err
		}
		if confirmed {
			chosen = append(chosen, rows[i])
		}
	}
	return chosen, nil
}

// confirm asks in Slurm's words. Without --interactive, it agrees.
func (in *invocation) confirm(row *translate.Row, id string) (bool, error) {
	o, asks := in.given.Last("interactive")
	if !asks {
		return true, nil
	}
	if in.answers == nil {
		in.answers = bufio.NewScanner(in.In)
	}
	for {
		fmt.Fprintf(in.Out, "Cancel %s name=%s partition=%s [y/n]? ", id, cli.Clean(row.Name()), cli.Clean(row.Job.Spec.Labels[translate.Label]))
		answered := in.answers.Scan()
		if !answered {
			fmt.Fprintln(in.Out)
			return false, o.Errorf("%w", errors.Join(errNoAnswer, in.answers.Err()))
		}
		switch answer := strings.ToLower(in.answers.Text()); {
		case strings.HasPrefix(answer, "y"):
			return true, nil
		case strings.HasPrefix(answer, "n"):
			return false, nil
		}
	}
}

var errNoAnswer = errors.New("the input has ended without an answer, so no job was cancelled")
