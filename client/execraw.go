package client

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"slices"
)

// RawStreamsHeader asks a streamed exec to send data as raw bytes instead of base64. Its value is "true".
const RawStreamsHeader = "Holdfast-Raw-Streams"

// ExecRaw has the further fields of a line of a streamed exec with RawStreamsHeader. A line
// with a length has no other field, and so many bytes follow its newline.
type ExecRaw struct {
	Raw       bool `json:"raw,omitempty"` // in the response's first line: the server has understood the header
	RawStdin  int  `json:"raw_stdin,omitempty"`
	RawStdout int  `json:"raw_stdout,omitempty"`
	RawStderr int  `json:"raw_stderr,omitempty"`
}

const (
	// maxRawBytes is the most that may follow one line.
	maxRawBytes = 1 << 20
	// rawStdinBytes is what a server passes on at once.
	rawStdinBytes = 128 << 10
	// rawLineBytes holds a line with a length.
	rawLineBytes = 32
)

// execLine is a line of a streamed response.
type execLine struct {
	ExecOutput
	ExecRaw
}

// execReader reads a streamed response, with or without raw bytes.
type execReader struct {
	in  *bufio.Reader
	raw []byte
}

// next returns a line with the bytes that follow it, which are valid until the next call.
func (r *execReader) next() (line execLine, _ error) {
	text, err := r.in.ReadBytes('\n')
	if err != nil && (err != io.EOF || len(text) == 0) {
		return line, err
	}
	if err := json.Unmarshal(text, &line); err != nil {
		return line, err
	}
	switch {
	case line.RawStdout != 0:
		line.Stdout, err = r.readRaw(line.RawStdout)
	case line.RawStderr != 0:
		line.Stderr, err = r.readRaw(line.RawStderr)
	default:
		err = nil
	}
	return line, err
}

func (r *execReader) readRaw(length int) ([]byte, error) {
	if length < 0 || length > maxRawBytes {
		return nil, fmt.Errorf("the server announced %d bytes of output, and the most at a time is %d", length, maxRawBytes)
	}
	r.raw = slices.Grow(r.raw[:0], length)[:length]
	_, err := io.ReadFull(r.in, r.raw)
	return r.raw, err
}

// sendRawStdin writes each piece together with its line, so that no other line comes between them.
func sendRawStdin(w *io.PipeWriter, stdin io.Reader) {
	for buf := make([]byte, rawLineBytes+rawStdinBytes); ; {
		n, err := stdin.Read(buf[rawLineBytes:])
		if err != nil && err != io.EOF {
			w.CloseWithError(fmt.Errorf("read standard input: %w", err))
			return
		}
		if n > 0 {
			line := fmt.Sprintf(`{"raw_stdin":%d}`+"\n", n)
			piece := buf[rawLineBytes-len(line) : rawLineBytes+n]
			copy(piece, line)
			if _, err := w.Write(piece); err != nil {
				return // the session is over
			}
		}
		if err == io.EOF {
			_ = json.NewEncoder(w).Encode(ExecInput{EOF: true}) // fails once the session is over
			return
		}
	}
}
