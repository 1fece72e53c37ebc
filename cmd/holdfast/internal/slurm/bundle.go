package slurm

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"embed"
	"fmt"
	"path"
	"slices"
	"strings"

	"holdfast/client"
)

//go:embed runtime
var runtimeFiles embed.FS

const (
	// Dir is where a job unpacks its bundle. The programs in runtime know it too.
	// It is the task's scratch directory, because scripts empty and fill /tmp.
	Dir = "/run/sbatch"
	// dirInodes is the most that a task may ask for. Each step of srun leaves two empty files.
	dirInodes = 1 << 20

	secretBytes = 16 << 10
	// maxBundleBytes leaves a quarter of a spec's 64 KiB for its other fields.
	maxBundleBytes = 3 * secretBytes
)

var (
	jobCommand = []string{"/bin/bash", "-c", "cat /run/secrets/slurm.* | tar -xzmC " + Dir + " && . " + Dir + "/job"}

	// StepCommand runs the command of an interactive job. The job then waits for FinishCommand, so that no output is lost.
	StepCommand   = whenReady("-p", "progress", ". "+Dir+"/step")
	FinishCommand = []string{"/bin/bash", "-c", "echo >" + Dir + "/progress"}

	// RequeueCommand makes a running job stop and start again.
	RequeueCommand = whenReady("-s", "pids", ". "+Dir+"/common; requeue")
)

// SignalCommand sends a signal to a running job's "steps", to its "batch" shell or to "all".
func SignalCommand(signal, target string) []string {
	return whenReady("-s", "pids", fmt.Sprintf(". %s/common; send %s %s", Dir, quote(signal), quote(target)))
}

// whenReady runs a command once a test succeeds on a file that the job creates as it starts.
func whenReady(test, file, command string) []string {
	return []string{"/bin/bash", "-c", fmt.Sprintf("until [ %s %s/%s ]; do sleep 0.02; done; %s", test, Dir, file, command)}
}

func quote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }

// pack puts all that is private, and the programs that use it, into the step's secrets.
func (b *builder) pack() {
	var arguments []string
	for _, word := range b.Arguments {
		arguments = append(arguments, quote(word))
	}
	b.settings = append(b.settings, "arguments=("+strings.Join(arguments, " ")+")")
	environ := b.exported()
	b.checkSearchPath(environ)
	files := [][2]string{
		{"settings", strings.Join(b.settings, "\n") + "\n"},
		{"environment", strings.Join(append(environ, ""), "\x00")},
		{"common", runtimeFile("common")}, {"job", runtimeFile("job")},
		{"bin/srun", runtimeFile("srun")}, {"bin/scontrol", runtimeFile("scontrol")},
		{"refused", "\n"}, {"requeue", "\n"}, {"cancel", "\n"}, // each reserves a block for mark in runtime/common
	}
	if b.Interactive {
		files = append(files, [2]string{"step", runtimeFile("step")}, [2]string{"slurm_script", runtimeFile("allocation")})
	} else {
		files = append(files, [2]string{"slurm_script", b.Script.Text})
	}
	bundle := archive(files)
	if len(bundle) > maxBundleBytes {
		b.fail(fmt.Errorf("the script, its arguments and your environment take %d KiB when compressed (max %d): move data into files, or use --export", len(bundle)>>10, maxBundleBytes>>10))
		return
	}
	for part := range slices.Chunk(bundle, secretBytes) {
		b.step.Secrets = append(b.step.Secrets, client.Secret{Name: fmt.Sprint("slurm.", len(b.step.Secrets)), ValueBase64: part})
	}
	b.step.Command = jobCommand
	b.step.Scratch = &client.Scratch{Target: Dir, Bytes: minMemoryMiB * mebibyte, Inodes: dirInodes}
}

// runtimeFile leaves out comments, because the state keeps a copy for each task.
func runtimeFile(name string) string {
	text, _ := runtimeFiles.ReadFile(path.Join("runtime", name)) // it is embedded
	var kept strings.Builder
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(strings.TrimSpace(line), "# ") {
			kept.WriteString(line)
		}
	}
	return kept.String()
}

// archive ignores errors, since it writes valid names to memory.
func archive(files [][2]string) []byte {
	var out bytes.Buffer
	compressor := gzip.NewWriter(&out)
	w := tar.NewWriter(compressor)
	for _, file := range files {
		_ = w.WriteHeader(&tar.Header{Name: file[0], Mode: 0o700, Size: int64(len(file[1]))})
		_, _ = w.Write([]byte(file[1]))
	}
	for _, name := range []string{"sbatch", "salloc", "scancel", "squeue", "sacct", "sinfo"} {
		_ = w.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: "bin/" + name, Linkname: "scontrol"})
	}
	_ = w.Close()
	_ = compressor.Close()
	return out.Bytes()
}

// exported returns the submitter's variables that --export selects. Later ones take precedence.
func (b *builder) exported() []string {
	o, given := b.Options.Last("export")
	items := splitExport(o.Value)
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
		return name == "" || described || strings.HasPrefix(name, "HOLDFAST_") || local
	})
	lostHome := hadHome && !slices.ContainsFunc(environ, isHome)
	if lostHome && b.Home != "" && b.partition.Home != "none" {
		b.warnings = append(b.warnings, fmt.Sprintf("the job cannot see %s, so its HOME is that of the account %s: set HOME to a shared directory", b.Home, b.Cluster.HostAccount.Name))
	}
	return environ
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
		return dir != "/tmp" && !b.has(dir)
	case describesAccount(variable):
		return int64(b.UID) != int64(b.Cluster.HostAccount.UID)
	}
	return slices.Contains(localVariables, name)
}

// localVariables describe the submitter's machine, or a shell's own state.
var localVariables = strings.Fields(`HOSTNAME PWD OLDPWD SHLVL _ XDG_RUNTIME_DIR
	CUDA_VISIBLE_DEVICES NVIDIA_VISIBLE_DEVICES ROCR_VISIBLE_DEVICES HIP_VISIBLE_DEVICES GPU_DEVICE_ORDINAL
	SLURM_ARRAY_TASK_ID SLURM_ARRAY_JOB_ID SLURM_RESTART_COUNT SLURM_STEP_ID SLURM_JOB_STDOUT SLURM_JOB_STDERR SLURM_JOB_STDIN`)

// splitExport splits at commas outside quotes, and returns at least one item.
func splitExport(list string) []string {
	var items []string
	var item []byte
	var quote byte
	for _, c := range []byte(list) {
		switch {
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && c == ',':
			items, item = append(items, string(item)), nil
		default:
			item = append(item, c)
		}
	}
	return append(items, string(item))
}
