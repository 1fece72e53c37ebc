package leader

import (
	"context"

	"holdfast/fsm"
	"holdfast/node/internal/framework/worker/dispatch"
)

// ReportStored commits the ends that a worker stored at the end of an incarnation.
func (l *Leader) ReportStored(ctx context.Context, report fsm.Report) (fsm.Result, error) {
	dispatch.DropDerivedFields(report.Reports)
	body := fsm.ReportStored{Node: report.Node, Reports: report.Reports}
	cmd, err := fsm.NewCommand(fsm.CmdReportStored, fsm.RequestID{}, "node:"+string(report.Node), body)
	if err == nil {
		err = fsm.Check(cmd)
	}
	if err != nil {
		return fsm.Result{Code: fsm.CodeInvalid, Detail: err.Error()}, nil
	}
	results, err := l.Propose(ctx, [][]byte{cmd})
	if err != nil {
		return fsm.Result{}, err
	}
	return results[0], nil
}
