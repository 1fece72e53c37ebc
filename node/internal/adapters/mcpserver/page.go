package mcpserver

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"unicode/utf8"

	"holdfast/internal/safetar"
)

// Sizes that leave room in a model's context.
const (
	previewBytes     = 8 << 10
	defaultPageBytes = 16 << 10
	maxPageBytes     = 64 << 10

	// imagePageBytes keeps base64 out of a model's context, while a program that
	// follows next_offset still gets the whole file.
	imagePageBytes = 24
	sniffBytes     = 512

	// maxSparseOffset bounds the CPU time for reading through holes, which no stored bytes pay for.
	maxSparseOffset = 1 << 30
)

type pageArgs struct {
	Offset   int64  `json:"offset,omitempty" jsonschema:"Byte to start at: 0, or next_offset of the previous page"`
	MaxBytes int    `json:"max_bytes,omitempty" jsonschema:"Page size; default 16384"`
	Encoding string `json:"encoding,omitempty" jsonschema:"Decode text that is not UTF-8, such as latin1"`
}

type page struct {
	Content    string `json:"content"`
	Base64     bool   `json:"base64,omitempty" jsonschema:"The page is not UTF-8 text, so content is base64"`
	NextOffset int64  `json:"next_offset"`
	More       bool   `json:"more" jsonschema:"More bytes are available now"`
	Image      string `json:"image,omitempty" jsonschema:"Says that the whole file is attached as an image"`
	Notice     string `json:"notice,omitempty"`
}

// readPrefix reads up to limit bytes, and does not end inside a character.
func readPrefix(r io.Reader, limit int) (data []byte, more bool, err error) {
	limit = max(limit, utf8.UTFMax)
	data, err = io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if len(data) <= limit {
		return data, false, err
	}
	end := limit
	for end > limit-utf8.UTFMax+1 && !utf8.RuneStart(data[end]) {
		end--
	}
	return data[:end], true, err
}

// read returns the page from a reader that is at its offset.
func (a pageArgs) read(r io.Reader) (page, error) {
	if a.Encoding != "" {
		return a.readEncoded(r)
	}
	data, more, err := readPrefix(r, cmp.Or(a.MaxBytes, defaultPageBytes))
	p := page{Content: string(data), NextOffset: a.Offset + int64(len(data)), More: more}
	if !utf8.Valid(data) || bytes.IndexByte(data, 0) >= 0 {
		p.Content, p.Base64 = base64.StdEncoding.EncodeToString(data), true
		p.Notice = encodingAdvice(data)
	}
	return p, err
}

// readEncoded is read for text in another encoding. Offsets still count the file's bytes.
func (a pageArgs) readEncoded(r io.Reader) (page, error) {
	e, err := findEncoding(a.Encoding)
	if err != nil {
		return page{}, err
	}
	limit := max(cmp.Or(a.MaxBytes, defaultPageBytes), utf8.UTFMax)
	data, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err != nil {
		return page{}, err
	}
	more := len(data) > limit
	text, used, err := decodePrefix(e, data[:min(len(data), limit)], !more)
	p := page{Content: text, NextOffset: a.Offset + int64(used), More: more}
	if strings.ContainsRune(text, utf8.RuneError) {
		p.Notice = "U+FFFD stands for bytes that are not valid " + a.Encoding
	}
	return p, err
}

// readPage is read, but attaches an image that is read from its start without a page size.
func (c *call) readPage(a pageArgs, r io.Reader) (page, error) {
	if a != (pageArgs{}) {
		return a.read(r)
	}
	buffered := bufio.NewReader(r)
	head, err := buffered.Peek(sniffBytes)
	if err != nil && err != io.EOF {
		return page{}, err
	}
	kind := http.DetectContentType(head)
	if imageHeaders[kind] == nil || bytes.IndexByte(head, 0) < 0 { // text may start with GIF89a
		return a.read(buffered)
	}
	data, err := io.ReadAll(io.LimitReader(buffered, maxImageBytes+1))
	if err != nil {
		return page{}, err
	}
	p, err := pageArgs{MaxBytes: imagePageBytes}.read(bytes.NewReader(data))
	p.Notice = "" // it is no text
	p.Image = kind + ", attached whole: there is no need to read further pages"
	if refusal := c.attach(data); refusal != nil {
		p.Image = kind + ", " + refusal.Error()
	}
	return p, err
}

// readMember returns the page of a file in a tar archive.
func (c *call) readMember(a pageArgs, archive io.Reader, name string) (page, error) {
	var others []string
	for r := tar.NewReader(archive); ; {
		switch h, err := r.Next(); {
		case err == io.EOF:
			return page{}, fmt.Errorf("there is no regular file %q; the first files found: %.200q", name, others)
		case err != nil:
			return page{}, err
		case h.Typeflag != tar.TypeReg:
		case path.Clean(h.Name) == name:
			if a.Offset > maxSparseOffset && safetar.Extents(h) != nil {
				return page{}, fmt.Errorf("only the first %d bytes of a sparse file can be read here: let a task read the rest", maxSparseOffset)
			}
			if _, err := io.CopyN(io.Discard, r, min(a.Offset, h.Size)); err != nil {
				return page{}, err
			}
			return c.readPage(a, r)
		case len(others) < 20:
			others = append(others, h.Name)
		}
	}
}
