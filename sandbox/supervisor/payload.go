package supervisor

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
	// Program is where a job has the node's binary.
	Program = "/run/holdfast-slurm"
	// ElementBase is added to the number of an element's task to give its SLURM_JOB_ID, since
	// jobs and tasks are numbered separately.
	ElementBase = 1_000_000_000

	controlPipe = Dir + "/control"
)

// The lines that the supervisor writes to its node. The node answers each question with one line.
const (
	NoteRequeue = "\x00requeue" // another attempt is to follow, however this one ends
	NoteCancel  = "\x00cancel"  // none is, after all
	AskStop     = "\x00stop"    // why it has got SIGTERM: the name of an attempt's end, such as timeout
	AskLimits   = "\x00limits"  // the limits that the job has reached, for its error log
	AskRecord   = "\x00record"  // its Record; the answer itself is empty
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
	SharesWork  bool             `json:"shares_work,omitempty"` // a mount lies under /work
	SlurmRules  bool             `json:"slurm_rules,omitempty"` // its partition's
	Strict      bool             `json:"strict,omitempty"`      // likewise
	Grace       time.Duration    `json:"grace,omitempty"`
	Devices     map[string]int64 `json:"devices,omitempty"`
	Umask       int              `json:"umask,omitempty"`
	Limits      Limits           `json:"limits,omitzero"`

	// UnaskedGPUs are those of Devices that only --exclusive has added. A step gets them only if it asks.
	UnaskedGPUs int `json:"unasked_gpus,omitempty"`

	// Links maps the targets of the mounts that stand for a link of the host to their sources.
	Links map[string]string `json:"links,omitempty"`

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
	header, _ := json.Marshal(payloadHeader{p.Settings, len(p.Arguments)}) // it has only plain values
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
