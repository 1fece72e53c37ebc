package mcpserver

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/google/jsonschema-go/jsonschema"
)

// maximums bound integer arguments by name. None may be negative.
var maximums = map[string]float64{
	"wait_seconds": 50, // most clients give up after a minute
	"max_bytes":    maxPageBytes, "limit": 100, "offset": 1 << 50,
}

func inputSchema[In any]() *jsonschema.Schema {
	schema, err := jsonschema.For[In](nil)
	if err != nil {
		panic(fmt.Sprintf("mcpserver: %v", err))
	}
	restrict("", schema)
	return schema
}

// outputSchema allows further members, which keeps the list of tools short and lets a later release add some.
func outputSchema[Out any]() *jsonschema.Schema {
	schema, err := jsonschema.For[Out](nil)
	if err != nil {
		panic(fmt.Sprintf("mcpserver: %v", err))
	}
	allowMore(schema)
	return schema
}

func allowMore(s *jsonschema.Schema) {
	if s.Properties != nil {
		s.AdditionalProperties = nil
	}
	if s.Items != nil {
		allowMore(s.Items)
	}
	for _, property := range s.Properties {
		allowMore(property)
	}
}

// restrict adds bounds, and keeps to the part of JSON Schema that all model APIs accept.
func restrict(name string, s *jsonschema.Schema) {
	if len(s.Types) == 2 { // "null" and another, which Gemini refuses
		s.Type, s.Types = s.Types[1], nil
	}
	switch {
	case s.Type == "integer":
		s.Minimum, s.Maximum = new(0.0), new(cmp.Or(maximums[name], 1e8))
	case s.Type == "array":
		restrict(name, s.Items)
	case s.Type == "object" && s.Properties == nil: // OpenAI refuses the whole request without them
		s.Properties = map[string]*jsonschema.Schema{}
	case name == "workspace", name == "task_id":
		s.MinLength = new(1)
	}
	for name, property := range s.Properties {
		restrict(name, property)
	}
}

// withoutNulls drops null members at any depth. Some models send them for what they omit.
func withoutNulls(arguments json.RawMessage) json.RawMessage {
	var value any
	decoder := json.NewDecoder(bytes.NewReader(arguments))
	decoder.UseNumber()
	if decoder.Decode(&value) != nil {
		return arguments // the SDK validates it
	}
	if value == nil {
		return nil
	}
	dropNulls(value)
	kept, _ := json.Marshal(value) // it was just decoded
	return kept
}

func dropNulls(value any) {
	switch v := value.(type) {
	case map[string]any:
		maps.DeleteFunc(v, func(_ string, member any) bool {
			dropNulls(member)
			return member == nil
		})
	case []any:
		for _, item := range v {
			dropNulls(item)
		}
	}
}

// resultText is a result as a model reads it: JSON in which <, > and & stay themselves.
func resultText(result any) string {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(result) // results are plain structs
	return string(bytes.TrimSpace(text.Bytes()))
}
