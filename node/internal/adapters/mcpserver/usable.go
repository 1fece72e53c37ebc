package mcpserver

import (
	"errors"
	"reflect"
	"slices"
	"strings"

	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
)

// This file drops the advice that a caller cannot follow, because it names a tool that the caller lacks.
// So a message gives its facts and each piece of advice in separate clauses.

// mayUse decides which tools a caller is shown.
func (s *Server) mayUse(caller *pipeline.Caller, tool string) bool {
	return s.host.Pipeline.Check(caller, s.actions[tool], pipeline.Resource{}) == nil
}

// adviceFilter reports whether a word is the name of a tool that the caller cannot use.
type adviceFilter func(word string) bool

func (s *Server) adviceFilter(caller *pipeline.Caller) adviceFilter {
	return func(word string) bool { return s.actions[word] != "" && !s.mayUse(caller, word) }
}

var (
	// messageToken is a quoted text, the end of a clause, or a word or path.
	messageToken = lazyregexp.New(`"(?:[^"\\]|\\.)*"|[.;:] |\n|[\w/=-]+(?:\.[\w/=-]+)*`)
	clauseEnds   = []string{". ", "; ", ": ", "\n"}
	// adviceFields are those of a result that the cluster writes. No command's output is among them.
	adviceFields = []string{"Hints", "Warnings", "Message", "Notice"}
)

// clause is a part of a message, and what follows it.
type clause struct {
	text, end string
	unusable  bool
}

func (lacks adviceFilter) split(message string) (clauses []clause) {
	start, unusable := 0, false
	for _, span := range messageToken().FindAllStringIndex(message, -1) {
		token := message[span[0]:span[1]]
		unusable = unusable || lacks(token)
		if slices.Contains(clauseEnds, token) {
			clauses = append(clauses, clause{message[start:span[0]], token, unusable})
			start, unusable = span[1], false
		}
	}
	last, isSentence := strings.CutSuffix(message[start:], ".")
	if isSentence {
		return append(clauses, clause{last, ".", unusable})
	}
	return append(clauses, clause{last, "", unusable})
}

func (lacks adviceFilter) text(message string) string {
	var kept []clause
	for _, c := range lacks.split(message) {
		if !c.unusable {
			kept = append(kept, c)
		} else if len(kept) > 0 {
			kept[len(kept)-1].end = c.end
		}
	}
	var text strings.Builder
	for _, c := range kept {
		text.WriteString(c.text + c.end)
	}
	return text.String()
}

func (lacks adviceFilter) err(err error) error {
	if err == nil {
		return nil
	}
	text := lacks.text(err.Error())
	if text == err.Error() || text == "" {
		return err
	}
	return errors.New(text)
}

// result changes the adviceFields of an addressable value, at any depth.
func (lacks adviceFilter) result(v reflect.Value) {
	switch v.Kind() {
	case reflect.Slice:
		for i := range v.Len() {
			lacks.result(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if slices.Contains(adviceFields, v.Type().Field(i).Name) {
				lacks.field(v.Field(i).Addr().Interface())
			} else {
				lacks.result(v.Field(i))
			}
		}
	}
}

func (lacks adviceFilter) field(field any) {
	switch field := field.(type) {
	case *string:
		*field = lacks.text(*field)
	case *[]string:
		for i, text := range *field {
			(*field)[i] = lacks.text(text)
		}
		*field = slices.DeleteFunc(*field, func(text string) bool { return text == "" })
	}
}
