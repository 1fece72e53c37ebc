package manager

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/jobs"
)

func rowless(name, source string, key ...string) client.StepSpec {
	return reading(step(name, func(s *client.StepSpec) { s.Key, s.Outputs = key, []string{name} }), source)
}

// withRoles gives a step a role for each of some columns, which name samples of a source.
func withRoles(s client.StepSpec, source string, columns ...string) client.StepSpec {
	s.Partners = map[string]client.Partner{}
	for _, column := range columns {
		s.Partners[column] = client.Partner{From: source, Match: map[string]string{"Sample": column}}
	}
	return s
}

func TestANewPairRunsOnlyItself(t *testing.T) {
	r := newPipelineRig(t)
	align := sheetStep(t, "align", "sample/n/t1/t2", "sample")
	call := func(source, pairs string) client.StepSpec {
		return withRoles(sheetStep(t, "call", "tumour,normal/"+pairs, "tumour", "normal"), source, "tumour", "normal")
	}
	first, preview := r.run(0, align, call("align", "t2,n"))
	if got, _ := r.output(fsm.StepRef{Job: first, Step: 1}, 0); got != "true[0 t2,n](normal=true[0 n](), tumour=true[0 t2]())" {
		t.Error(got)
	}
	if got := fmt.Sprint(preview.Joins, preview.Warnings); got != "[{call align normal [sample=normal] 1 1} {call align tumour [sample=tumour] 1 1}] [step call has no task for align[t1]]" {
		t.Error(got)
	}
	if _, preview := r.run(first, align, call("align", "t2,n/t1,n")); toRun(preview) != "call[t1,n] its key is new" {
		t.Error(toRun(preview))
	}
	swapped := call("align", "t2,n")
	swapped.Partners["tumour"], swapped.Partners["normal"] = swapped.Partners["normal"], swapped.Partners["tumour"]
	if _, preview := r.run(first, align, swapped); toRun(preview) != "call[t2,n] "+needsChanged {
		t.Errorf("with swapped roles: %s", toRun(preview))
	}
	aligned, _ := r.run(0, align)
	called, _ := r.run(0, call(aligned.String(), "t2,n"))
	if _, preview := r.run(called, call(aligned.String(), "t2,n/t1,n")); toRun(preview) != "call[t1,n] its key is new" {
		t.Errorf("across jobs: %s", toRun(preview))
	}
}

func TestJoinsThatAreRefused(t *testing.T) {
	r := newPipelineRig(t)
	a := sheetStep(t, "a", "sample,rep/s1,1/s2,1", "sample", "rep")
	b := sheetStep(t, "b", "sample,control,control_rep,typo/s1,s2,,S2", "sample")
	matching := func(match map[string]string) client.StepSpec {
		s := b
		s.Partners = map[string]client.Partner{"control": {From: "a", Match: match}}
		return s
	}
	twice := withRoles(b, "a", "control")
	twice.InputsFrom = []string{"a:control"}
	for want, s := range map[string]client.StepSpec{
		`b[s1] has no partner \"S2\" in step a`:  withRoles(b, "a", "typo"),
		`b[s1] has no partner \"s2,\"`:           matching(map[string]string{"sample": "control", "rep": "control_rep"}),
		`b[s1] has no column \"contrl\"`:         withRoles(b, "a", "contrl"),
		"not in the key of step a (sample, rep)": matching(map[string]string{"control": "sample"}),
		"is missing":                             matching(nil),
		"twice":                                  matching(map[string]string{"sample": "control", "SAMPLE": "typo"}),
		"cannot name a role's directory":         withRoles(b, "a", "../x"),
		"is not a step of this job":              withRoles(b, "c", "control"),
		"form a cycle":                           withRoles(b, "b", "control"),
		"needs a key on this step":               withRoles(step("b", nil), "a", "control"),
		"uses the directory control too":         twice,
		"whose key has all these columns":        rowless("b", "a", "sample", "chr"),
		"needs rows":                             rowless("b", "b", "sample"),
	} {
		_, _, err := r.trySubmit(0, a, s)
		if err == nil {
			t.Errorf("accepted instead of: %s", want)
			continue
		}
		if got, _ := json.Marshal(problem.From(err).Errors); !strings.Contains(string(got), want) {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestAStepWithoutRowsTakesDistinctKeys(t *testing.T) {
	r := newPipelineRig(t)
	align := sheetStep(t, "align", `sample,rep,lane/"a,b",1,1/"a,b",1,2/c,1,1/c,2,1`, "sample", "rep", "lane")
	id, preview := r.run(0, rowless("pool", "merge", "sample"), rowless("merge", "align", "rep", "sample"), align)
	if got := fmt.Sprint(preview.Joins, preview.Warnings); got != "[{pool merge  [sample] 1 2} {merge align  [sample rep] 1 2}] []" {
		t.Error(got)
	}
	first, err := jobs.ElementsOf(&r.job(id).Plan.Steps[1]).Read(t.Context(), r.Host, testNamespace, 0)
	if fmt.Sprint(first.Values) != "map[REP:1 SAMPLE:a,b]" {
		t.Errorf("%+v, %v", first, err)
	}
	id, _ = r.run(0, align)
	if _, preview := r.run(0, rowless("lanes", id.String(), "lane")); preview.Steps[0].Total != 2 {
		t.Errorf("after another job: %+v", preview)
	}
	r.caller = r.signIn(t, "bob")
	if _, _, err := r.trySubmit(0, rowless("lanes", id.String(), "lane")); !strings.Contains(fmt.Sprint(err), "may not read the keys") {
		t.Errorf("another submitter: %v", err)
	}
}

func TestWarningsAboutMixedSamples(t *testing.T) {
	r := newPipelineRig(t)
	a := sheetStep(t, "a", "sample,replicate,lane/s1,1,1/s2,1,1/s2,1,2", "sample", "replicate", "lane")
	renamed := sheetStep(t, "b", "sample_id,replicate/s1,1/s2,1", "sample_id", "replicate")
	unpaired, wantsLane := renamed, rowless("b", "a", "sample")
	unpaired.InputsFrom = []string{"a"}
	wantsLane.Command = []string{"sh", "-c", "echo $HOLDFAST_ROW_SAMPLE $HOLDFAST_ROW_LANE"}
	for want, s := range map[string]client.StepSpec{
		"every task of step b gets the outputs of all 3 tasks of a":                   unpaired,
		"step b joins a only on replicate, so each sample_id gets every sample, lane": reading(renamed, "a"),
		"step b uses HOLDFAST_ROW_LANE, which will be empty":                          wantsLane,
		"": withRoles(renamed, "a", "sample_id"),
	} {
		_, preview := r.run(0, a, s)
		if got, _, _ := strings.Cut(strings.Join(preview.Warnings, "\n"), ":"); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestTheKeyTableCoversEverySource(t *testing.T) {
	r := newPipelineRig(t)
	r.run(0, sheetStep(t, "a", "sample,lane/+dox,1", "sample", "lane"), sheetStep(t, "b", "chr,sample/x,\"a\tb\"", "chr", "sample"), sheetStep(t, "c", "n/1"),
		step("report", func(s *client.StepSpec) { s.InputsFrom = []string{"a", "b:other", "c"} }))
	if want := "holdfast_dir\tsample\tlane\tchr\na/_dox_1\t+dox\t1\t\nother/x_a_b\t\"a\tb\"\t\tx\n"; r.keyTable != want {
		t.Errorf("%q", r.keyTable)
	}
}

func TestReuseOfLinesThatHadNoVariable(t *testing.T) {
	for command, want := range map[string]int{"$HOLDFAST_ROW_CHR": 0, "$HOLDFAST_ARRAY_LINE": 1} {
		r := newPipelineRig(t)
		s := step("a", func(s *client.StepSpec) {
			s.Lines, s.Key, s.Command = []string{"x"}, client.Key{"chr"}, []string{command}
		})
		plan, err := r.Plan(t.Context(), r.caller, &client.JobSpec{Steps: []client.StepSpec{s}}, "")
		r.ok(err)
		spec := plan.Steps[0].Template()
		spec.Items = nil // as 0.9.0 planned it
		plan.Steps[0].Spec, err = fsm.Marshal(spec)
		r.ok(err)
		earlier, err := r.state.Propose(t.Context(), r.caller.Principal, fsm.CmdSubmitJob, fsm.SubmitJob{Plan: *plan})
		r.ok(err)
		r.finishAll()
		if _, preview := r.run(fsm.JobID(earlier.First), s); preview.Steps[0].Reused != want {
			t.Errorf("%s: %+v", command, preview.Steps)
		}
	}
}

// The quota holds 16 of each step's 48 outputs.
func TestTemporaryOutputsStartInTheirReadersOrder(t *testing.T) {
	table := "sample,chr"
	for i := range 48 {
		table += fmt.Sprintf("/s%d,c%d", i%4, i/4)
	}
	call, filter := sheetStep(t, "call", table, "sample", "chr"), rowless("filter", "call", "sample", "chr")
	call.TemporaryOutputs, filter.TemporaryOutputs = true, true
	for name, steps := range map[string][]client.StepSpec{
		"directly":              {call, rowless("joint", "call", "chr")},
		"through a step":        {call, filter, rowless("joint", "filter", "chr")},
		"beside another reader": {call, rowless("check", "call", "sample", "chr"), rowless("joint", "call", "chr")},
	} {
		t.Run(name, func(t *testing.T) {
			r := newPipelineRig(t)
			r.outputBytes = func(step string) int64 { return max(1, map[string]int64{"call": 1 << 20, "filter": 1 << 20}[step]) }
			r.setQuota("17MiB")
			r.run(0, steps...) // fails unless the job succeeds
		})
	}
}
