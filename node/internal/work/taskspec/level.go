package taskspec

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
)

// gatedField is a field of fsm.Spec or fsm.Shape that older nodes do not know.
// Its tag gives the feature level and its name in the API: `level:"2,image"`.
type gatedField struct {
	index []int
	level uint32
	name  string
}

// gatedSpecFields leaves out the levels that every serving cluster has.
var gatedSpecFields = slices.DeleteFunc(gatedFields(reflect.TypeFor[fsm.Spec]()), func(f gatedField) bool { return f.level <= fsm.FloorLevel })

func gatedFields(t reflect.Type) (list []gatedField) {
	for f := range t.Fields() {
		number, name, _ := strings.Cut(f.Tag.Get("level"), ",")
		if level, err := strconv.ParseUint(number, 10, 32); err == nil {
			list = append(list, gatedField{f.Index, uint32(level), name})
		} else if f.Type.Kind() == reflect.Struct {
			for _, g := range gatedFields(f.Type) {
				g.index = append([]int{f.Index[0]}, g.index...)
				list = append(list, g)
			}
		}
	}
	return list
}

// supported refuses a spec that sets a field which some node does not know yet.
func (s *Admitter) supported(spec *fsm.Spec) *problem.Error {
	return requireLevels(reflect.ValueOf(spec).Elem(), gatedSpecFields, s.RequireLevel)
}

func requireLevels(spec reflect.Value, fields []gatedField, require func(uint32, string) fsm.Result) *problem.Error {
	for _, f := range fields {
		if spec.FieldByIndex(f.index).IsZero() {
			continue
		}
		if r := require(f.level, "the spec field "+f.name); r.Code != fsm.OK {
			return problem.New(client.CodeConflict, "%s", r.Detail)
		}
	}
	return nil
}
