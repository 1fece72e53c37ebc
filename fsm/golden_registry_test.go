package fsm

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/google/go-cmp/cmp"
)

const (
	releasedLevel   = 14  // golden files up to this level are never written again
	firstTestNumber = 200 // of the commands and tables that tests define
)

// storedForm is a type whose encoding is in logs, snapshots or backups.
type storedForm struct {
	zero   any // a pointer to a zero value
	level  uint32
	decode func([]byte) (any, error)
}

// storedForms returns every command body and table row, by the name of its golden file.
func storedForms() map[string]storedForm {
	strict := func(zero any, level uint32) storedForm {
		return storedForm{zero, level, func(b []byte) (any, error) {
			v := reflect.New(reflect.TypeOf(zero).Elem())
			err := decodeStrict(b, v.Interface())
			return v.Elem().Interface(), err
		}}
	}
	forms := map[string]storedForm{"form-spec": strict(new(Spec), 1)}
	handDecoded := map[CommandType]any{CmdSubmit: new(Submit), CmdAssign: new(Assign), CmdReport: new(Report), CmdSetFeatureLevel: new(SetFeatureLevel),
		CmdRaiseToFloor: new(SetFeatureLevel)}
	for n := range firstTestNumber {
		if d := commandDefs[n]; d.apply != nil && CommandType(n) != CmdTick { // a tick has no body
			if d.body == nil {
				d.body = handDecoded[CommandType(n)]
			}
			forms[fmt.Sprintf("form-command-%03d-%s", n, d.name)] = strict(d.body, d.level)
		}
		if d := tableDefs[n]; d != nil {
			forms[fmt.Sprintf("form-table-%03d-%s", n, d.name)] = storedForm{d.row, d.level, func(b []byte) (any, error) {
				e, err := d.decode(b)
				if err != nil {
					return nil, err
				}
				return d.rowOf(e), nil
			}}
		}
	}
	return forms
}

// fillSample sets every field to a value that depends only on the field's name, so
// that two fields which trade their keys decode to the wrong values.
func fillSample(v reflect.Value, name string) {
	number := uint64(crc32.ChecksumIEEE([]byte(name))%127 + 1)
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[cbor.RawMessage]():
		v.SetBytes([]byte{0xa0}) // an empty map
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		v.SetString(name)
	case v.CanInt():
		v.SetInt(int64(number))
	case v.CanUint():
		v.SetUint(number)
	case v.CanFloat():
		v.SetFloat(float64(number))
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillSample(v.Elem(), name)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillSample(v.Index(0), name)
	case kind == reflect.Array:
		fillSample(v.Index(0), name)
	case kind == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fillSample(key, name+"Key")
		fillSample(value, name)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case kind == reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && field.Tag.Get("cbor") != "-" {
				fillSample(value, field.Name)
			}
		}
	default:
		panic(fmt.Sprintf("no sample for %s of type %s", name, v.Type()))
	}
}

// addedFields ignores what an older file does not set.
var addedFields = cmp.FilterPath(func(p cmp.Path) bool {
	_, isField := p.Last().(cmp.StructField)
	old, _ := p.Last().Values()
	return isField && old.IsZero()
}, cmp.Ignore())

// Every command and table has a golden file with all its fields, and the files of
// earlier levels decode to the same values and encode to the same bytes.
// guards P11
func TestGoldenRegistry(t *testing.T) {
	forms := storedForms()
	for name, form := range forms {
		sample := reflect.New(reflect.TypeOf(form.zero).Elem()).Elem()
		fillSample(sample, "value")
		current, err := Marshal(sample.Interface())
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		path := func(level uint32) string { return fmt.Sprintf("testdata/v%d/%s.golden", level, name) }
		var newest []byte
		for level := uint32(2); level <= FeatureLevel; level++ {
			if *update && level == FeatureLevel && level > releasedLevel && !bytes.Equal(newest, current) {
				if err := os.MkdirAll(filepath.Dir(path(level)), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path(level), []byte(hex.Dump(current)), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := os.Stat(path(level)); err != nil {
				if level == max(form.level, 2) {
					t.Errorf("%s is of feature level %d, but %v", name, form.level, err)
				}
				continue
			}
			newest = undump(t, path(level))
			stored, err := form.decode(newest)
			if err != nil {
				t.Errorf("%s: %v", path(level), err)
				continue
			}
			if diff := cmp.Diff(stored, sample.Interface(), addedFields); diff != "" {
				t.Errorf("%s decodes to other values (-stored +written):\n%s", path(level), diff)
			}
			if again, err := Marshal(stored); err != nil || !bytes.Equal(again, newest) {
				t.Errorf("%s encodes differently now (%v); a new field needs omitempty", path(level), err)
			}
		}
		if !bytes.Equal(newest, current) {
			t.Errorf("%s has no golden file with all its fields; run: go test ./fsm -run TestGoldenRegistry -update", name)
		}
	}
	files, _ := filepath.Glob("testdata/v*/form-*.golden")
	for _, file := range files {
		if name := filepath.Base(file); forms[name[:len(name)-len(".golden")]].zero == nil {
			t.Errorf("%s has no definition: a command or table was removed or renumbered", file)
		}
	}
}

// The snapshot of a release has a row in each of its tables. A node that restores it
// must write the same bytes, or its state hash would differ from an older node's.
// guards P9, P11
func TestReleasedSnapshotKeepsItsBytes(t *testing.T) {
	for level := uint32(3); level <= releasedLevel; level++ {
		t.Run(fmt.Sprint("level", level), func(t *testing.T) { snapshotKeepsItsBytes(t, level) })
	}
}

func snapshotKeepsItsBytes(t *testing.T, level uint32) {
	stored := undump(t, fmt.Sprintf("testdata/v%d/snapshot-full.golden", level))
	s := New(Limits{})
	if err := s.Restore(bytes.NewReader(stored)); err != nil {
		t.Fatal(err)
	}
	for section, def := range tableDefs[:firstTestNumber] {
		if def != nil && def.level <= level && s.View().tree(uint8(section)).Len() == 0 {
			t.Errorf("the table %s has no row", def.name)
		}
	}
	if !bytes.Equal(write(t, s), stored) {
		t.Error("the restored state writes another snapshot")
	}
}
