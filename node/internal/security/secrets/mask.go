package secrets

import (
	"bytes"
	"strings"

	"holdfast/fsm"
)

// minMaskedBytes keeps values such as "1" from being masked, and so given away, wherever they occur.
const minMaskedBytes = 4

// Masker hides every kept version of a namespace's stored secrets.
type Masker struct{ values [][]byte }

// NewMasker decrypts them once, for any number of texts.
func NewMasker(r fsm.Reader, namespace string) (m Masker) {
	for _, secret := range fsm.Secrets.List(r, fsm.SecretKey(namespace, "")) {
		for _, version := range secret.Versions {
			value, _ := Open(r, secret, version) // no sandbox gets one that cannot be opened
			m.values = append(m.values, value)
		}
	}
	return m
}

// Mask returns the first limit bytes of a text, with *** in place of the stored and the inline secrets.
func (m Masker) Mask(inline []fsm.Secret, text string, limit int) string {
	hidden := make([]bool, min(len(text), limit))
	for _, secret := range inline {
		markValue(hidden, text, secret.Value)
	}
	for _, value := range m.values {
		markValue(hidden, text, value)
	}
	var masked strings.Builder
	for i := range hidden {
		if !hidden[i] {
			masked.WriteByte(text[i])
		} else if i == 0 || !hidden[i-1] {
			masked.WriteString("***")
		}
	}
	if len(text) > limit {
		masked.WriteString("...")
	}
	return masked.String()
}

// markValue marks each occurrence of a value, also one that overlaps another or runs past the end of hidden.
func markValue(hidden []bool, text string, value []byte) {
	value = bytes.TrimSpace(value)
	if len(value) < minMaskedBytes || len(value) > len(text) {
		return
	}
	for _, form := range Spellings(string(value)) {
		window := text[:min(len(text), len(hidden)+len(form))]
		marked := 0
		for at := 0; marked < len(hidden); at++ {
			skip := strings.Index(window[at:], form)
			if skip < 0 {
				break
			}
			at += skip
			for marked = max(marked, at); marked < min(at+len(form), len(hidden)); marked++ {
				hidden[marked] = true
			}
		}
	}
}
