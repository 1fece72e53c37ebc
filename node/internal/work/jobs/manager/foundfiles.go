package manager

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/jobfile"
	"holdfast/node/internal/storage/archive"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/urlinput"
	"holdfast/node/internal/work/jobs"
	"holdfast/node/internal/work/taskspec"
)

// The files of found items are copied out of their archives, and stored as a submitter would upload them.
// So a task and its worker get only their own, and a later job can compare them by content.

const (
	// foundBufferBytes is charged for a chunk that is read, one that is written, and a bundle.
	foundBufferBytes = 16 << 20
	// foundInputBytes is what an input takes beside its names, until it has been stored.
	foundInputBytes = 320
	originBytes     = 160
)

// foundInput is an input of a found item.
type foundInput struct {
	name    string
	content *client.Input // several items may share it; its Blob is set once its bundle is stored
}

func (in foundInput) named() client.Input {
	input := *in.content
	input.Name = in.name
	return input
}

// outputs are those of the tasks that a List need names.
type outputs struct {
	step    *fsm.StepPlan
	origins []*origin // in the order of the tasks
	byDir   map[string]*origin
}

// locate finds the task that has a path. For an array, that starts with the task's directory.
func (o *outputs) locate(file string) (*origin, string) {
	if len(o.step.Array) == 0 {
		return o.origins[0], file
	}
	dir, below, _ := strings.Cut(file, "/")
	return o.byDir[dir+"/"], cmp.Or(below, ".")
}

// foundFiles gives the items of one step their inputs.
type foundFiles struct {
	*filling
	store   *blobs.Store
	sources map[string]*outputs // by name
	pinner  *urlinput.Pinner    // nil without a prefix; it never looks a URL up
	memory  scratchMemory       // also of the list, until its items are stored

	origins []*origin            // that have wanted files, in order
	wanted  map[*origin][]string // the paths of those
	files   map[originFile]wantedFile

	bundle  []byte
	bundled []*client.Input
	empty   string // the digest of an empty blob, once it is stored
}

type originFile struct {
	origin *origin
	path   string
}

type wantedFile struct {
	content *client.Input
	item    int // the first that has it
}

func (f *filling) newFoundFiles() *foundFiles {
	return &foundFiles{filling: f, store: blobs.Feature.Of(f.Host), sources: map[string]*outputs{}, wanted: map[*origin][]string{}, files: map[originFile]wantedFile{}}
}

// outputsOf takes a name that recipe.Needs has.
func (f *foundFiles) outputsOf(ctx context.Context, name string) (*outputs, error) {
	if known := f.sources[name]; known != nil {
		return known, nil
	}
	n, source := f.step.Needs[f.Needs[name]], &outputs{step: new(fsm.StepPlan), byDir: map[string]*origin{}}
	f.sources[name] = source
	if n.Task != 0 {
		source.origins = []*origin{f.outputsOfTask(name, n.Task)}
		return source, nil
	}
	ref, step := jobs.ListedStep(f.view, f.job, n)
	if step == nil {
		return nil, invalid("job %s is no longer retained", n.Job)
	}
	source.step = step
	for position := range step.Size() {
		t := fsm.FindJobTask(f.view, ref, position)
		if t.End != fsm.Succeeded {
			return nil, invalid("%s has not succeeded since it was retried", name)
		}
		from := f.outputsOfTask(name, t.ID)
		if len(step.Array) > 0 {
			key, err := jobs.ElementKey(ctx, f.Host, f.plan.Namespace, step, position)
			if err != nil {
				return nil, err
			}
			from.key, from.dir = key, key.Dir+"/"
			source.byDir[from.dir] = from
		}
		source.origins = append(source.origins, from)
		if err := f.memory.add(ctx, originBytes+len(from.dir)); err != nil {
			return nil, err
		}
	}
	return source, nil
}

func (f *foundFiles) outputsOfTask(name string, id fsm.TaskID) *origin {
	return &origin{label: name + ":", open: func(ctx context.Context) (io.Reader, int64, error) {
		stored, err := archive.Feature.Of(f.Host).FindOutputs(ctx, f.plan.Namespace, id)
		switch {
		case err != nil:
			return nil, 0, err
		case stored == nil:
			return nil, 0, invalid("the outputs of task %s of %s have expired: run it again", id, name)
		case stored.Data != nil:
			return bytes.NewReader(stored.Data), stored.Size, nil
		}
		r, err := f.store.Open(ctx, f.plan.Namespace, stored.Digest, 0)
		return r, stored.Size, err
	}}
}

func (f *foundFiles) uploaded(dir, digest string) *outputs {
	return &outputs{step: new(fsm.StepPlan), origins: []*origin{{label: dir, open: func(ctx context.Context) (io.Reader, int64, error) {
		b, stored := fsm.Blobs.Get(f.Host.State, f.plan.Namespace+"/"+digest)
		if !stored {
			return nil, 0, invalid("the upload of %.200q has expired: submit the job again", dir)
		}
		r, err := f.store.Open(ctx, f.plan.Namespace, digest, 0)
		return r, b.Size, err
	}}}}
}

// addInputs gives the rows of a list their inputs, and stores those.
func (f *foundFiles) addInputs(ctx context.Context, list *foundList) error {
	if list.file == "" {
		pattern, _ := parseFilePattern(f.Found.Files) // the submission has checked it
		for i, row := range list.rows {
			name := cmp.Or(pattern.name, row.Text)
			if strings.HasSuffix(name, "/") { // as in cp
				name += path.Base(row.Text)
			}
			if err := f.want(ctx, list, i, row.from, strings.TrimPrefix(row.Text, row.from.dir), name); err != nil {
				return err
			}
		}
	}
	given := f.step.Late.Inputs
	for _, template := range f.Found.Inputs {
		in, err := jobfile.ParseFoundInput(template)
		var source *outputs // nil for a prefix
		switch {
		case err != nil:
		case in.From != "":
			source, err = f.outputsOf(ctx, in.From)
		case in.IsLocal():
			source, given = f.uploaded(in.Dir, given[0].Blob), given[1:]
		default:
			if f.pinner == nil {
				f.pinner = f.Specs.NewPinner(f.owner)
			}
			err, given = f.pinner.Adopt(ctx, given[0]), given[1:]
		}
		for i := 0; err == nil && i < len(list.rows); i++ {
			err = f.addInput(ctx, list, i, in, source)
		}
		if err != nil {
			return err
		}
	}
	return f.copyWanted(ctx, list)
}

func (f *foundFiles) addInput(ctx context.Context, list *foundList, i int, in jobfile.FoundInput, source *outputs) error {
	item := list.item(i)
	if list.file == "" && item.Values != nil {
		item.Values[client.ValueName("{}")] = item.Line // a file has its path beside its key
	}
	file, name, err := in.Select(&item)
	switch {
	case err != nil:
		return invalid("%s: %s", list.where(i), err)
	case file == "":
		return nil
	case source != nil:
		from, below := source.locate(file)
		if from == nil {
			return invalid("%s: %.200q is in no task's directory: the paths in the array %s start with a key or an index", list.where(i), file, in.From)
		}
		return f.want(ctx, list, i, from, below, name)
	}
	object := &client.Input{URL: in.Dir + file}
	remote, err := taskspec.CompleteURLInput(new(*object))
	if err != nil || remote.URL != object.URL || !f.pinner.Has(remote.URL) {
		return invalid("%s: there was no object %.300q when the job was submitted", list.where(i), object.URL)
	}
	list.rows[i].inputs = append(list.rows[i].inputs, foundInput{name, object})
	return f.memory.add(ctx, foundInputBytes+len(object.URL)+len(name))
}

// want gives an item a file, which copyWanted stores.
func (f *foundFiles) want(ctx context.Context, list *foundList, i int, from *origin, file, name string) error {
	wanted, known := f.files[originFile{from, file}]
	if !known {
		wanted = wantedFile{new(client.Input), i}
		f.files[originFile{from, file}] = wanted
		if f.wanted[from] == nil {
			f.origins = append(f.origins, from)
		}
		f.wanted[from] = append(f.wanted[from], file)
	}
	list.rows[i].inputs = append(list.rows[i].inputs, foundInput{name, wanted.content})
	return f.memory.add(ctx, foundInputBytes+len(file)+len(name))
}

func (f *foundFiles) copyWanted(ctx context.Context, list *foundList) error {
	for _, from := range f.origins {
		missing, err := from.find(ctx, f.wanted[from], func(asked []string, at string, c *cursor) error {
			contents := make([]*client.Input, len(asked))
			for i, file := range asked {
				contents[i] = f.files[originFile{from, file}].content
			}
			if c.isFile(at) {
				return f.copyFile(ctx, c, contents)
			}
			return f.copyDirectory(ctx, c, at, contents)
		})
		if err != nil {
			return err
		}
		if missing != "" {
			return invalid("%s: %.300q does not exist", list.where(f.files[originFile{from, missing}].item), from.name(missing))
		}
	}
	return f.storeBundle(ctx)
}

func (f *foundFiles) copyFile(ctx context.Context, c *cursor, contents []*client.Input) error {
	for _, content := range contents {
		content.Mode = fmt.Sprintf("%o", cmp.Or(c.Mode&0o777, 0o644))
	}
	if c.Size > client.MaxPartBytes {
		return f.storeLarge(ctx, contents, c.copyTo)
	}
	data, err := c.readAll()
	if err != nil {
		return err
	}
	return f.storeSmall(ctx, contents, data)
}

// copyDirectory makes a tar without times, so that equal trees have equal digests.
func (f *foundFiles) copyDirectory(ctx context.Context, c *cursor, dir string, contents []*client.Input) error {
	const headersBytes = 8 << 10 // of one entry with a long name, and the end of the archive
	for _, content := range contents {
		content.Archive = true
	}
	var head bytes.Buffer
	out := &struct{ io.Writer }{&head}
	tree := tar.NewWriter(out)
	for c.isWithin(dir) && int64(head.Len())+c.Size+headersBytes < client.MaxPartBytes {
		if err := c.copyEntry(tree, dir); err != nil {
			return err
		}
	}
	rest := func() error {
		for c.isWithin(dir) {
			if err := c.copyEntry(tree, dir); err != nil {
				return err
			}
		}
		return tree.Close()
	}
	if !c.isWithin(dir) {
		if err := rest(); err != nil {
			return err
		}
		return f.storeSmall(ctx, contents, head.Bytes())
	}
	return f.storeLarge(ctx, contents, func(w io.Writer) error {
		if _, err := w.Write(head.Bytes()); err != nil {
			return err
		}
		out.Writer = w
		return rest()
	})
}

func (f *foundFiles) storeLarge(ctx context.Context, contents []*client.Input, src blob.Source) error {
	b, err := f.store.Put(ctx, f.plan.Namespace, src)
	for _, content := range contents {
		content.Blob = b.Digest
	}
	return err
}

// storeSmall adds to the bundle, since a blob for each small file would take a log entry each.
func (f *foundFiles) storeSmall(ctx context.Context, contents []*client.Input, data []byte) (err error) {
	switch {
	case len(data) > client.MaxPartBytes:
		return f.storeLarge(ctx, contents, blob.Bytes(data))
	case len(data) == 0 && f.empty == "": // a part cannot be empty
		err = f.storeLarge(ctx, contents, blob.Bytes(nil))
		f.empty = contents[0].Blob
		return err
	case len(f.bundle)+len(data) > blob.MaxChunkBytes:
		err = f.storeBundle(ctx)
	}
	for _, content := range contents {
		if len(data) == 0 {
			content.Blob = f.empty
			continue
		}
		content.Part = client.BlobPart{Offset: int64(len(f.bundle)), Size: int64(len(data))}
		f.bundled = append(f.bundled, content)
	}
	f.bundle = append(f.bundle, data...)
	return err
}

func (f *foundFiles) storeBundle(ctx context.Context) error {
	if len(f.bundled) == 0 {
		return nil
	}
	err := f.storeLarge(ctx, f.bundled, blob.Bytes(f.bundle))
	f.bundle, f.bundled = f.bundle[:0], nil
	return err
}
