package manager

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"holdfast/node/internal/work/jobs"
)

func TestFoundTablesLoseNoItem(t *testing.T) {
	const bed = "chr1\t100\t200\nchr2\t5\t90\n"
	for _, c := range []struct{ how, list, want, columns string }{
		{"each_row: items", `["ant", "bee"]`, "ant() bee()", ""},
		{"each_row: items, key: name, each_input: ['list:{}']", `["ant"]`, "ant(ant=A)", "name"},
		{"each_row: items, each_input: ['list:{name}']", `[{"name": "ant", "n": 1}]`, `{"name":"ant","n":1}(ant=A)`, "n name"},
		{"each_row: items", "{\"n\": 1}\n{\"n\": 2}\n", `{"n":1}() {"n":2}()`, "n"},
		{"each_line: items", "{\"n\": 1}\n{\"n\": 2}\n", `{"n": 1}() {"n": 2}()`, ""},
		{"each_row: items, key: name", "[]", "", ""},
		{"each_row: items, columns: [chrom, start, end]", bed, "chr1\t100\t200() chr2\t5\t90()", "chrom end start"},
		{"each_row: items, key: land", "land,2025\nx,1\n", "x,1()", "2025 land"},
		{"each_row: items, odd_rows: skip", "id\na\n(1 row)\n", "a()", "id"},
		{"each_row: items", "sample;x\ns1;1,5\ns2;2,5\n", "s1;1,5() s2;2,5()", "sample x"},
	} {
		r := newFoundRig(t)
		r.writes("list", tree{"items": c.list, "ant": "A"})
		id := r.runFile("", "- {name: list}\n- {name: work, each_from: list, "+c.how+"}")
		r.wantResult(id, "work", c.want)
		if j := r.shown(id); j.State != "succeeded" || strings.Join(j.Steps[1].Columns, " ") != c.columns {
			t.Errorf("%q: %+v, want the columns %s", c.list, j.Steps[1], c.columns)
		}
	}
}

func TestDoubtfulFoundListFailsItsStep(t *testing.T) {
	for _, c := range []struct{ how, list, want string }{
		{"each_line: items", `["ant", "bee"]`, "list:items: it is a JSON array"},
		{"each_row: items", "chr1\t100\t200\nchr2\t5\t90\n", "list:items line 1: it has \"chr1\" where a column's name belongs"},
		{"each_row: items", "chr1\t100\t200\n", "looks like data"},
		{"each_row: items", "Run 12,exported,2026-03-04\nid,file,n\na,x,1\n", "looks like data or a title"},
		{"each_row: items", "id\na\nb\n(2 rows)\n", "list:items line 4: it looks like a count of rows"},
		{"each_row: items, command: [echo, $HOLDFAST_ROW_NAME]", `["ant"]`, "the items have no columns"},
		{"each_row: items, command: [echo, $HOLDFAST_ROW_NAME]", `[{"id": 1}]`, "the list has the columns HOLDFAST_ROW_ID"},
	} {
		r := newFoundRig(t)
		r.writes("list", tree{"items": c.list})
		j := r.shown(r.runFile("", "- {name: list}\n- {name: work, each_from: list, "+c.how+"}"))
		if j.State != "failed" || !strings.Contains(j.Steps[1].Reason, c.want) {
			t.Errorf("%q: %+v, want %q", c.list, j.Steps[1], c.want)
		}
	}
}

func TestJoinedObjectsMayHaveOtherKeys(t *testing.T) {
	const job = "- {name: list, lines: ['1', '2', '3']}\n- {name: work, each_from: list, each_row: items, command: [echo, $HOLDFAST_ROW_NOTE]}"
	r := newFoundRig(t)
	lists := map[string]string{"1": `[{"id": "a"}]`, "2": "[]", "3": `{"note": "late", "id": "b"}`}
	r.work["list"] = func(line string, _ tree) tree { return tree{"items": lists[line]} }
	id := r.runFile("", job)
	for position, want := range []string{"map[ID:a NOTE:]", "map[ID:b NOTE:late]"} {
		element, err := jobs.ElementsOf(&r.job(id).Plan.Steps[1]).Read(t.Context(), r.Host, testNamespace, position)
		if fmt.Sprint(element.Values) != want {
			t.Errorf("item %d has %v (%v), want %s", position, element.Values, err, want)
		}
	}
	lists["3"] = `["b"]`
	if step := r.shown(r.runFile("", job)).Steps[1]; !strings.Contains(step.Reason, "has the columns (none), but an earlier task's list has id") {
		t.Errorf("objects and single values: %+v", step)
	}
}

func TestOnlyWhoSeesTheTasksSeesTheColumns(t *testing.T) {
	r := newPipelineRig(t)
	id, _ := r.run(0, sheetStep(t, "a", "sample,x/a,1/b,5", "sample"))
	if got := r.Show(t.Context(), r.caller, *r.job(id)).Steps[0].Columns; !slices.Equal(got, []string{"sample", "x"}) {
		t.Errorf("its owner reads %q", got)
	}
	if got := r.Show(t.Context(), r.signIn(t, "bob"), *r.job(id)).Steps[0].Columns; got != nil {
		t.Errorf("another submitter reads %q", got)
	}
}
