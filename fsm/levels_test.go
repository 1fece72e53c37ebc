package fsm

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// eachField sets one field of v at a time, at any depth, and calls visit with its path.
func eachField(v reflect.Value, path string, visit func(path string, field reflect.StructField)) {
	defer v.SetZero()
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		eachField(v.Elem(), path, visit)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		eachField(v.Index(0), path, visit)
	case reflect.Struct:
		for field, value := range v.Fields() {
			if !field.IsExported() || field.Tag.Get("cbor") == "-" {
				continue
			}
			eachField(value, path+"."+field.Name, visit)
			if !holdsStruct(field.Type) { // whose later fields would raise the level
				fillSample(value, field.Name)
			}
			visit(path+"."+field.Name, field)
			value.SetZero()
		}
	}
}

func holdsStruct(t reflect.Type) bool {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	return t.Kind() == reflect.Struct
}

// neededLevels returns the level of every table, command and field of a spec, and of each field
// that needs a higher one than its command.
func neededLevels(t *testing.T) map[string]uint32 {
	levels := map[string]uint32{}
	for _, def := range tableDefs[:firstTestNumber] {
		if def != nil {
			levels["table "+def.name] = def.level
		}
	}
	for _, def := range commandDefs[:firstTestNumber] {
		if def.apply == nil {
			continue
		}
		levels["command "+def.name] = def.level
		if def.body == nil {
			continue
		}
		body := reflect.New(reflect.TypeOf(def.body).Elem())
		eachField(body.Elem(), "command "+def.name, func(path string, field reflect.StructField) {
			encoded, err := Marshal(body.Interface())
			if err != nil {
				t.Fatalf("%s: %v", path, err)
			}
			if level := def.levelFor(encoded); level > def.level && !holdsStruct(field.Type) {
				levels[path] = level
			}
		})
	}
	eachField(reflect.ValueOf(new(Spec)).Elem(), "spec", func(path string, field reflect.StructField) {
		number, _, _ := strings.Cut(field.Tag.Get("level"), ",")
		if level, err := strconv.Atoi(number); err == nil {
			levels[path] = uint32(level)
		}
	})
	return levels
}

// Each released level has a golden file that lists what came with it. A lower level would stop
// older replicas, and a higher one would refuse what they apply.
// guards P9, P11
func TestReleasedLevelsKeepWhatTheyAdded(t *testing.T) {
	added := map[uint32][]string{}
	for name, level := range neededLevels(t) {
		added[level] = append(added[level], name+"\n")
	}
	for level := uint32(BaseFeatureLevel); level <= releasedLevel; level++ {
		slices.Sort(added[level])
		path, got := fmt.Sprintf("testdata/v%d/added.golden", level), strings.Join(added[level], "")
		want, err := os.ReadFile(path)
		if *update && os.IsNotExist(err) {
			writeTestdata(t, path, []byte(got))
			continue
		}
		if diff := cmp.Diff(string(want), got); diff != "" {
			t.Errorf("%s differs (error: %v); a new field needs the newest level (-released +now):\n%s", path, err, diff)
		}
	}
}
