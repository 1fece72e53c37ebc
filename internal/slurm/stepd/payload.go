package stepd

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"time"
)

const (
	// Dir has a job's script and commands. It is the task's scratch directory, because scripts empty and fill /tmp.
	Dir = "/run/sbatch"
	// Srun is the job's own srun, through which an interactive job runs its command.
	Srun = Dir + "/bin/srun"
	// Program is where a job has the node's binary.
	Program = "/run/holdfast-slurm"
	// ElementBase is added to the number of an element's task to give its SLURM_JOB_ID, since
	// jobs and tasks are numbered separately.
	ElementBase = 1_000_000_000

	// WrapPrefix makes a script of the text of sbatch --wrap.
	WrapPrefix = "#!/bin/sh\n"

	controlPipe = Dir + "/control"
)

// The lines that the supervisor writes to its node. The node answers each question with one line.
const (
	NoteRequeue = "\x00requeue" // another attempt is to follow, however this one ends
	NoteCancel  = "\x00cancel"  // none is, after all
	AskStop     = "\x00stop"    // why it has got SIGTERM: the name of an attempt's end, such as timeout
	AskLimits   = "\x00limits"  // the limits that the job has reached, for its error log
	AskRecord   = "\x00record"  // its Record; the answer itself is empty
	AskCaller   = "\x00caller"  // "true" if an srun or salloc outside the job may still come back for its command
)

// The commands that others run in a job's sandbox.
var (
	// Command is the supervisor.
	Command = []string{Program, "supervise"}
	// StepCommand runs the command of an interactive job. The job then waits for FinishCommand, so that no output is lost.
	StepCommand   = []string{Program, "interactive"}
	FinishCommand = []string{"/bin/sh", "-c", "echo finish >" + controlPipe}
)

// Settings are those of a job that its SLURM_ variables lack.
type Settings struct {
	Interactive bool             `json:"interactive,omitempty"`
	Requeue     bool             `json:"requeue,omitempty"`
	Preemptible bool             `json:"preemptible,omitempty"`
	Grace       time.Duration    `json:"grace,omitempty"`
	Devices     map[string]int64 `json:"devices,omitempty"`
	Umask       int              `json:"umask,omitempty"`
	Limits      Limits           `json:"limits,omitzero"`

	// Wrapped means that the script is WrapPrefix and the text of --wrap.
	Wrapped bool `json:"wrapped,omitempty"`

	// UnaskedGPUs are those of Devices that only --exclusive has added. A step gets them only if it asks.
	UnaskedGPUs int `json:"unasked_gpus,omitempty"`

	// Links maps the targets of the mounts that stand for a link of the host to their sources.
	Links map[string]string `json:"links,omitempty"`

	// Programs has, by their directory in PATH, those of the submitter that the job may lack. Only the supervisor and a step that joins get them.
	Programs map[string][]string `json:"programs,omitempty"`

	// These are from --signal.
	Signal        string `json:"signal,omitempty"`
	SignalTarget  string `json:"signal_target,omitempty"` // steps or batch
	SignalSeconds int64  `json:"signal_seconds,omitempty"`
}

// Limits are soft resource limits.
type Limits struct {
	StackBytes uint64 `json:"stack_bytes,omitempty"`
	OpenFiles  uint64 `json:"open_files,omitempty"`
}

// Payload is all that is private about a job. Its texts may hold any byte but NUL.
type Payload struct {
	Settings
	Script    string
	Arguments []string
	Environ   []string // NAME=VALUE; later ones take precedence
}

type payloadHeader struct {
	Settings
	Arguments int `json:"arguments,omitempty"`
}

// smallPayloadBytes are not searched for repetitions: that would save a few hundred bytes, and its tables would cost sbatch half a millisecond.
const smallPayloadBytes = 4 << 10

// Pack returns the form in which jobs store a payload: gzip of a header in JSON and the texts, separated by NUL.
func (p *Payload) Pack() []byte {
	header, _ := json.Marshal(payloadHeader{Settings: p.Settings, Arguments: len(p.Arguments)}) // it has only plain values
	text := strings.Join(slices.Concat([]string{string(header), p.Script}, p.Arguments, p.Environ), "\x00")
	level := gzip.DefaultCompression
	if len(text) <= smallPayloadBytes {
		level = gzip.HuffmanOnly
	}
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, level) // both levels are valid, and writing to memory cannot fail
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return out.Bytes()
}

// Unpack reads what Pack has returned, and nothing beyond it.
func Unpack(r *bufio.Reader) (*Payload, error) {
	plain, err := gzip.NewReader(r)
	if err != nil {
		return nil, err
	}
	plain.Multistream(false)
	text, err := io.ReadAll(plain)
	if err != nil {
		return nil, err
	}
	parts := strings.Split(string(text), "\x00")
	var header payloadHeader
	if err := json.Unmarshal([]byte(parts[0]), &header); err != nil {
		return nil, err
	}
	if header.Arguments < 0 || header.Arguments > len(parts)-2 {
		return nil, errors.New("it is incomplete")
	}
	end := 2 + header.Arguments
	return &Payload{header.Settings, parts[1], parts[2:end:end], parts[end:]}, nil
}

// maxCommandBytes is how much CommandOf unpacks. That is far more than a log keeps, so it still sees the whole of a secret to mask.
const maxCommandBytes = 256 << 10

// CommandOf returns the words that were given to srun or to sbatch --wrap, from a payload that anybody may
// have packed. It returns none for any other script, and never a part of the environment.
func CommandOf(packed io.Reader) []string {
	plain, err := gzip.NewReader(packed)
	if err != nil {
		return nil
	}
	text, _ := io.ReadAll(io.LimitReader(plain, maxCommandBytes)) // a damaged payload does not run
	parts := strings.Split(string(text), "\x00")
	var header payloadHeader
	if err := json.Unmarshal([]byte(parts[0]), &header); err != nil || len(parts) < 2 {
		return nil
	}
	script, arguments := parts[1], parts[2:]
	switch {
	case header.Wrapped:
		return []string{"--wrap", strings.TrimSuffix(strings.TrimPrefix(script, WrapPrefix), "\n")}
	case script != "" || header.Arguments <= 0:
		return nil
	}
	arguments = arguments[:min(header.Arguments, len(arguments))]
	if slices.Index(arguments, Srun) == 0 {
		return arguments[1:]
	}
	return arguments
}
