package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"

	"holdfast/cmd/holdfast/internal/accesscmd"
	"holdfast/cmd/holdfast/internal/agentcmd"
	"holdfast/cmd/holdfast/internal/backupcmd"
	"holdfast/cmd/holdfast/internal/chaoscmd"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clustercmd"
	"holdfast/cmd/holdfast/internal/cromwellcmd"
	"holdfast/cmd/holdfast/internal/deploycmd"
	"holdfast/cmd/holdfast/internal/execcmd"
	"holdfast/cmd/holdfast/internal/imagecmd"
	"holdfast/cmd/holdfast/internal/jobcmd"
	"holdfast/cmd/holdfast/internal/logincmd"
	"holdfast/cmd/holdfast/internal/manualcmd"
	"holdfast/cmd/holdfast/internal/nodecmd"
	"holdfast/cmd/holdfast/internal/runner"
	"holdfast/cmd/holdfast/internal/secretcmd"
	"holdfast/cmd/holdfast/internal/slurmcmd"
	"holdfast/cmd/holdfast/internal/snakemakecmd"
	"holdfast/cmd/holdfast/internal/taskcmd"
	"holdfast/cmd/holdfast/internal/workspacecmd"
)

// commands lists every top-level command. They are built in this order, up to the one
// that was asked for, so the small ones that scripts call in loops come first.
var commands = runner.Commands{
	{Group: runner.Self, Build: versionCmd},
	{Group: runner.Work, Build: slurmcmd.SlurmCmd},
	{Group: runner.Work, Build: taskcmd.GetCmd},
	{Group: runner.Work, Build: taskcmd.ListCmd},
	{Group: runner.Work, Build: clustercmd.QueueCmd},
	{Group: runner.Work, Build: taskcmd.WaitCmd},
	{Group: runner.Work, Build: taskcmd.LogsCmd},
	{Group: runner.Work, Build: taskcmd.RunCmd},
	{Group: runner.Work, Build: taskcmd.SubmitCmd},
	{Group: runner.Work, Build: taskcmd.FilesCmd},
	{Group: runner.Work, Build: taskcmd.UpdateCmd},
	{Group: runner.Work, Build: taskcmd.CancelCmd},
	{Group: runner.Node, Build: nodecmd.DevCmd},
	{Group: runner.Node, Build: nodecmd.InitCmd},
	{Group: runner.Node, Build: nodecmd.JoinCmd},
	{Group: runner.Node, Build: nodecmd.StartCmd},
	{Group: runner.Node, Build: nodecmd.ReloadCmd},
	{Group: runner.Node, Build: nodecmd.LeaveCmd},
	{Group: runner.Node, Build: nodecmd.DoctorCmd},
	{Group: runner.Operate, Build: clustercmd.NodesCmd},
	{Group: runner.Operate, Build: clustercmd.ClusterCmd},
	{Group: runner.Operate, Build: clustercmd.PolicyCmd},
	{Group: runner.Operate, Build: backupcmd.SnapshotCmd},
	{Group: runner.Operate, Build: nodecmd.AuditCmd},
	{Group: runner.Operate, Build: chaoscmd.ChaosCmd},
	{Group: runner.Self, Build: logincmd.ConfigCmd},
	{Group: runner.Self, Build: chaoscmd.DemoCmd},
	{Group: runner.Work, Build: execcmd.ExecCmd},
	{Group: runner.Work, Build: workspacecmd.ForwardTaskCmd},
	{Group: runner.Operate, Build: clustercmd.AlertsCmd},
	{Group: runner.Work, Build: taskcmd.AttachCmd},
	{Group: runner.Operate, Build: backupcmd.BackupCmd},
	{Group: runner.Operate, Build: clustercmd.CaCmd},
	{Group: runner.Operate, Build: clustercmd.ClusterSettingsCmd},
	{Group: runner.Operate, Build: deploycmd.DeployCmd},
	{Group: runner.Work, Build: agentcmd.E2bCmd},
	{Group: runner.Operate, Build: clustercmd.EventsCmd},
	{Group: runner.Work, Build: imagecmd.ImageCmd},
	{Group: runner.Work, Build: jobcmd.JobCmd},
	{Group: runner.Operate, Build: secretcmd.KeyringCmd},
	{Group: runner.Self, Build: logincmd.LoginCmd},
	{Group: runner.Self, Build: logincmd.LogoutCmd},
	{Group: runner.Self, Build: logincmd.WhoamiCmd},
	{Group: runner.Work, Build: agentcmd.McpCmd},
	{Group: runner.Self, Build: logincmd.MfaCmd},
	{Group: runner.Operate, Build: accesscmd.NamespaceCmd},
	{Group: runner.Operate, Build: accesscmd.RoleCmd},
	{Group: runner.Work, Build: accesscmd.CanICmd},
	{Group: runner.Work, Build: jobcmd.ScheduleCmd},
	{Group: runner.Node, Build: nodecmd.SealCmd},
	{Group: runner.Work, Build: secretcmd.SecretCmd},
	{Group: runner.Operate, Build: clustercmd.SecurityCmd},
	{Group: runner.Work, Build: snakemakecmd.SnakemakeCmd},
	{Group: runner.Work, Build: cromwellcmd.CromwellCmd},
	{Group: runner.Operate, Build: clustercmd.StorageCmd},
	{Group: runner.Work, Build: taskcmd.TaskPipeCmd},
	{Group: runner.Work, Build: workspacecmd.TemplateCmd},
	{Group: runner.Work, Build: workspacecmd.VolumeCmd},
	{Group: runner.Operate, Build: accesscmd.TokenCmd},
	{Group: runner.Operate, Build: logincmd.UiCmd},
	{Group: runner.Work, Build: clustercmd.UsageCmd},
	{Group: runner.Operate, Build: accesscmd.UserCmd},
	{Group: runner.Operate, Build: accesscmd.SessionCmd},
	{Group: runner.Work, Build: workspacecmd.WorkspaceCmd},
	{Group: runner.Work, Build: workspacecmd.SFTPServerCmd},
	{Group: runner.Self, Build: manualcmd.ManualCmd},
}

func main() {
	runIfChild()
	os.Exit(realMain())
}

// realMain is main with an exit code, so that tests can run it by name.
func realMain() int {
	cli.PrepareConsole()
	offerSSHProbe()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	a := &cli.App{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr,
		InTTY: isTerminal(os.Stdin), OutTTY: isTerminal(os.Stdout), ErrTTY: isTerminal(os.Stderr),
		Env:       os.LookupEnv,
		Interrupt: stop,
		Version:   ownVersion(),
	}
	return commands.Run(ctx, a, slurmcmd.Arguments(os.Args))
}

func isTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }
