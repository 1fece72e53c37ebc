package snakemake

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/internal/atomicfile"
)

const (
	// stateDir holds this package's files, in the working directory and in /work.
	stateDir = ".snakemake/holdfast"
	launcher = workDir + "/" + stateDir + "/launch.py"

	maxSeparate = 256 // inputs; a spec has 64 KiB

	// waitListSuffix names a file beside the script that lists many inputs.
	waitListSuffix = ".waitforfilesfile.txt"
)

// Options configure Prepare.
type Options struct {
	TempDir   string // for archives, which must stay until they are uploaded
	TreeBytes int64  // the most content to send besides the job's inputs
	Resend    bool   // assume nothing of what the cluster has
	Warn      func(message string)
}

// Submission is a job that is ready to be uploaded.
type Submission struct {
	Spec    client.TaskSpec
	Results Results

	dir       string
	sent      sentParts
	firstPart int // in Spec.Inputs
	runDir    string
	withheld  []string // names in /work

	optionalScratch bool // the job is not known to need Spec.Scratch
}

// sentParts is the tree as the last job got it. Only jobs of the same run trust its digests,
// as a file can be replaced by one of the same size and time. Later runs pack the same parts
// again, and the cluster recognizes those that it has.
type sentParts struct {
	Run   string `json:"run"`
	Parts []part `json:"parts"`
}

// launch tells launch.py about the job. Its names are in /work.
type launch struct {
	Script  string   `json:"script"`
	Results []string `json:"results"`
	Logs    []string `json:"logs,omitempty"`    // among the results
	Aliased bool     `json:"aliased,omitempty"` // see aliasDir
	Extra   []string `json:"extra,omitempty"`   // the outputs from the profile's flags

	Links      map[string]string `json:"links,omitempty"`      // to make, by absolute path
	Disposable []string          `json:"disposable,omitempty"` // undeclared files that the job may change or remove
	Repository bool              `json:"repository,omitempty"` // git finds one on the user's machine
	HashSeed   string            `json:"hash_seed,omitempty"`  // the user's PYTHONHASHSEED

	// DirTimes keep the job's Snakemake from running a checkpoint again.
	DirTimes map[string]int64 `json:"dir_times,omitempty"`
}

// preparation is the state of one call of Prepare.
type preparation struct {
	Options
	layout
	*Submission
	job  *Job
	plan *plan
	tree *tree
}

// Prepare completes a spec, which holds the user's defaults, to run the job.
func (j *Job) Prepare(ctx context.Context, defaults client.TaskSpec, o Options) (*Submission, error) {
	inputs, err := j.inputs()
	if err != nil {
		return nil, err
	}
	plan, err := j.resolve(ctx, inputs, o.TempDir)
	if err != nil {
		return nil, err
	}
	p := preparation{Options: o, layout: newLayout(j, plan.Sources), Submission: &Submission{Spec: defaults, dir: j.dir, runDir: j.runDir()}, job: j, plan: plan}
	p.Spec.Name = cmp.Or(p.Spec.Name, j.Rule, j.Group)
	p.Spec.Command = []string{"python3", "-I", launcher}
	j.setLimits(&p.Spec)
	if err := p.listTree(defaults); err != nil {
		return nil, err
	}
	updated, err := p.declareResults()
	if err != nil {
		return nil, err
	}
	bundled, separate, err := p.missingFromTree(slices.Concat(inputs, updated, plan.Sources), defaults)
	if err != nil {
		return nil, err
	}
	own, err := p.writeOwnInputs(p.describe(inputs, updated), bundled)
	if err != nil {
		return nil, err
	}
	p.Spec.Inputs = slices.Concat(own, separate, defaults.Inputs)
	return p.Submission, p.addParts()
}

func inputNames(spec client.TaskSpec) (names []string) {
	for _, in := range spec.Inputs {
		address, _, _ := strings.Cut(in.URL, "#sha256=")
		address, _, _ = strings.Cut(address, "?")
		names = append(names, cmp.Or(in.Name, filepath.Base(in.Path+address))) // it has one of the two
	}
	return names
}

func (p *preparation) listTree(defaults client.TaskSpec) (err error) {
	p.tree, err = listTree(p.layout, p.job.flag("--snakefile"), slices.Concat(inputNames(defaults), defaults.Outputs), p.Warn)
	if err != nil {
		return err
	}
	if p.plan.Checkpoints {
		if err := p.tree.addMetadata(filepath.Join(p.job.dir, ".snakemake")); err != nil {
			return err
		}
	}
	p.tree.limit(p.TreeBytes)
	p.listWithheld()
	return nil
}

// missingFromTree returns those of the files that the job needs and the tree lacks. Large
// ones and directories become inputs by themselves, so that jobs can share them.
func (p *preparation) missingFromTree(files []string, defaults client.TaskSpec) (bundled []entry, separate []client.Input, err error) {
	var names []string
	for _, file := range files {
		if absolute := p.job.absolute(file); p.covers(absolute) {
			names = append(names, p.name(absolute))
		} else if err := checkOutside(file, &defaults, false); err != nil {
			return nil, nil, err
		}
	}
	names = p.tree.reachAll(names)
	slices.Sort(names) // a directory comes before its files
	given := inputNames(defaults)
	for _, name := range names {
		if p.tree.has(name) || withinAny(name, given) {
			continue
		}
		info, err := os.Stat(p.file(name))
		switch {
		case err != nil:
			return nil, nil, fmt.Errorf("input of rule %s: %w", p.Spec.Name, err)
		case info.IsDir():
			p.tree.remove(name)
			given = append(given, name)
			separate = append(separate, client.Input{Path: p.file(name), Name: name, FollowLinks: true, Declared: true})
		case !info.Mode().IsRegular():
			return nil, nil, fmt.Errorf("input of rule %s: %s is not a regular file", p.Spec.Name, name)
		case info.Size() > largeFileBytes && len(separate) < maxSeparate:
			separate = append(separate, client.Input{Path: p.file(name), Name: name})
		default:
			bundled = append(bundled, fileEntry(name, info))
		}
	}
	return bundled, separate, nil
}

// writeOwnInputs returns the inputs that no other job has, and the launcher.
func (p *preparation) writeOwnInputs(l launch, bundled []entry) (own []client.Input, err error) {
	encode := func(value any) string {
		text, failure := json.Marshal(value)
		err = errors.Join(err, failure)
		return string(text)
	}
	r := request{Rule: p.job.Rule, Threads: p.job.Threads, Digests: p.plan.Digests, Places: p.plan.Places, JobListings: p.listingsInTask(p.plan.JobListings)}
	texts := map[string]string{l.Script: p.taskScript(p.job), stateDir + "/job.json": encode(l), stateDir + "/request.json": encode(r)}
	common := programTexts()
	common[stateDir+"/listings.json"] = encode(p.listingsInTask(p.plan.Listings))
	if list, err := os.ReadFile(p.job.file + waitListSuffix); err == nil {
		texts[l.Script+waitListSuffix] = p.relocate(string(list))
	}
	add := func(entries []entry, texts map[string]string) {
		file, failure := p.writeArchive(p.TempDir, entries, texts)
		own = append(own, client.Input{Path: file, Name: ".", Archive: true})
		err = errors.Join(err, failure)
	}
	// Apart from the script, the cluster can recognize the other two.
	add(nil, texts)
	add(nil, common)
	if len(bundled) > 0 {
		add(bundled, nil)
	}
	return own, err
}

// programTexts returns the Python programs by their names in /work.
func programTexts() map[string]string {
	texts := map[string]string{}
	names, _ := fs.Glob(programs, "*") // embedded files can always be read
	for _, name := range names {
		text, _ := programs.ReadFile(name)
		texts[path.Join(stateDir, name)] = string(text)
	}
	return texts
}

func (p *preparation) describe(inputs, updated []string) launch {
	l := launch{Script: p.name(p.job.file), Aliased: p.Results.Aliased, Extra: p.Results.Extra}
	for _, f := range p.Results.Files {
		l.Results = append(l.Results, f.Name)
		if f.Log {
			l.Logs = append(l.Logs, f.Name)
		}
	}
	l.Links = p.linkAbsolutePaths(inputs)
	l.Repository = p.lacksRepository()
	l.HashSeed = os.Getenv("PYTHONHASHSEED")
	for _, file := range slices.Concat(p.plan.Written, updated, p.job.flag("--unneeded-temp-files")) {
		if file = p.job.absolute(file); p.covers(file) {
			l.Disposable = append(l.Disposable, p.entryName(file), p.tree.reach(p.name(file)))
		}
	}
	if p.job.mayRunOtherRules() {
		l.DirTimes = p.tree.dirTimes
	}
	return l
}

// addParts adds the tree to the inputs, and space for what the node will copy of it.
func (p *preparation) addParts() error {
	var last sentParts
	if err := load(p.partsFile(), &last); err != nil {
		last = sentParts{} // it only saves uploads
	}
	run := p.root + "\n" + p.job.runDir()
	p.sent = sentParts{Run: run, Parts: divide(p.tree.entries, last.Parts)}
	p.firstPart = len(p.Spec.Inputs)
	tally := client.InputTally{MaxSharedBytes: math.MaxInt64}
	for _, in := range p.Spec.Inputs {
		if info, err := os.Stat(in.Path); err == nil && info.IsDir() {
			tally.Share(client.MinSharedInputBytes)
		} else if err == nil {
			tally.Share(info.Size())
		}
	}
	var copiedBytes int64
	for _, part := range p.sent.Parts {
		in := client.Input{Blob: part.Blob, Name: ".", Archive: true}
		if part.Blob == "" || last.Run != run || p.Resend {
			file, err := p.writeArchive(p.TempDir, part.Entries, nil)
			if err != nil {
				return err
			}
			in = client.Input{Path: file, Name: ".", Archive: true}
		}
		p.Spec.Inputs = append(p.Spec.Inputs, in)
		if shared := tally.Share(part.size()); !shared {
			const blockBytes = 4096
			copiedBytes += part.size() + blockBytes*int64(len(part.Entries))
		}
	}
	addSpace(&p.Spec, copiedBytes)
	return nil
}

func (s *Submission) partsFile() string { return filepath.Join(s.dir, stateDir, "parts.json") }

// Uploaded is called once the inputs of Spec refer to blobs, and keeps those for the next job.
func (s *Submission) Uploaded() error {
	for i := range s.sent.Parts {
		s.sent.Parts[i].Blob = s.Spec.Inputs[s.firstPart+i].Blob
	}
	return save(s.partsFile(), s.sent)
}

func load(file string, value any) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, value)
}

func save(file string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return atomicfile.WriteFile(file, text)
}
