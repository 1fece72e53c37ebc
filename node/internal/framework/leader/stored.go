package leader

import (
	"context"

	"holdfast/fsm"
	"holdfast/node/worker/dispatch"
)

// ReportStored commits the ends that a worker stored at the end of an incarnation. Below
// fsm.StoredResultsLevel they count only if their attempts have not been declared lost meanwhile.
func (l *Leader) ReportStored(ctx context.Context, report fsm.Report) (fsm.Result, error) {
	cluster, _ := l.cfg.State.Cluster()
	dispatch.DropDerivedFields(report.Reports)
	dropNewerFields(report.Reports, cluster.FeatureLevel)
	kind, body := fsm.CmdReport, any(report)
	if cluster.FeatureLevel >= fsm.StoredResultsLevel {
		kind, body = fsm.CmdReportStored, fsm.ReportStored{Node: report.Node, Reports: report.Reports}
	}
	cmd, err := fsm.NewCommand(kind, fsm.RequestID{}, "node:"+string(report.Node), body)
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
