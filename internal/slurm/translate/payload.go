package translate

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
)

const (
	// Dir has a job's script and commands.
	Dir = stepd.Dir
	// dirInodes is the most that a task may ask for. Steps of srun take some.
	dirInodes = 1 << 20

	secretBytes = 16 << 10
	// maxBundleBytes leaves a quarter of a spec's 64 KiB for its other fields.
	maxBundleBytes = 3 * secretBytes
)

// RequeueCommand makes a running job stop and start again. Like SignalCommand, it also serves a stored job
// of 0.11.0, which carries its own supervisor.
var RequeueCommand = callShellFunction("requeue")

// SignalCommand sends a signal to a running job's "steps", to its "batch" shell or to "all".
func SignalCommand(signal, target string) []string {
	return callShellFunction("send " + quote(signal) + " " + quote(target))
}

// callShellFunction runs one of the functions that a job's supervisor defines, once that has started.
func callShellFunction(call string) []string {
	return []string{"/bin/bash", "-c", fmt.Sprintf("until [ -s %s/pids ]; do sleep 0.02; done; . %[1]s/common; %s", Dir, call)}
}

func quote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }

// pack puts all that is private into the step's secrets.
func (b *builder) pack() {
	p := &stepd.Payload{Settings: b.settings, Arguments: b.launch(), Environ: b.exported()}
	p.Interactive, p.Umask, p.Limits = b.Interactive, b.Umask, b.Limits
	p.Preemptible, p.Devices, p.Grace = b.step.Preemptible, b.step.Devices, time.Duration(b.step.Timeouts.Grace)
	b.correctCPUsPerTask(p.Environ)
	p.Environ = append(b.inheritedTasks(), p.Environ...)
	if zone := b.partition.TimeZone; zone != "" {
		b.env["TZ"] = zone // after exported, so that the submitter's takes precedence
	}
	b.step.Slurm, b.step.Command = &b.slurm, []string{"srun"}
	if b.Allocation {
		b.step.Command = []string{"salloc"}
	}
	if !b.Interactive {
		p.Script, b.step.Command = b.Script.Text, []string{"sbatch"}
		p.Wrapped = b.Script.Wrapped
	}
	if !b.Interactive && b.Script.Path != "" {
		b.step.Command = append(b.step.Command, b.Script.Path)
		b.slurm.ScriptSHA256 = fmt.Sprintf("%x", sha256.Sum256([]byte(p.Script)))
	}
	b.addPrograms(p)
	b.store(p.Pack())
}

func (b *builder) store(bundle []byte) {
	if len(bundle) > maxBundleBytes {
		b.fail(fmt.Errorf("the script, its arguments and your environment take %d KiB when compressed (max %d): move data into files, or use --export", len(bundle)>>10, maxBundleBytes>>10))
		return
	}
	for part := range slices.Chunk(bundle, secretBytes) {
		b.step.Secrets = append(b.step.Secrets, client.Secret{Name: fmt.Sprint("slurm.", len(b.step.Secrets)), ValueBase64: part})
	}
	b.step.Scratch = &client.Scratch{Target: Dir, Bytes: minMemoryMiB * mebibyte, Inodes: dirInodes}
}

// exported returns the submitter's variables that --export selects. Later ones take precedence.
func (b *builder) exported() []string {
	o, given := b.Options.Last("export")
	items := stepd.SplitExport(o.Value)
	b.assignFromParent(items)
	var environ []string
	switch first := strings.ToUpper(items[0]); {
	case !given || first == "ALL":
		environ = slices.Clone(b.Environ)
	case first != "NIL":
		environ = slices.DeleteFunc(b.LoginEnviron(), describesAccount)
	}
	for _, item := range items {
		if strings.Contains(item, "=") {
			environ = append(environ, item)
			continue
		}
		for _, variable := range b.Environ {
			if strings.HasPrefix(variable, item+"=") || strings.EqualFold(item, "ALL") && item != items[0] {
				environ = append(environ, variable)
			}
		}
	}
	hadHome := slices.ContainsFunc(environ, isHome)
	environ = slices.DeleteFunc(environ, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		_, described := b.env[name]
		assigned := slices.Contains(items, variable)
		local := b.isLocal(variable) && !assigned
		choosesGPUs := name == "CUDA_VISIBLE_DEVICES"
		return name == "" || described || choosesGPUs || strings.HasPrefix(name, "HOLDFAST_") || local
	})
	lostHome := hadHome && !slices.ContainsFunc(environ, isHome)
	if lostHome && b.Home != "" && b.partition.Home != "none" {
		b.warnings = append(b.warnings, fmt.Sprintf("the job cannot see %s, so its HOME is that of the account %s: set HOME to a shared directory", b.Home, b.Cluster.HostAccount.Name))
	}
	return environ
}

// assignFromParent adds its value to each name of a variable that a child would not inherit.
func (b *builder) assignFromParent(items []string) {
	for i, item := range items {
		named := func(variable string) bool { return strings.HasPrefix(variable, item+"=") }
		if at := slices.IndexFunc(b.ParentEnviron, named); at >= 0 && !slices.ContainsFunc(b.Environ, named) {
			items[i] = b.ParentEnviron[at]
		}
	}
}

func isHome(variable string) bool { return strings.HasPrefix(variable, "HOME=") }

func describesAccount(variable string) bool {
	return isHome(variable) || strings.HasPrefix(variable, "USER=") || strings.HasPrefix(variable, "LOGNAME=")
}

// isLocal reports whether one of the submitter's variables would be wrong in the job.
func (b *builder) isLocal(variable string) bool {
	name, value, _ := strings.Cut(variable, "=")
	switch {
	case isHome(variable):
		dir := absolute(value, b.step.WorkDir)
		isOwnChoice := int64(b.UID) == int64(b.Cluster.HostAccount.UID) && b.isOffered(dir)
		return dir != "/tmp" && !b.has(dir) && !isOwnChoice
	case describesAccount(variable):
		return int64(b.UID) != int64(b.Cluster.HostAccount.UID)
	}
	return slices.Contains(localVariables, name)
}

// localVariables describe the submitter's machine, or a shell's own state.
var localVariables = strings.Fields(`HOSTNAME PWD OLDPWD SHLVL _ XDG_RUNTIME_DIR
	CUDA_VISIBLE_DEVICES NVIDIA_VISIBLE_DEVICES ROCR_VISIBLE_DEVICES HIP_VISIBLE_DEVICES GPU_DEVICE_ORDINAL
	SLURM_ARRAY_TASK_ID SLURM_ARRAY_JOB_ID SLURM_RESTART_COUNT SLURM_UMASK SLURM_STEP_ID SLURM_JOB_STDOUT SLURM_JOB_STDERR SLURM_JOB_STDIN`)
