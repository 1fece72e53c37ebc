package secrets

import (
	"bytes"
	"slices"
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

// Text is a text to mask, with the inline secrets that it may contain.
type Text struct {
	Text   string
	Inline []fsm.Secret
}

// Mask returns the first limit bytes of each text, with *** in place of the stored and its inline secrets.
// Spelling a value costs far more than searching for it, so pass many texts in one call.
func (m Masker) Mask(limit int, texts ...Text) (masked []string) {
	marked := make([]markedText, len(texts))
	for i, t := range texts {
		marked[i] = markedText{t.Text, make([]bool, min(len(t.Text), limit))}
		for _, secret := range t.Inline {
			markValue(secret.Value, marked[i])
		}
	}
	for _, value := range m.values {
		markValue(value, marked...)
	}
	for _, t := range marked {
		masked = append(masked, t.String())
	}
	return masked
}

func markValue(value []byte, texts ...markedText) {
	value = bytes.TrimSpace(value)
	fits := slices.ContainsFunc(texts, func(t markedText) bool { return len(value) <= len(t.text) })
	if len(value) < minMaskedBytes || !fits {
		return
	}
	for _, form := range Spellings(string(value)) {
		for _, t := range texts {
			t.mark(form)
		}
	}
}

type markedText struct {
	text   string
	hidden []bool // for each byte that is kept
}

// mark hides each occurrence of a form, also one that overlaps another or runs past the end of hidden.
func (t markedText) mark(form string) {
	window := t.text[:min(len(t.text), len(t.hidden)+len(form))]
	marked := 0
	for at := 0; marked < len(t.hidden); at++ {
		skip := strings.Index(window[at:], form)
		if skip < 0 {
			break
		}
		at += skip
		for marked = max(marked, at); marked < min(at+len(form), len(t.hidden)); marked++ {
			t.hidden[marked] = true
		}
	}
}

func (t markedText) String() string {
	var masked strings.Builder
	for i := range t.hidden {
		if !t.hidden[i] {
			masked.WriteByte(t.text[i])
		} else if i == 0 || !t.hidden[i-1] {
			masked.WriteString("***")
		}
	}
	if len(t.text) > len(t.hidden) {
		masked.WriteString("...")
	}
	return masked.String()
}
