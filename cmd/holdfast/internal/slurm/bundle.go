package slurm

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"embed"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/sandbox/supervisor"
)

// This file and the directory runtime are frozen. They serve clusters below feature level 12, whose nodes have no supervisor.

//go:embed runtime
var runtimeFiles embed.FS

// requeueCode is the exit code with which runtime/job asks for another attempt.
const requeueCode, maxRequeues = 213, 1000

var (
	jobCommand = []string{"/bin/bash", "-c", "cat /run/secrets/slurm.* | tar -xzmC " + Dir + " && . " + Dir + "/job"}

	stepCommand   = whenReady("-p", "progress", ". "+Dir+"/step")
	finishCommand = []string{"/bin/bash", "-c", "echo >" + Dir + "/progress"}

	// RequeueCommand makes a running job stop and start again.
	RequeueCommand = whenReady("-s", "pids", ". "+Dir+"/common; requeue")
)

// bundle returns a payload together with the shell programs that use it.
func (b *builder) bundle(p *supervisor.Payload) []byte {
	var arguments, devices []string
	for _, word := range p.Arguments {
		arguments = append(arguments, quote(word))
	}
	for _, kind := range slices.Sorted(maps.Keys(p.Devices)) {
		devices = append(devices, kind+"="+itoa(p.Devices[kind]))
	}
	settings := []string{
		fmt.Sprintf("umask=%04o preemptible=%t shares_work=%t grace=%d", p.Umask, p.Preemptible, p.SharesWork, int64(p.Grace.Seconds())),
		fmt.Sprintf("signal=%s signal_target=%s signal_seconds=%d", p.Signal, p.SignalTarget, p.SignalSeconds),
		"devices=" + quote(strings.Join(devices, " ")), "arguments=(" + strings.Join(arguments, " ") + ")",
	}
	if p.Requeue {
		settings = append(settings, "requeue_code="+itoa(requeueCode))
		b.step.RetryExitCodes = []int{requeueCode}
		b.step.Retry = client.Retry{Limit: maxRequeues, Backoff: client.Duration(time.Millisecond)}
	}
	b.step.Command = jobCommand
	files := [][2]string{
		{"settings", strings.Join(settings, "\n") + "\n"},
		{"environment", strings.Join(append(p.Environ, ""), "\x00")},
		{"common", runtimeFile("common")}, {"job", runtimeFile("job")},
		{"bin/srun", runtimeFile("srun")}, {"bin/scontrol", runtimeFile("scontrol")},
		{"refused", "\n"}, {"requeue", "\n"}, {"cancel", "\n"}, // each reserves a block for mark in runtime/common
	}
	if b.Interactive {
		files = append(files, [2]string{"step", runtimeFile("step")}, [2]string{"slurm_script", runtimeFile("allocation")})
	} else {
		files = append(files, [2]string{"slurm_script", b.Script.Text})
	}
	return archive(files)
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
