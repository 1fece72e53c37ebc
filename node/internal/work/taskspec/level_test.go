package taskspec

import (
	"reflect"
	"regexp"
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
)

func TestNewSpecFieldsHaveALevel(t *testing.T) {
	tag := regexp.MustCompile(`^([2-9]|1[0-5]),[a-z_.]+$`)
	for _, c := range []struct {
		value    any
		released int // fields at feature level 1
		open     bool
	}{
		{fsm.Spec{}, 16, true}, {fsm.Shape{}, 12, true}, {fsm.Mount{}, 3, false}, {fsm.Scratch{}, 4, false},
		{fsm.Secret{}, 2, false}, {fsm.IOLimits{}, 3, false}, {fsm.Constraint{}, 3, false}, {fsm.Label{}, 2, false},
	} {
		typ := reflect.TypeOf(c.value)
		for i := c.released; i < typ.NumField(); i++ {
			if f := typ.Field(i); !c.open || !tag.MatchString(f.Tag.Get("level")) || !strings.Contains(f.Tag.Get("cbor"), ",omit") {
				t.Errorf("%s.%s: a new field goes at the end of Spec or Shape, with omitempty and a level tag", typ, f.Name)
			}
		}
	}
}

func TestSpecFieldWaitsForItsLevel(t *testing.T) {
	var spec struct {
		Name  string
		Shape struct {
			GPUs int `level:"3,gpus"`
		}
	}
	v := reflect.ValueOf(&spec).Elem()
	state := fsm.New(fsm.Limits{})
	spec.Name = "old"
	if p := requireLevels(v, gatedFields(v.Type()), state.RequireLevel); p != nil {
		t.Errorf("without the field: %v", p)
	}
	spec.Shape.GPUs = 1
	if p := requireLevels(v, gatedFields(v.Type()), state.RequireLevel); p == nil || p.Status != 409 || !strings.Contains(p.Detail, "gpus") {
		t.Errorf("with the field: %v", p)
	}
}

func TestTaskWithUnknownFieldIsReadable(t *testing.T) {
	raw, err := fsm.Marshal(map[int]any{1: "job", 2: []string{"true"}, 200: "from a later release"})
	if err != nil {
		t.Fatal(err)
	}
	task, err := ShowTask(new(pipeline.Caller), &fsm.TaskView{State: fsm.Queued, SpecBytes: raw}, true)
	if err != nil || task.Name != "job" || task.Spec.Command[0] != "true" {
		t.Fatalf("got %+v, %v", task, err)
	}
}
