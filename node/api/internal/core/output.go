package core

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strconv"

	"github.com/danielgtaylor/huma/v2"

	"holdfast/node/internal/problem"
)

// outputType says how to respond with a handler's output. An output is a struct whose
// field Body is sent as JSON, whose field Status replaces the operation's, and whose
// fields with the tag header are sent unless they are empty strings.
type outputType struct {
	body    *reflect.StructField
	status  *reflect.StructField
	headers []reflect.StructField
}

func newOutputType(t reflect.Type) *outputType {
	out := new(outputType)
	for _, f := range reflect.VisibleFields(t) {
		switch {
		case f.Name == "Body":
			out.body = &f
		case f.Name == "Status":
			out.status = &f
		case f.Tag.Get("header") != "":
			out.headers = append(out.headers, f)
		}
	}
	return out
}

// describe returns the response of a success.
func (t *outputType) describe(op Operation, schemas huma.Registry) *huma.Response {
	r := &huma.Response{Description: http.StatusText(op.Status), Headers: map[string]*huma.Header{}}
	if op.Produces != "" {
		r.Content = map[string]*huma.MediaType{op.Produces: {Schema: binarySchema()}}
	} else if t.body != nil {
		r.Content = map[string]*huma.MediaType{JSON: {Schema: huma.SchemaFromField(schemas, *t.body, op.ID+"Response")}}
	}
	for _, f := range t.headers {
		r.Headers[f.Tag.Get("header")] = &huma.Header{Schema: huma.SchemaFromField(schemas, f, "")}
	}
	return r
}

// write responds with a pointer to an output. It is nil if the handler has responded itself.
func (t *outputType) write(w *Response, status int, output any) {
	out := reflect.ValueOf(output).Elem()
	if !out.IsValid() {
		w.WriteHeader(status)
		return
	}
	for _, f := range t.headers {
		if text := headerText(out.FieldByIndex(f.Index)); text != "" {
			w.Header().Set(f.Tag.Get("header"), text)
		}
	}
	if t.status != nil {
		status = int(out.FieldByIndex(t.status.Index).Int())
	}
	if t.body == nil {
		w.WriteHeader(status)
		return
	}
	w.writeJSON(status, JSON, out.FieldByIndex(t.body.Index).Interface())
}

func headerText(v reflect.Value) string {
	if v.CanUint() {
		return strconv.FormatUint(v.Uint(), 10)
	}
	return v.String()
}

// writeJSON panics if the body cannot be sent, since only a cut connection says so after the status.
func (w *Response) writeJSON(status int, contentType string, body any) {
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(body); err != nil {
		panic(fmt.Errorf("write a response: %w", err))
	}
}

// writeProblem responds with the refusal of an operation.
func (w *Response) writeProblem(p *problem.Error) {
	p.SetHeaders(w.Header())
	w.writeJSON(p.Status, problem.MediaType, &p.Problem)
}

// Send copies an output. To follow, each piece goes out as it comes.
func Send(w *Response, r io.Reader, follow bool) error {
	if follow {
		if err := w.Flush(); err != nil {
			return fmt.Errorf("send an output: %w", err)
		}
	}
	buf := make([]byte, 32<<10)
	for {
		n, err := r.Read(buf)
		if n > 0 {
			if _, err := w.Write(buf[:n]); err != nil {
				return fmt.Errorf("send an output: %w", err)
			}
			if follow {
				if err := w.Flush(); err != nil {
					return fmt.Errorf("send an output: %w", err)
				}
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read an output: %w", err)
		}
	}
}
