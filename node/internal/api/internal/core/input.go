package core

import (
	"errors"
	"io"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/queryparam"

	"holdfast/client"
	"holdfast/internal/strictjson"
	"holdfast/node/internal/framework/problem"
)

// inputType says how to fill a handler's input from a request. An input is a struct
// with huma's tags: path, query or header names a parameter, and the others make its
// schema. A field RawBody gets the body.
//
// huma.Register would do this too, but it is generic in the input and the output: a
// copy of it for each route took an eighth of the binary.
type inputType struct {
	reflect.Type
	schemas huma.Registry
	params  []param
	body    []int // index of RawBody, or nil
}

// param is a parameter and its field.
type param struct {
	*huma.Param
	index        []int
	defaultValue string
}

func newInputType(t reflect.Type, schemas huma.Registry) *inputType {
	in := &inputType{Type: t, schemas: schemas}
	for _, f := range reflect.VisibleFields(t) {
		if f.Name == "RawBody" {
			in.body = f.Index
		}
		p := describeParam(f)
		if p == nil {
			continue
		}
		if !isParamType(f.Type) {
			panic("api: parameter " + p.Name + " has the unsupported type " + f.Type.String())
		}
		p.Schema = huma.SchemaFromField(schemas, f, "")
		p.Description = p.Schema.Description
		in.params = append(in.params, param{p, f.Index, f.Tag.Get("default")})
	}
	return in
}

// describeParam returns nil for a field that is no parameter.
func describeParam(f reflect.StructField) *huma.Param {
	if name := f.Tag.Get("path"); name != "" {
		return &huma.Param{Name: name, In: "path", Required: true}
	}
	if tag := f.Tag.Get("query"); tag != "" {
		name, explode := strings.CutSuffix(tag, ",explode")
		return &huma.Param{Name: name, In: "query", Explode: &explode}
	}
	if name := f.Tag.Get("header"); name != "" {
		return &huma.Param{Name: name, In: "header"}
	}
	return nil
}

func isParamType(t reflect.Type) bool {
	switch reflect.Zero(t).Interface().(type) {
	case string, []string, bool, int, int64, uint32, uint64, time.Time:
		return true
	}
	return false
}

func (t *inputType) hasQueryParam(name string) bool {
	return slices.ContainsFunc(t.params, func(p param) bool { return p.In == "query" && p.Name == name })
}

// repeatedParams returns the names of the query parameters that come once for each value.
func (t *inputType) repeatedParams() (names []string) {
	for _, p := range t.params {
		if p.In == "query" && *p.Explode {
			names = append(names, p.Name)
		}
	}
	return names
}

// read returns a pointer to a request's input.
func (t *inputType) read(c *Call, bodyTimeout time.Duration) (any, *problem.Error) {
	validate := !c.Op.RawQuery
	if validate {
		if unknown := t.unknownParams(c.R); len(unknown) > 0 {
			return nil, invalidParams(unknown)
		}
	}
	in := reflect.New(t.Type)
	invalid := t.readParams(c.R, in.Elem(), validate)
	if t.body != nil {
		_ = c.W.Controller.SetReadDeadline(time.Now().Add(bodyTimeout)) // HTTP/3 has its own timeout
		body, p := readBody(c.R.Body, c.Op.MaxBody)
		if p != nil {
			if p.Errors == nil {
				p.Errors = invalid
			}
			return nil, p
		}
		_ = c.W.Controller.SetReadDeadline(time.Time{}) // it would end the wait
		if p := c.reserveDecoded(body); p != nil {
			return nil, p
		}
		in.Elem().FieldByIndex(t.body).SetBytes(body)
	}
	if len(invalid) > 0 {
		return nil, invalidParams(invalid)
	}
	return in.Interface(), nil
}

func invalidParams(list []client.ProblemField) *problem.Error {
	p := problem.New(client.CodeInvalid, "validation failed")
	p.Errors = list
	return p
}

func (t *inputType) unknownParams(r *http.Request) (list []client.ProblemField) {
	if r.URL.RawQuery == "" {
		return nil
	}
	for name := range r.URL.Query() {
		if !t.hasQueryParam(name) {
			list = append(list, client.ProblemField{Location: "query." + name, Message: "unknown query parameter"})
		}
	}
	return list
}

// readParams sets the parameters of in. Its faults leave out the values, which may be secrets.
func (t *inputType) readParams(r *http.Request, in reflect.Value, validate bool) (list []client.ProblemField) {
	for _, p := range t.params {
		text := p.text(r)
		if text == "" {
			if validate && p.Required {
				list = append(list, client.ProblemField{Location: p.location(), Message: "required " + p.In + " parameter is missing"})
			}
			continue
		}
		value, err := p.set(in.FieldByIndex(p.index), text, r)
		if err != nil {
			list = append(list, client.ProblemField{Location: p.location(), Message: err.Error()})
			continue
		}
		if !validate {
			continue
		}
		var result huma.ValidateResult
		path := huma.NewPathBuffer(nil, 0)
		path.Push(p.location())
		huma.Validate(t.schemas, p.Schema, path, huma.ModeWriteToServer, value, &result)
		for _, err := range result.Errors {
			detail := err.(*huma.ErrorDetail)
			list = append(list, client.ProblemField{Location: detail.Location, Message: detail.Message})
		}
	}
	return list
}

func (p param) location() string { return p.In + "." + p.Name }

// text returns the parameter as the request gives it, or else its default.
func (p param) text(r *http.Request) string {
	var text string
	switch p.In {
	case "path":
		text = r.PathValue(p.Name)
	case "query":
		text = queryparam.Get(r.URL.RawQuery, p.Name) // a name without a value is "true"
	case "header":
		text = r.Header.Get(p.Name)
	}
	if text == "" {
		return p.defaultValue
	}
	return text
}

var errNoInteger = errors.New("invalid integer")

// set parses text into a field, and returns the value in the form that its schema validates.
func (p param) set(field reflect.Value, text string, r *http.Request) (any, error) {
	switch field.Kind() {
	case reflect.String:
		field.SetString(text)
		return text, nil
	case reflect.Int, reflect.Int64:
		n, err := strconv.ParseInt(text, 10, field.Type().Bits())
		if err != nil {
			return nil, errNoInteger
		}
		field.SetInt(n)
		return n, nil
	case reflect.Uint32, reflect.Uint64:
		n, err := strconv.ParseUint(text, 10, field.Type().Bits())
		if err != nil {
			return nil, errNoInteger
		}
		field.SetUint(n)
		return n, nil
	case reflect.Bool:
		b, err := strconv.ParseBool(text)
		if err != nil {
			return nil, errors.New("invalid boolean")
		}
		field.SetBool(b)
		return b, nil
	case reflect.Slice:
		values := strings.Split(text, ",")
		if p.Explode != nil && *p.Explode {
			values = r.URL.Query()[p.Name]
		}
		field.Set(reflect.ValueOf(values))
		return values, nil
	}
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		return nil, errors.New("invalid date/time for format " + time.RFC3339Nano)
	}
	field.Set(reflect.ValueOf(at))
	return text, nil
}

// readBody reads and closes a body of 1 to limit bytes.
func readBody(body io.ReadCloser, limit int64) ([]byte, *problem.Error) {
	if body == nil {
		body = http.NoBody
	}
	defer body.Close()
	raw, err := io.ReadAll(io.LimitReader(body, limit+1))
	netErr, isNetErr := errors.AsType[net.Error](err)
	switch {
	case int64(len(raw)) > limit:
		return nil, problem.New(client.CodeTooLarge, "request body is too large limit=%d bytes", limit)
	case isNetErr && netErr.Timeout():
		return nil, problem.New(client.CodeInvalid, "request body read timeout").WithStatus(http.StatusRequestTimeout)
	case err != nil:
		p := problem.New(client.CodeInvalid, "cannot read request body").WithStatus(http.StatusBadRequest)
		p.Errors = []client.ProblemField{{Message: err.Error()}}
		return nil, p
	case len(raw) == 0:
		return nil, problem.New(client.CodeInvalid, "request body is required").WithStatus(http.StatusBadRequest)
	}
	return raw, nil
}

// Decode strictly reads a JSON body into v.
func Decode(body []byte, v any) *problem.Error {
	err := strictjson.Decode(body, v)
	if err == nil {
		return nil
	}
	location, message := "body", err.Error()
	if e, ok := err.(*strictjson.Error); ok {
		message = e.Message
		if e.Path != "" {
			location = "body." + e.Path
		}
		if e.TooMany {
			return problem.InvalidAt(location, "%s", message)
		}
	}
	return problem.InvalidAt(location, "%s", message).WithStatus(http.StatusBadRequest)
}
