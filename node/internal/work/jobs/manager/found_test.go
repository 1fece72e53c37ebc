package manager

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/jobfile"
)

const splitFilterGather = `
- {name: split}
- {name: filter, inputs_from: [split]}
- {name: work, each_from: filter, each_line: keep, key: part, each_input: ["split:parts/{}:in"]}
- {name: gather, inputs_from: [work]}
`

// scatterGather has a list, a step for each of its lines, one that follows by key, and a gather.
const scatterGather = `
- {name: list}
- {name: work, each_from: list, each_line: items, key: item}
- {name: next, key: item, after_each: [work], inputs_from: [work]}
- {name: gather, inputs_from: [next]}
`

func withVersion(text, step string, version int) string {
	return strings.Replace(text, "{name: "+step, fmt.Sprintf("{env: {V: '%d'}, name: %s", version, step), 1)
}

func newSplitRig(t *testing.T) *foundRig {
	r := newFoundRig(t)
	r.writes("split", tree{"parts/a": "A", "parts/b": "B", "parts/c": "C"})
	r.writes("filter", tree{"keep": "b\na\n"})
	return r
}

func TestChangedThresholdComputesOnlyNewItems(t *testing.T) {
	r := newSplitRig(t)
	first := r.runFile("all", splitFilterGather)
	r.wantRan("split filter work[a] work[b] gather")
	r.wantResult(first, "gather", "(work/a/out=a(in=A) work/b/out=b(in=B))")

	r.writes("filter", tree{"keep": "c\nb\n"})
	second := r.runFile("all", withVersion(splitFilterGather, "filter", 2))
	r.wantRan("filter work[c] gather")
	r.wantResult(second, "gather", "(work/b/out=b(in=B) work/c/out=c(in=C))")

	r.writes("filter", tree{"keep": "a\nc\n"}) // each from another job
	third := r.runFile(second.String(), withVersion(splitFilterGather, "filter", 3))
	r.wantRan("filter gather")
	r.wantResult(third, "gather", "(work/a/out=a(in=A) work/c/out=c(in=C))")
}

// Each case is a fault that users have reported in Snakemake's checkpoints, Nextflow's resume or Argo's withParam.
func TestFaultsOfOtherEngines(t *testing.T) {
	for name, test := range map[string]func(r *foundRig){
		"Snakemake: steps after a gather run again although nothing has changed": func(r *foundRig) {
			text := splitFilterGather + "- {name: report, inputs_from: [gather]}"
			r.runFile("all", text)
			again := r.runFile("all", text)
			r.wantRan("")
			if j := r.shown(again); j.State != "succeeded" || j.Tasks.Reused != 6 {
				r.t.Errorf("got %+v", j)
			}
		},
		"Snakemake: a task gets the whole directory instead of its file": func(r *foundRig) {
			id := r.runFile("", "- {name: split}\n- {name: work, each_from: split, each_file: 'parts/*'}")
			r.wantResult(id, "work", "parts/a(parts/a=A) parts/b(parts/b=B) parts/c(parts/c=C)")
		},
		"Snakemake: the step that makes the list runs again for each reader": func(r *foundRig) {
			r.runFile("", "- {name: filter}\n- {name: x, each_from: filter, each_line: keep}\n- {name: y, each_from: filter, each_line: keep, after_each: [x]}")
			r.wantRan("filter x[1] x[2] y[1] y[2]")
		},
		"Snakemake: the second of two checkpoints is skipped": func(r *foundRig) {
			r.work["second"] = func(_ string, in tree) tree { return tree{"p/1": in["in"] + "1", "p/2": in["in"] + "2"} }
			id := r.runFile("", `
- {name: split}
- {name: second, each_from: split, each_file: 'parts/[ab]*:in', key: sample}
- {name: third, each_from: second, each_file: 'p/*:in', key: [sample, piece]}
- {name: merge, key: sample, after_each: [third], inputs_from: [third]}`)
			r.wantResult(id, "merge", "a(third/a_1/out=a/p/1(in=A1) third/a_2/out=a/p/2(in=A2)) b(third/b_1/out=b/p/1(in=B1) third/b_2/out=b/p/2(in=B2))")
		},
		"Snakemake: tasks that depend on what a checkpoint found never run": func(r *foundRig) {
			id := r.runFile("", splitFilterGather+"- {name: sheet, lines: [b], key: part, after_each: [work], inputs_from: [work]}")
			r.wantResult(id, "sheet", "b(out=b(in=B))")
		},
		"Snakemake: a checkpoint's deleted output crashes the next run": func(r *foundRig) {
			first := r.runFile("", splitFilterGather)
			r.wait(48 * time.Hour)
			r.ok(r.store.Prune(r.t.Context(), testNamespace, 24*time.Hour))
			r.runFile(first.String(), splitFilterGather)
			r.wantRan("split filter work[a] work[b] gather")
		},
		"Nextflow: cached chunks outlive a change of what was split": func(r *foundRig) {
			r.runFile("all", splitFilterGather)
			r.writes("split", tree{"parts/a": "A", "parts/b": "new"})
			id := r.runFile("all", withVersion(splitFilterGather, "split", 2))
			r.wantRan("split filter work[b] gather")
			r.wantResult(id, "work", "a(in=A) b(in=new)")
		},
		"Nextflow: another order of the items defeats the cache, or mixes up samples": func(r *foundRig) {
			r.writes("list", tree{"items": "a\nb\nc\n"})
			r.runFile("all", scatterGather)
			r.writes("list", tree{"items": "c\na\nb\n"})
			id := r.runFile("all", withVersion(scatterGather, "list", 2))
			r.wantRan("list")
			r.wantResult(id, "next", "a(out=a()) b(out=b()) c(out=c())")
		},
		"Argo: a retry skips the failed item, and gathers the others twice": func(r *foundRig) {
			r.work["work"] = func(line string, _ tree) tree { return map[string]tree{"a": {"out": "1"}}[line] }
			id := r.runFile("", splitFilterGather)
			r.writes("work", tree{"out": "2"})
			r.rerun(id, client.JobRerun{})
			r.settle()
			r.wantRan("work[b] gather")
			r.wantResult(id, "gather", "(work/a/out=1 work/b/out=2)")
		},
		"Argo: a gather cannot take the results of the items that succeeded": func(r *foundRig) {
			r.work["work"] = func(line string, _ tree) tree { return map[string]tree{"a": {"out": "1"}}[line] }
			id := r.runFile("", splitFilterGather+"- {name: rest, inputs_from: [work], after_any: [work]}")
			r.wantResult(id, "rest", "(work/a/out=1)")
		},
	} {
		t.Run(name, func(t *testing.T) { test(newSplitRig(t)) })
	}
}

func TestEmptyListSucceedsWithoutTasks(t *testing.T) {
	for _, c := range []struct{ how, list string }{
		{"each_line: items", ""}, {"each_line: items", "\ufeff\r\n \n"}, {"each_row: items", ""},
		{"each_row: items", "item,size\n"}, {"each_row: items", "item\n"}, {"each_row: items", "size\titem\r\n"}, {"each_file: 'none/*'", "a"},
	} {
		r := newFoundRig(t)
		r.writes("list", tree{"items": c.list})
		id := r.runFile("", strings.Replace(scatterGather, "each_line: items", c.how, 1))
		r.wantRan("list gather")
		j := r.shown(id)
		if s := j.Steps[1]; j.State != "succeeded" || j.Tasks.Total != 2 || j.Tasks.SizeUnknown || !strings.Contains(s.Reason, "no items were found") {
			t.Errorf("%+v: %+v", c, j)
		}
	}
}

func TestListsOfAnArrayAreJoinedInOrder(t *testing.T) {
	r := newFoundRig(t)
	lists := map[string]string{"1": "\ufeffname;n\r\nz;1\r\n", "2": "name;n\n", "3": "name;n\n\"a;b\";2\n\nc;3"}
	r.work["list"] = func(line string, _ tree) tree { return tree{"rows.csv": lists[line]} }
	id := r.runFile("", "- {name: list, lines: ['1', '2', '3']}\n- {name: work, each_from: list, each_row: rows.csv}")
	r.wantResult(id, "work", `z;1() "a;b";2() c;3()`)
}

func TestBadListFailsItsStepWithTheLine(t *testing.T) {
	for _, c := range []struct{ how, list, want string }{
		{"each_line: items", "a\nb\x00\n", "list:items line 2: NUL"},
		{"each_line: items", "a\n\n\xe9\n", "list:items line 3: invalid UTF-8"},
		{"each_line: items", "a\n" + strings.Repeat("x", 20_000), "list:items line 2: it has 20000 bytes"},
		{"each_line: items", "a\nb\n\na \n", "list:items line 1 and list:items line 4 have the same key"},
		{"each_line: absent", "", "list:absent does not exist"},
		{"each_line: d", "", "list:d is a directory"},
		{"each_row: items", "item,n\na,1\nb,2,3\nc,4\n", "list:items line 3"},
		{"each_row: items", "item,n\na,1\n,2\n", "list:items line 3: its item is empty"},
		{"each_row: items", "liver,big\n", `list:items: it has no column "item"`},
		{`each_line: items, each_input: ["list:d/{}"]`, "f\ng\n", `list:items line 2: "list:d/g" does not exist`},
		{`each_line: items, each_input: ["list:{}"]`, "../x\n", `line 1: "../x" is not a path within the outputs of list`},
		{`each_line: items, each_input: ["list:{}"]`, "/etc/passwd\n", `line 1: "/etc/passwd" is not a path within`},
		{`each_line: items, each_input: ["list:{}"]`, "s3://bucket/key\n", `does not exist`},
		{`each_line: items, each_input: ["list:{}"]`, "outer\n", `line 1: "list:outer" does not exist`},
		{`each_line: items, each_input: ["list:{}"]`, "loop\n", "too many links"},
	} {
		r := newFoundRig(t)
		r.writes("list", tree{"items": c.list, "d/f": "F", "outer": "->/etc/passwd", "loop": "->loop"})
		j := r.shown(r.runFile("", strings.Replace(scatterGather, "each_line: items", c.how, 1)))
		r.wantRan("list")
		if j.State != "failed" || !strings.Contains(j.Steps[1].Reason, c.want) || j.Steps[2].State != "cancelled" || j.Steps[3].State != "cancelled" {
			t.Errorf("%.100q: want %q in %.1000s", c.list, c.want, fmt.Sprintf("%+v", j.Steps[1:]))
		}
	}
}

func TestOnlyWhoSeesTheTasksSeesTheBadLine(t *testing.T) {
	r := newFoundRig(t)
	r.writes("list", tree{"items": "patient7\npatient7\n"})
	id := r.runFile("", scatterGather)
	if got := r.Show(t.Context(), r.signIn(t, "bob"), *r.job(id)).Steps[1].Reason; got != fsm.ItemsUnusable {
		t.Errorf("another submitter reads %q", got)
	}
}

func TestItemsGetFilesDirectoriesAndLinks(t *testing.T) {
	r := newFoundRig(t)
	large := strings.Repeat("x", 5<<20)
	r.writes("list", tree{
		"items": "big\nd\nd/sub/g\nempty\nhard\nsoft\nwide\n", "big": large, "d/f": "F", "d/sub/g": "G", "d/twin": "=>d/f",
		"empty": "", "hard": "=>d/f", "soft": "->d/sub", "wide/1": "1", "wide/2": large,
	})
	r.work["work"] = func(_ string, in tree) tree {
		return tree{"out": strings.ReplaceAll(in.String(), large, "LARGE") + ";"}
	}
	id := r.runFile("", "- {name: list}\n- {name: work, each_from: list, each_line: items, each_input: ['list:{}']}")
	r.wantResult(id, "work", "big=LARGE; d/f=F d/sub/g=G d/twin=f; d/sub/g=G; empty=; hard=F; soft/g=G; wide/1=1 wide/2=LARGE;")

	id = r.runFile("", "- {name: list}\n- {name: work, each_from: list, each_file: '*/:in'}")
	r.wantResult(id, "work", "in/f=F in/sub/g=G in/twin=f; in/g=G; in/1=1 in/2=LARGE;")
}

func TestItemsSelectWithinAnUploadedDirectory(t *testing.T) {
	r := newFoundRig(t)
	for list, want := range map[string]string{"a\n": "a(reads/a.fq=A)", "../secret\n": ""} {
		r.writes("list", tree{"items": list})
		spec := r.parse("- {name: list}\n- {name: work, each_from: list, each_line: items, each_input: ['reads/{}.fq']}")
		spec.Steps[1].Found.Directories[0] = client.Input{Blob: r.pack(tree{"a.fq": "A", "b.fq": "B"}).Digest, Archive: true}
		id := r.submitSpec(spec)
		r.settle()
		r.wantResult(id, "work", want)
	}
}

func TestItemsFromAnotherJobFollowItsRetry(t *testing.T) {
	r := newFoundRig(t)
	r.writes("list", tree{"items": "a\nb\n"})
	source := r.runFile("", "- {name: list}")
	id := r.runFile("", fmt.Sprintf("- {name: work, each_from: %s, each_line: items, key: item}", source))
	r.wantResult(id, "work", "a() b()")

	r.writes("list", tree{"items": "b\nc\n"})
	r.rerun(source, client.JobRerun{All: true})
	r.state.Must(fsm.CmdRerunJob, fsm.RerunJob{ID: id}) // as RerunDependents does
	r.settle()
	r.wantRan("list work[c]")
	r.wantResult(id, "work", "b() c()")

	spec := r.parse(fmt.Sprintf("- {name: later, key: item, after_each: [%s]}", id))
	if _, err := r.Plan(t.Context(), r.caller, &spec, ""); err == nil || !strings.Contains(err.Error(), "no other job can be joined") {
		t.Errorf("a join with its items: %v", err)
	}
	spec = r.parse(fmt.Sprintf("- {name: work, each_from: %s, each_line: items}", source))
	if _, err := r.Plan(t.Context(), r.signIn(t, "bob"), &spec, ""); err == nil || !strings.Contains(err.Error(), "may not read") {
		t.Errorf("another submitter: %v", err)
	}
}

func TestFoundItemsAreCheckedAtSubmission(t *testing.T) {
	r := newFoundRig(t)
	for second, want := range map[string]string{
		"each_from: typo, each_line: items":                         "each_from",
		"each_from: list, each_line: other":                         "each_line",
		"each_from: list, each_row: ../items":                       "each_row",
		"each_from: list, each_file: 'item/*'":                      "each_file",
		"each_from: list, each_file: items":                         "each_file",
		"each_from: list, each_line: items, array: 1-3":             "each_from",
		"each_from: list, each_line: items, key: [a, b]":            "key",
		"each_from: list, each_line: items, serves: [80]":           "serves",
		"each_from: list, each_line: items, each_input: ['x:{}']":   "each_input",
		"each_from: list, each_line: items, each_input: ['dir/{}']": "each_input",
	} {
		spec := r.parse("- {name: list, outputs: [items]}\n- {name: work, " + second + "}")
		if _, err := r.Plan(t.Context(), r.caller, &spec, ""); refusedAt(err) != "steps[1]."+want {
			t.Errorf("%s: %v", second, err)
		}
	}
}

func TestRetryOfTheListReplacesItsItems(t *testing.T) {
	r := newFoundRig(t)
	r.writes("list", tree{"items": "a\nb\nc\n"})
	id := r.runFile("", scatterGather)
	again := func(list tree) {
		r.writes("list", list)
		r.rerun(id, client.JobRerun{Step: "list", All: true})
		r.wantResult(id, "next", "")
		r.settle()
	}
	again(tree{"items": "d\nc\nb\n"})
	r.wantRan("list work[d] next[d] gather")
	again(nil) // what the failed list has set aside serves the next retry
	r.wantResult(id, "work", "")
	again(tree{"items": "c\n"})
	r.wantRan("list gather")
	r.wantResult(id, "gather", "(next/c/out=c(out=c()))")

	r.rerun(id, client.JobRerun{All: true})
	r.settle()
	r.wantRan("list work[c] next[c] gather")
}

func TestMergeRunsAgainWhenItLosesAPartner(t *testing.T) {
	const text = `
- {name: list}
- {name: lane, each_from: list, each_row: rows, key: [sample, lane]}
- {name: merge, key: sample, after_each: [lane], inputs_from: [lane]}`
	r := newFoundRig(t)
	r.writes("list", tree{"rows": "sample,lane\na,L1\na,L2\nb,L1\nb,L2\n"})
	id := r.runFile("", text)
	r.writes("list", tree{"rows": "sample,lane\na,L1\nb,L1\nb,L2\n"})
	r.runFile(id.String(), withVersion(text, "list", 2))
	r.wantRan("list merge[a]")
	r.rerun(id, client.JobRerun{Step: "list", All: true})
	r.settle()
	r.wantRan("list merge[a]")
}

func TestStepThatReadsTheNetworkKeepsNothingAcrossLists(t *testing.T) {
	r := newFoundRig(t)
	r.writes("list", tree{"items": "a\n"})
	id := r.runFile("", "- {name: list}\n- {name: work, each_from: list, each_line: items, key: item, allow_hosts: [example.org]}")
	r.rerun(id, client.JobRerun{Step: "list", All: true})
	r.settle()
	r.wantRan("list work[a]")
}

func TestTemporaryOutputsAroundFoundItems(t *testing.T) {
	text := strings.Replace(scatterGather, "each_line: items", "each_line: items, temporary_outputs: true", 1)
	r := newFoundRig(t)
	r.writes("list", tree{"items": "a\nb\n"})
	first := r.runFile("all", text)
	if task := fsm.FindJobTask(r.state, fsm.StepRef{Job: first, Step: 1}, 0); task.Outputs != fsm.OutputsGone {
		t.Errorf("after its reader: %+v", task)
	}
	r.runFile("all", text)
	r.wantRan("")
	id := r.runFile("all", withVersion(text, "next", 2))
	r.wantRan("work[a] work[b] next[a] next[b] gather")
	r.wantResult(id, "next", "a(out=a()) b(out=b())")
}

func TestFillOfAnEarlierLeaderOrListIsRefused(t *testing.T) {
	r := newFoundRig(t)
	r.writes("list", tree{"items": "a\nb\n"})
	id := r.submitSpec(r.parse(scatterGather))
	r.runQueued()
	old, _ := r.nextFill()
	refused := func(when string) {
		if _, err := r.state.Propose(t.Context(), "leader", fsm.CmdFillStep, old); err == nil {
			t.Errorf("it is accepted %s", when)
		}
	}
	r.writes("list", tree{"items": "c\n"})
	r.rerun(id, client.JobRerun{Step: "list", All: true})
	refused("while the list is made again")
	r.runQueued()
	r.advance()
	refused("after the list was made again")
	old, _ = r.nextFill()
	r.state.Must(fsm.CmdFillStep, old)
	refused("twice")
	r.settle()
	r.wantRan("work[c] next[c] gather")
}

func TestHoldAndCancelBeforeTheItemsAreKnown(t *testing.T) {
	r := newFoundRig(t)
	r.writes("list", tree{"items": "a\n"})
	id := r.submitSpec(r.parse(scatterGather))
	r.runQueued()
	fill, _ := r.nextFill()
	if j := r.shown(id); !j.Tasks.SizeUnknown || j.Steps[1].Reason != "it waits for the items from list" {
		t.Errorf("got %+v", j)
	}
	r.state.Must(fsm.CmdUpdateJob, fsm.UpdateJob{ID: id, Steps: []int{1}, Held: new(true)})
	r.state.Must(fsm.CmdFillStep, fill) // it was planned before the hold
	r.state.Must(fsm.CmdCancelJob, fsm.JobRef{ID: id})
	r.rerun(id, client.JobRerun{})
	r.settle()
	r.wantRan("")
	r.state.Must(fsm.CmdUpdateJob, fsm.UpdateJob{ID: id, Steps: []int{1}, Held: new(false)})
	r.settle()
	r.wantRan("work[a] next[a] gather")
}

func TestPreviewSaysWhichSizesAreUnknown(t *testing.T) {
	r := newFoundRig(t)
	_, preview, err := r.trySubmit(0, r.parse(scatterGather).Steps...)
	r.ok(err)
	for i, want := range []bool{false, true, true, false} {
		if preview.Steps[i].SizeUnknown != want || len(preview.Warnings) > 0 {
			t.Errorf("got %+v", preview)
		}
	}
}

// BenchmarkFoundItems measures the time until the first task of 100,000 keyed rows exists, from the sheet's text
// and from the end of the step that found it. found/submitted should be at most 2.
func BenchmarkFoundItems(b *testing.B) {
	const rows = 100_000
	var found, submitted time.Duration
	for round := 0; b.Loop(); round++ {
		sheet := []byte("sample,lane,reads\n")
		for i := range rows {
			sheet = fmt.Appendf(sheet, "s%d,L%d,%d\n", i*7919%rows, round, i)
		}
		r := newFoundRig(b)
		spec := r.parse("- {name: work, key: [sample, lane]}")
		runtime.GC()
		start := time.Now()
		var err error
		spec.Steps[0].Items, err = jobfile.RowItems("rows", sheet)
		r.ok(err)
		id := r.submitSpec(spec)
		submitted += time.Since(start)
		wantStarted := func(step int) {
			if j := r.job(id); j.Plan.Steps[step].Size() != rows || j.Steps[step].Active == 0 {
				b.Fatalf("got %+v", r.shown(id))
			}
		}
		wantStarted(0)

		r = newFoundRig(b)
		r.writes("list", tree{"rows": string(sheet)})
		id = r.submitSpec(r.parse("- {name: list}\n- {name: work, each_from: list, each_row: rows, key: [sample, lane]}"))
		r.runQueued()
		r.Ticks = NewTickBudget(r.Host) // so that it fails if the smallest server has too little memory
		runtime.GC()
		start = time.Now()
		cmd, _ := r.nextFill()
		r.state.Must(fsm.CmdFillStep, cmd)
		found += time.Since(start)
		wantStarted(1)
	}
	b.ReportMetric(found.Seconds()/submitted.Seconds(), "found/submitted")
}

func TestCopiesOfFoundFilesLastAsLongAsTheirJob(t *testing.T) {
	r := newSplitRig(t)
	id := r.submitSpec(r.parse(splitFilterGather))
	collect := func() {
		r.wait(48 * time.Hour)
		r.ok(r.store.Prune(t.Context(), testNamespace, 24*time.Hour))
	}
	r.runQueued()
	r.runQueued()
	collect()
	fill, _ := r.nextFill()
	r.state.Must(fsm.CmdFillStep, fill)
	collect()
	r.settle()
	r.wantResult(id, "work", "a(in=A) b(in=B)")

	copies := r.job(id).Plan.Steps[2].CopiedBlobs()[0]
	r.wait(10 * time.Minute)
	r.ok(r.deleteJob(id))
	if _, stored := fsm.Blobs.Get(r.state, testNamespace+"/"+copies); stored {
		t.Error("they outlive it")
	}
}

func TestItemsWaitForAServersFullDisk(t *testing.T) {
	r := newSplitRig(t)
	id := r.submitSpec(r.parse("- {name: split}\n- {name: work, each_from: split, each_file: 'parts/*'}"))
	r.runQueued()
	r.advance()

	r.Host.Disk.SetUnwritten(1 << 60)
	if cmd, err := r.PlanFill(t.Context(), r.caller, r.job(id), 1); err == nil {
		t.Fatalf("on a full disk, the step is decided: failed is %v, with the note %q", cmd.Failed, cmd.Note)
	}
	r.Host.Disk.SetUnwritten(0)
	r.settle()
	r.wantResult(id, "work", "parts/a(parts/a=A) parts/b(parts/b=B) parts/c(parts/c=C)")
}
