package run

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/chaos/report"
)

// Judge has the run in res.Dir judged, which has kept its history and its tally
// there, and says in res what came of it.
func Judge(res *Result) error {
	r, err := report.Make(res.Dir, report.Options{})
	if err != nil {
		return err
	}
	res.Run, res.Judgement, res.Acked, res.Code = r.Run, r.Judgement, r.Judgement.Acked, r.Code
	res.Tally = *r.Tally
	res.Report = filepath.Join(res.Dir, report.HTMLFile)
	return nil
}

// judge judges this run.
func (r *runner) judge() error {
	tally := r.tap.Tally()
	tally.Why = append(r.res.Why, tally.Why...)
	if err := tally.Save(r.opt.Out); err != nil {
		return err
	}
	r.tell("phase", "", "judge the history") // that of a soak takes minutes
	return Judge(&r.res)
}

// machine is what a figure cannot be read without.
func machine() map[string]string {
	m := map[string]string{"cores": fmt.Sprint(runtime.NumCPU()), "go": runtime.Version()}
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) == nil {
		m["memory"] = fmt.Sprintf("%d MiB", uint64(info.Totalram)*uint64(info.Unit)>>20)
	}
	var name unix.Utsname
	if unix.Uname(&name) == nil {
		m["kernel"] = "Linux " + unix.ByteSliceToString(name.Release[:])
	}
	if b, err := os.ReadFile("/proc/loadavg"); err == nil {
		m["load average before"] = strings.Join(strings.Fields(string(b))[:3], " ")
	}
	return m
}

func hashOf(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("read the binary: %w", err)
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", fmt.Errorf("read the binary: %w", err)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
