// Package bulkcopy copies connections that may be idle or very fast.
package bulkcopy

import "io"

const (
	minBufferBytes = 16 << 10
	maxBufferBytes = 128 << 10
)

// Copy is io.Copy with a buffer that grows while reads fill it. A piece that passes through
// HTTP/2 or a pipe wakes several goroutines, which costs more than copying it.
func Copy(to io.Writer, from io.Reader) error {
	for buf := make([]byte, minBufferBytes); ; {
		n, err := from.Read(buf)
		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if n == len(buf) && n < maxBufferBytes {
			buf = make([]byte, 2*n)
		}
	}
}
