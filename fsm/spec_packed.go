package fsm

import (
	"bufio"
	"bytes"
	"compress/flate"
	"encoding/binary"
)

// packNumbers compresses, with DEFLATE, the varint of each number's difference from the one before.
// Only proposers may call it, because its result can change with the version of Go.
func packNumbers(numbers []int32) []byte {
	var varints []byte
	last := int32(0)
	for _, n := range numbers {
		varints = binary.AppendVarint(varints, int64(n-last))
		last = n
	}
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.DefaultCompression) // the level is valid, and a Buffer takes every write
	_, _ = w.Write(varints)
	_ = w.Close()
	return packed.Bytes()
}

// unpackNumbers fails unless it finds count numbers from 0 to most.
func unpackNumbers(packed []byte, count, most int) (numbers []int32, ok bool) {
	r := bufio.NewReader(flate.NewReader(bytes.NewReader(packed)))
	numbers = make([]int32, count)
	n := int64(0)
	for i := range numbers {
		difference, err := binary.ReadVarint(r)
		n += difference
		if err != nil || n < 0 || n > int64(most) {
			return nil, false
		}
		numbers[i] = int32(n)
	}
	return numbers, true
}
