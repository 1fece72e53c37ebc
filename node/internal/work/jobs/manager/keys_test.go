package manager

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/jobfile"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/share"
)

// sheetStep has a task for each row of a table, whose rows are separated by slashes.
func sheetStep(t testing.TB, name, table string, key ...string) client.StepSpec {
	items, err := jobfile.RowItems("sheet.csv", []byte(strings.ReplaceAll(table, "/", "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return step(name, func(s *client.StepSpec) { s.Items, s.Key, s.Outputs = items, key, []string{name} })
}

func reading(s client.StepSpec, source string) client.StepSpec {
	s.AfterEach, s.InputsFrom = []string{source}, []string{source}
	return s
}

func lanePipeline(t testing.TB, lanes, samples string) []client.StepSpec {
	return []client.StepSpec{
		sheetStep(t, "align", "sample,lane/"+lanes, "sample", "lane"),
		reading(sheetStep(t, "merge", "Sample/"+samples, "SAMPLE"), "align"),
		step("report", func(s *client.StepSpec) { s.InputsFrom = []string{"merge"} }),
	}
}

func warns(p client.JobPreview, text string) bool {
	return slices.ContainsFunc(p.Warnings, func(w string) bool { return strings.Contains(w, text) })
}

func TestKeysThatAreRefused(t *testing.T) {
	r := newPipelineRig(t)
	a := sheetStep(t, "a", "sample,x/s1,1/s2,2", "sample")
	lines := func(key []string, lines ...string) []client.StepSpec {
		return []client.StepSpec{step("a", func(s *client.StepSpec) { s.Lines, s.Key = lines, key })}
	}
	for want, steps := range map[string][]client.StepSpec{
		`items 1 and 3 have the same key, \"s1\"`:             {sheetStep(t, "a", `sample,x/s1,1/s2,2/"s1 ",3`, "sample")},
		`item 2 (\",2\"): its sample is empty`:                {sheetStep(t, "a", "sample,x/s1,1/,2", "sample")},
		`no column \"smaple\": use sample, x`:                 {sheetStep(t, "a", "sample,x/s1,1", "smaple")},
		`names \"X\" twice`:                                   {sheetStep(t, "a", "sample,x/s1,1", "x", "X")},
		"b[s0] has no partner in step a, nor have 1 other(s)": {a, reading(sheetStep(t, "b", "sample,x/s3,1/s1,1/s0,1", "sample"), "a")},
		"b[007] has no partner":                               {sheetStep(t, "a", "sample,x/7,a", "sample"), reading(sheetStep(t, "b", "sample,x/007,a", "sample"), "a")},
		"shares no column":                                    {a, reading(sheetStep(t, "b", "id,x/s1,1", "id"), "a")},
		"so this step needs a key too":                        {a, reading(sheetStep(t, "b", "sample,x/s1,1/s2,2"), "a")},
		"give both a key, or neither":                         {sheetStep(t, "b", "sample,x/s1,1/s2,2"), reading(a, "b")},
		"needs rows, lines or objects":                        {step("a", func(s *client.StepSpec) { s.Array, s.Key = "1-2", client.Key{"x"} })},
		"its key has a single name":                           lines([]string{"x", "y"}, "a"),
		"its key has 1025 bytes":                              lines([]string{"x"}, strings.Repeat("a", 1025)),
		"has a byte 0 or 1":                                   lines([]string{"x"}, "a\x01b"),
	} {
		_, _, err := r.trySubmit(0, steps...)
		if err == nil {
			t.Errorf("accepted instead of: %s", want)
			continue
		}
		if got, _ := json.Marshal(problem.From(err).Errors); !strings.Contains(string(got), want) {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestKeyedReuseRunsWhatAnEditTouches(t *testing.T) {
	const stale = "something that it needs runs again, or has done so"
	for _, c := range []struct{ lanes, samples, want string }{
		{"c,1/b,2/b,1", "c/b", ""},
		{"a,1/b,1/b,2/c,1", "a/b/c", "align[a,1] its key is new; merge[a] its key is new; report[] " + needsChanged},
		{"a,1/b,1/b,2/c,1", "b/c", "align[a,1] its key is new"},
		{"b,1/c,1", "b/c", "merge[b] " + needsChanged + "; report[] " + stale},
		{"b,1/b,3/c,1", "b/c", "align[b,3] its key is new; merge[b] " + needsChanged + "; report[] " + stale},
		{"b,1/b,2", "b", "report[] " + needsChanged},
	} {
		r := newPipelineRig(t)
		first, _ := r.run(0, lanePipeline(t, "b,1/b,2/c,1", "b/c")...)
		if _, preview := r.run(first, lanePipeline(t, c.lanes, c.samples)...); toRun(preview) != c.want || warns(preview, arraySizeVariable) {
			t.Errorf("%s: %q\ngot  %s\nwant %s", c.lanes, preview.Warnings, toRun(preview), c.want)
		}
	}
}

func TestFailuresAndRetriesGoByKey(t *testing.T) {
	r := newPipelineRig(t)
	id, _, err := r.trySubmit(0, lanePipeline(t, "liver7,1/liver7,2/brain,1", "liver7/brain")...)
	r.ok(err)
	r.drain(func(v *fsm.TaskView) int32 { return map[fsm.TaskID]int32{3: 9}[v.ID] })
	reasons := func() (list []string) {
		for _, s := range r.Show(t.Context(), r.caller, *r.job(id)).Steps[:2] {
			list = append(list, s.Reason)
		}
		return list
	}
	if want := []string{"align[liver7,2] (task t3) exited with code 9", "merge[liver7] needs align[liver7,2], which failed"}; !slices.Equal(reasons(), want) {
		t.Errorf("%q", reasons())
	}
	listed, err := r.Tasks(t.Context(), r.caller, r.job(id), TaskQuery{Keys: []string{"brain", "liver7_2"}})
	r.ok(err)
	var dirs []string
	for _, task := range listed.Tasks {
		dirs = append(dirs, task.Step+"/"+task.Dir)
	}
	if !slices.Equal(dirs, []string{"align/brain_1", "align/liver7_2", "merge/brain"}) {
		t.Errorf("listed %q", dirs)
	}
	for key, want := range map[string][]int{"liver7": {1, 2}, "liver7,2": {2}, "liver": nil} {
		again, err := r.PlanRerun(t.Context(), r.caller, r.job(id), &client.JobRerun{Step: "align", Keys: []string{key}}, "")
		if (err != nil) != (want == nil) || err == nil && !slices.Equal(again.Command.Positions, want) {
			t.Errorf("retry of %s: %+v, %v", key, again, err)
		}
	}
	r.caller = r.signIn(t, "bob")
	listed, err = r.Tasks(t.Context(), r.caller, r.job(id), TaskQuery{})
	if seen := fmt.Sprint(reasons(), listed); err != nil || strings.Contains(seen, "liver") {
		t.Errorf("another submitter sees %s, %v", seen, err)
	}
}

func TestWarningsAboutPairs(t *testing.T) {
	r := newPipelineRig(t)
	for _, c := range []struct {
		first, second string
		key           []string
		want          string
	}{
		{"sample,x/a,1/b,2", "id,y/a,3/b,4", nil, ""},
		{"sample,x/a,1/b,2", "sample,y/b,3/a,4", []string{"sample"}, ""},
		{"sample,x/a,1/b,2/c,3", "sample,y/b,3", []string{"sample"}, "step b has no task for a[a] and 1 other(s)"},
	} {
		_, preview := r.run(0, sheetStep(t, "a", c.first, c.key...), reading(sheetStep(t, "b", c.second, c.key...), "a"))
		if got := strings.Join(preview.Warnings, "\n"); !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s and %s: %q", c.first, c.second, got)
		}
	}
	first, _ := r.run(0, samplePipeline("a", "b")...)
	if _, preview := r.run(first, samplePipeline("new", "a", "b")...); !warns(preview, "give the step a key") {
		t.Errorf("an inserted line: %q", preview.Warnings)
	}
}

func TestKeysJoinJobs(t *testing.T) {
	r := newPipelineRig(t)
	align := func(lanes string) client.StepSpec { return lanePipeline(t, lanes, "a")[0] }
	merge := func(source fsm.JobID) client.StepSpec {
		return reading(step("merge", func(s *client.StepSpec) {
			s.Lines, s.Key, s.Outputs = []string{"b", "a"}, client.Key{"sample"}, []string{"m"}
		}), source.String())
	}
	first, _ := r.run(0, align("b,1/a,1/a,2"))
	merged, _ := r.run(0, merge(first))
	if got, _ := r.output(fsm.StepRef{Job: merged}, 0); got != "true[0 a](align/a_1=true[0 a,1](), align/a_2=true[0 a,2]())" {
		t.Error(got)
	}
	second, _ := r.run(first, align("b,1/a,1"))
	if _, preview := r.run(merged, merge(second)); toRun(preview) != "merge[a] "+needsChanged {
		t.Errorf("after a lane was removed: %s", toRun(preview))
	}
}

func TestKeysOfAnItemsBlob(t *testing.T) {
	r := newPipelineRig(t)
	blobOf := func(text string) client.StepSpec {
		return step("a", func(s *client.StepSpec) { s.Array, s.ItemsBlob, s.Key = "1-2", r.upload(text), client.Key{"line"} })
	}
	first, _ := r.run(0, step("a", func(s *client.StepSpec) { s.Lines, s.Key = []string{"c", "b"}, client.Key{"line"} }))
	if _, preview := r.run(first, blobOf(`{"line":"a"}`+"\n"+`{"line":"b"}`)); toRun(preview) != "a[a] its key is new" {
		t.Error(toRun(preview))
	}
	if _, _, err := r.trySubmit(0, blobOf(`{"line":"b"}`+"\n"+`{"line":"a"}`)); err == nil || !strings.Contains(err.Error(), "in the order of their keys") {
		t.Errorf("unsorted items: %v", err)
	}
}

func TestObjectKeysLeaveOutThePatternsDirectory(t *testing.T) {
	for _, pattern := range []string{"s3://lab/reads/*.fq", "s3://lab/reads/", "s3://lab/reads/s*/*.fq:in.fq", "s3://lab/reads/{a,b}/*.fq", "s3://lab/reads/*/"} {
		if got := patternDir(pattern); got != "s3://lab/reads/" {
			t.Errorf("%s: %s", pattern, got)
		}
	}
}

func TestKeysLastAsLongAsTheResultsThatTheyName(t *testing.T) {
	r := newPipelineRig(t)
	id, _ := r.run(0, lanePipeline(t, "a,1", "a")...)
	stored := func(j *fsm.Job) bool {
		_, ok := fsm.Blobs.Get(r.state, testNamespace+"/"+j.Plan.Steps[1].Keys)
		return ok
	}
	j := r.job(id)
	r.wait(12 * time.Hour)
	r.ok(r.store.Prune(t.Context(), testNamespace, 24*time.Hour))
	if !stored(j) {
		t.Error("they went before the outputs")
	}
	r.ok(r.deleteJob(id))
	if stored(j) {
		t.Error("they outlive their job")
	}
}

func TestScatteredKeysAreAllOffered(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	r := newPipelineRig(t)
	lines := func(stride int) client.StepSpec {
		s := step("a", func(s *client.StepSpec) { s.Key = client.Key{"line"} })
		for i := 0; i < 2*fsm.MaxReuseRuns+100; i += stride {
			s.Lines = append(s.Lines, fmt.Sprintf("%05d", i))
		}
		return s
	}
	first := r.submit(t, lines(1))
	r.finishAll()
	if _, preview, err := r.trySubmit(first.ID, lines(2)); err != nil || toRun(preview) != "" {
		t.Errorf("every other line is left: %q, %v", toRun(preview), err)
	}
}

func TestAnOfferIsCutToItsSpace(t *testing.T) {
	var runs []fsm.ReuseRun
	for i := range 1000 {
		runs = extend(runs, i, i*i)
	}
	for _, pack := range []bool{true, false} {
		c, offer := comparison{search: &search{runBytesLeft: 200}}, fsm.StepReuse{Runs: runs}
		leftOut := c.fit(&offer, pack)
		if kept := len(offer.Runs) + offer.PackedRuns; kept == 0 || len(leftOut) == 0 || kept+len(leftOut) != len(runs) || c.runBytesLeft < 0 {
			t.Errorf("packed %v: %d runs kept, %d left out, %d bytes left", pack, kept, len(leftOut), c.runBytesLeft)
		}
	}
}

// guards P10
func TestTheKeysOfOneStepAtATimeAreCharged(t *testing.T) {
	r := newPipelineRig(t)
	var lines []string
	for i := range 1000 {
		lines = append(lines, fmt.Sprintf("%0100d", i))
	}
	plan := func(freeBytes int64) error {
		var spec client.JobSpec
		for _, name := range []string{"a", "b", "c", "d"} {
			spec.Steps = append(spec.Steps, step(name, func(s *client.StepSpec) { s.Lines, s.Key = lines, client.Key{"line"} }))
		}
		account := share.NewBudget("requests", 128<<20, 1).NewAccount(testNamespace)
		defer account.Close()
		r.ok(account.Reserve(t.Context(), share.TurnBytes-freeBytes))
		_, err := r.Plan(share.WithAccount(t.Context(), account), r.caller, &spec, "")
		return err
	}
	if enough, tooLittle := plan(512<<10), plan(256<<10); enough != nil || tooLittle == nil {
		t.Errorf("with space for one step: %v; without: %v", enough, tooLittle)
	}
}
