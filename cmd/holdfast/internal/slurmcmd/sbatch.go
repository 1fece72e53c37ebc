package slurmcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

const loginTimeout = 20 * time.Second

const resourceHelp = `  -p, --partition NAME      also -C for a node's label, -w and -x
  -N, --nodes N             up to 64; without it, or for MIN-MAX, the fewest that fit
      --ntasks-per-node N   also -m block or cyclic, and --spread-job
  -t, --time TIME           MINUTES, HH:MM:SS or DAYS-HH:MM
  -c, --cpus-per-task N     also --exclusive
      --mem SIZE            on each node, in MiB, or with G or T; also --mem-per-cpu and --tmp
      --gres gpu[:MODEL]:N  on each node; or --gpus in all, or --gpus-per-task
  -d, --dependency LIST     after, afterok, afternotok, afterany, aftercorr or singleton
  -b, --begin TIME          as in 16:00, now+1hour or 2026-03-01T08:00
  -J, --job-name NAME
  -o, --output PATTERN      with %j, %x, %A and %a; also -e, -i and --open-mode
  -D, --chdir DIR
      --export LIST         ALL, NONE, or names and NAME=VALUE`

func sbatch() command {
	return command{
		use: "sbatch [OPTION...] [SCRIPT [ARGUMENT...]]", short: "Submit a batch script",
		long: `Without SCRIPT, it reads standard input. Options override SBATCH_ variables, which override
the script's #SBATCH lines. An option that cannot be honoured is refused if it would change
the result, and otherwise gives a warning.

` + resourceHelp + `
  -n, --ntasks N            tasks for srun or mpirun, spread evenly over the nodes
  -a, --array INDEXES       as in 1-100%10
      --signal [B:]SIG@SECONDS   before the time limit, and at a preemption
      --wrap COMMAND        instead of a script
  -H, --hold                also --nice, --no-requeue and --test-only
  -W, --wait                exit with the job's code
      --parsable            print only the ID`,
		example: "  holdfast slurm sbatch job.sh\n  holdfast slurm sbatch --array 1-10 --mem 4G --wrap 'python3 fit.py $SLURM_ARRAY_TASK_ID'",
		options: translate.SbatchOptions, attempts: writeAttempts, run: (*invocation).sbatch,
	}
}

func (in *invocation) sbatch(ctx context.Context) error {
	script, name, err := in.readScript()
	if err != nil {
		return err
	}
	s := &translate.Submission{Script: script, Arguments: in.words[min(1, len(in.words)):]}
	s.Options = slices.Concat(translate.Options{{Name: "job-name", Value: name}}, script.Options, translate.SbatchVariables(in.Env), in.given)
	spec, warnings, err := in.plan(ctx, s)
	if err != nil {
		return err
	}
	if s.Options.Has("test-only") {
		in.warnAll(s, warnings)
		step := spec.Steps[0]
		fmt.Fprintf(in.Err, "sbatch: Job would use %d processors in partition %s\n", step.Resources.CPUMillis/1000*max(1, step.Gang), step.Labels[translate.Label])
		return nil
	}
	job, err := in.api.SubmitJob(ctx, *spec)
	if err != nil {
		return fmt.Errorf("%w: %w", errSubmission, err)
	}
	in.submitted = true
	s.Cautions = append(s.Cautions, job.Warnings...)
	warnings = append(warnings, serverWarnings(job)...)
	switch {
	case s.Options.Has("parsable"):
		fmt.Fprintln(in.Out, translate.Number(job.ID))
	case s.Options.Has("quiet"):
	case len(warnings) > 0 && sharesPipe(os.Stdout, os.Stderr):
		// batchtools splits all the output at spaces, so one must follow the ID. Slurm has this form too.
		fmt.Fprintln(in.Out, "Submitted batch job", translate.Number(job.ID), "on cluster", translate.ClusterName)
	default:
		fmt.Fprintln(in.Out, "Submitted batch job", translate.Number(job.ID))
	}
	in.warnAll(s, warnings)
	if s.Options.Has("wait") {
		return in.awaitEnd(ctx, job.ID)
	}
	return nil
}

// serverWarnings says if no node can run the job.
func serverWarnings(job *client.Job) (warnings []string) {
	if why := job.Steps[0].WaitingFor; why.Is(client.WaitNoNode, client.WaitWindow) {
		warnings = append(warnings, "the job waits: "+why.Text)
	}
	return warnings
}

func (in *invocation) warnAll(s *translate.Submission, warnings []string) {
	if !s.Options.Has("quiet") {
		for _, notice := range s.Notices() {
			in.notice("%s", notice)
		}
	}
	for _, caution := range s.Cautions {
		in.notice("%s", caution)
	}
	for _, warning := range warnings {
		in.warn("%s", warning)
	}
}

// plan connects, completes a submission with what this machine and the cluster know, and returns its job.
func (in *invocation) plan(ctx context.Context, s *translate.Submission) (spec *client.JobSpec, warnings []string, err error) {
	if s.Dir, err = in.hostDir("."); err != nil {
		return nil, nil, err
	}
	if !strings.HasPrefix(s.Dir, "/") {
		return nil, nil, errors.New("submit from a machine that shares its directories with the nodes")
	}
	s.Host, _ = os.Hostname() // only for SLURM_SUBMIT_HOST
	s.Home, _ = in.Env("HOME")
	s.UID, s.GID, s.Limits = os.Getuid(), os.Getegid(), stepd.InheritedLimits()
	s.Umask, s.Environ, s.Resolve = in.umask(), os.Environ(), in.hostDir
	if in.self != nil {
		s.Environ, s.ParentEnviron = in.self.Environ, os.Environ()
	}
	var loginErr error
	s.LoginEnviron = func() (environ []string) {
		environ, loginErr = in.loginEnviron(ctx)
		return environ
	}
	s.Element = func(ref translate.Ref) (translate.Ref, error) { return in.resolve(ctx, ref) }
	if err := in.connect(); err != nil {
		return nil, nil, err
	}
	if s.Cluster, err = in.api.Partitions(ctx); err != nil {
		return nil, nil, err
	}
	if spec, warnings, err = s.Job(); err != nil {
		return nil, nil, err
	}
	if loginErr != nil {
		warnings = append(warnings, loginErr.Error())
	}
	if in.self != nil { // the server adds what its parent hides
		spec.Steps[0].HostAccount = true
		return spec, warnings, nil
	}
	clispec.UseHostAccount(&spec.Steps[0].TaskSpec)
	data := in.localData()
	for _, m := range spec.Steps[0].Mounts {
		if strings.HasPrefix(data, m.Source+"/") {
			return nil, nil, fmt.Errorf("a job needs %s, but no parent of the node's data directory, %s, may be mounted: start 'holdfast dev' with --data outside it, such as /var/lib/holdfast-dev", m.Source, data)
		}
	}
	return spec, warnings, nil
}

// localData returns the data directory of a node on this machine that gets the job, or "".
// The node would refuse to mount a parent of it, but only as the job starts, without a log file.
func (in *invocation) localData() string {
	target, err := in.Resolve()
	if err != nil {
		return ""
	}
	socket := target.Socket
	if len(target.Addrs) == 1 && strings.HasPrefix(target.Addrs[0], "127.0.0.1:") {
		socket = filepath.Join(cli.DevData(in.Env), "holdfast.sock")
	}
	real, err := filepath.EvalSymlinks(socket)
	if err != nil {
		return ""
	}
	if _, err := os.Stat(filepath.Join(filepath.Dir(real), "node.crt")); err != nil {
		return "" // it is forwarded from elsewhere
	}
	return filepath.Dir(real)
}

func resolveDir(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(dir)
}

// loginEnviron asks a login shell here, as Slurm asks one on the node. Without one, the job has a task's defaults.
func (in *invocation) loginEnviron(ctx context.Context) ([]string, error) {
	const marker = "\x00environment\x00" // a profile may print before it
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	shell := exec.CommandContext(ctx, "/bin/bash", "-lc", `printf '\0environment\0'; env -0`)
	shell.WaitDelay = time.Second
	shell.Env = []string{"PATH=/usr/local/bin:/usr/bin:/bin"}
	for _, name := range []string{"HOME", "USER", "LOGNAME", "SHELL"} {
		if value, ok := in.Env(name); ok {
			shell.Env = append(shell.Env, name+"="+value)
		}
	}
	out, err := shell.Output()
	_, variables, found := strings.Cut(string(out), marker)
	if !found {
		return nil, fmt.Errorf("the job lacks the variables of a login, because a login shell did not print them (%w)", cmp.Or(err, io.ErrUnexpectedEOF))
	}
	return strings.Split(variables, "\x00"), nil
}

// awaitEnd exits with the highest code of a job's elements, or with 1 if one did not complete otherwise.
func (in *invocation) awaitEnd(ctx context.Context, id string) error {
	rows, err := taskio.Persist(ctx, in.App, id, func() ([]translate.Row, error) {
		if err := in.waitJob(ctx, id); err != nil {
			return nil, err
		}
		return in.rowsOf(ctx, translate.Ref{Job: translate.Number(id)})
	})
	if err != nil {
		return err
	}
	worst, hasNoLog := 0, false
	for _, row := range rows {
		if code, _ := row.ExitCode(); row.State != translate.Completed {
			worst = max(worst, code, 1)
		}
		hasNoLog = hasNoLog || row.Task.ID == "" || row.FailedToStart()
	}
	if hasNoLog {
		fmt.Fprintf(in.Err, "sbatch: error: %s\n", cli.Clean(rows[0].Job.Steps[0].Reason))
	}
	return cli.Silently(worst)
}
