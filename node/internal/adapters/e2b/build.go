package e2b

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/imagebuild"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/work/workspace"
)

const (
	// builtImages starts the names of templates' images. No registry can have them.
	builtImages = "e2b.invalid/"

	maxSteps        = 200
	maxTags         = 10
	maxBuildIDBytes = 2 << 10
	// joinTimeout is short, because a build that finds no run to share loses little.
	joinTimeout = time.Second
	// buildMemoryBytes is E2B's default for a template.
	buildMemoryBytes = 1 << 30
)

// buildOptions come with a build's first request. Its ID carries them to the second,
// which another server may get.
type buildOptions struct {
	CPUCount int      `json:"c,omitempty"`
	MemoryMB int64    `json:"m,omitempty"`
	Tagged   []string `json:"t,omitempty"` // further templates to make
}

func (o buildOptions) newID() string {
	encoded, _ := json.Marshal(o) // only plain data
	return strings.ToLower(rand.Text()[:12]) + "." + base64.RawURLEncoding.EncodeToString(encoded)
}

func optionsOf(buildID string) (o buildOptions, err error) {
	_, encoded, _ := strings.Cut(buildID, ".")
	text, _ := base64.RawURLEncoding.DecodeString(encoded) // what is not whole is not JSON
	if len(buildID) > maxBuildIDBytes || json.Unmarshal(text, &o) != nil || len(o.Tagged) > maxTags {
		return o, refuse(http.StatusNotFound, "there is no such build")
	}
	return o, nil
}

func (c *call) requestBuild(ctx context.Context) (any, error) {
	var body struct {
		Name, Alias string // the latter from older SDKs
		Tags        []string
		sizeChoice
		MinFreeDiskMB int64
		TeamID        ignored // the API key decides
	}
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	name := cmp.Or(body.Name, body.Alias)
	if name == "" || len(body.Tags) > maxTags {
		return nil, refuse(http.StatusBadRequest, fmt.Sprintf("a template needs a name, and at most %d tags", maxTags))
	}
	if body.MinFreeDiskMB != 0 {
		return nil, unsupported("minFreeDiskMb", "a build has the disk of the template that it starts from: see 'holdfast template create --help'")
	}
	size, err := body.resources()
	if err != nil {
		return nil, err
	}
	id, options := templateID(name), buildOptions{CPUCount: size.CPUMillis / 1000, MemoryMB: size.MemoryBytes >> 20}
	for _, tag := range body.Tags {
		untagged, _, _ := strings.Cut(name, ":")
		options.Tagged = append(options.Tagged, templateID(untagged+":"+tag))
	}
	list, err := c.API.Templates(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range list.Templates { // now, and not after a long build
		replaced := t.Name == id || slices.Contains(options.Tagged, t.Name)
		if replaced && c.host.Pipeline.Check(c.Caller, "delete-template", pipeline.Resource{Kind: "template", Owner: t.Owner}) != nil {
			return nil, refuse(http.StatusForbidden, "template "+t.Name+" is not yours, and only an operator may replace it: choose another name")
		}
	}
	return object{
		"templateID": id, "buildID": options.newID(), "public": false,
		"aliases": []string{name}, "names": []string{name}, "tags": append([]string{}, body.Tags...),
	}, nil
}

// recipe is what a build's second request has.
type recipe struct {
	FromImage, FromTemplate string
	FromImageRegistry       map[string]any
	Steps                   []step
	StartCmd, ReadyCmd      string
	Force                   bool
}

func (r *recipe) check() error {
	switch {
	case r.FromImageRegistry != nil:
		return unsupported("registry credentials in a build", "create a template with --image and --image-secret, and use fromTemplate")
	case (r.FromImage == "") == (r.FromTemplate == ""):
		return refuse(http.StatusBadRequest, "a build needs either fromImage or fromTemplate")
	case len(r.Steps) > maxSteps:
		return refuse(http.StatusBadRequest, fmt.Sprintf("a build has at most %d steps", maxSteps))
	}
	for i, s := range r.Steps {
		if err := s.check(); err != nil {
			return refuse(http.StatusBadRequest, fmt.Sprintf("step %d: %v", i+1, err))
		}
	}
	return nil
}

// dockerVariable, set to 1 by any step, gives the whole build and its template client.TaskSpec.Docker.
const dockerVariable = "HOLDFAST_DOCKER"

func (r *recipe) wantsDocker() bool {
	return slices.ContainsFunc(r.Steps, func(s step) bool {
		for i := 0; s.Type == "ENV" && i < len(s.Args); i += 2 {
			if s.arg(i) == dockerVariable && s.arg(i+1) == "1" {
				return true
			}
		}
		return false
	})
}

// base returns what a build starts from. An image gets the runtime, hosts and limits of the template base.
func (c *call) base(ctx context.Context, r *recipe, options buildOptions) (client.WorkspaceRequest, bool, error) {
	req, public, err := c.Template(ctx, templateID(cmp.Or(r.FromTemplate, "base")), func(req *client.WorkspaceRequest) error {
		if r.FromImage != "" {
			old := req.Spec
			*req = client.WorkspaceRequest{Spec: &client.TaskSpec{
				Image: r.FromImage, Runtime: old.Runtime, Resources: old.Resources, DiskBytes: old.DiskBytes,
				AllowHosts: old.AllowHosts, DenyAddresses: old.DenyAddresses, Credentials: old.Credentials, Devices: old.Devices,
			}}
			if onLoss := old.Env[workspace.OnLossVariable]; onLoss != "" {
				req.Spec.Env = map[string]string{workspace.OnLossVariable: onLoss}
			}
		}
		if r.wantsDocker() {
			req.Spec.Docker = true
			req.Spec.Runtime = client.RuntimeGVisor
		}
		limits := &req.Spec.Resources
		resize(limits, client.Resources{CPUMillis: options.CPUCount * 1000, MemoryBytes: options.MemoryMB << 20})
		limits.MemoryBytes = cmp.Or(limits.MemoryBytes, buildMemoryBytes)
		return nil
	})
	switch {
	case err != nil:
		return req, false, err
	case req.Spec.Image == "":
		return req, false, refuse(http.StatusBadRequest, fmt.Sprintf("template %.70s has the node's own programs, which a build cannot change: use fromImage, or have an "+
			"admin run 'holdfast template create %.70[1]s --replace --image debian:12 --allow-host deb.debian.org --permit-hosts'", r.FromTemplate))
	case req.FromSave != "":
		save, _ := fsm.WorkspaceSaves.Get(c.host.State, c.Caller.Namespace+"/"+req.FromSave) // Template has authorized it
		req.From = save.Blob
	}
	return req, public, nil
}

// finishingActions are those that a build needs only after its last step.
var finishingActions = []string{"commit-workspace", "import-image", "create-template", "list-images", "delete-image"}

// mayFinishBuild refuses a caller now who would be refused after a long build.
func (c *call) mayFinishBuild() error {
	for _, action := range finishingActions {
		err := c.host.Pipeline.Check(c.Caller, action, pipeline.Resource{})
		if err == nil {
			continue
		}
		message := fmt.Sprintf("%v; a build needs the actions %s", err, strings.Join(finishingActions, ", "))
		if c.Caller.Scopes != nil && !slices.Contains(c.Caller.Scopes, action) {
			message += ": use a key with these scopes or, if 'holdfast e2b env' made this one, end it with 'holdfast token revoke' and run that again"
		}
		return refuse(http.StatusForbidden, message)
	}
	return nil
}

// mayTakeNames is mayFinishBuild for the templates that a build would replace.
func (c *call) mayTakeNames(ctx context.Context, names []string) error {
	anyOwner := c.host.Pipeline.Check(c.Caller, "delete-template", pipeline.Resource{Kind: "template"}) == nil
	if anyOwner {
		return nil
	}
	list, err := c.API.Templates(ctx)
	if err != nil {
		return nil // a key may lack that action, and replacing checks the owner itself
	}
	for _, t := range list.Templates {
		if t.Owner != c.Caller.Principal && slices.Contains(names, t.Name) {
			return refuse(http.StatusConflict, fmt.Sprintf("template %s belongs to %s: choose another name, or have an operator replace it", t.Name, cmp.Or(t.Owner, "the cluster")))
		}
	}
	return nil
}

func (c *call) startBuild(ctx context.Context) (any, error) {
	id, buildID := c.r.PathValue("id"), c.r.PathValue("build")
	options, err := optionsOf(buildID)
	if err != nil {
		return nil, err
	}
	var r recipe
	if err := c.decode(&r); err != nil {
		return nil, err
	}
	if err := r.check(); err != nil {
		return nil, err
	}
	if err := c.mayFinishBuild(); err != nil {
		return nil, err
	}
	names := append([]string{id}, options.Tagged...)
	if err := c.mayTakeNames(ctx, names); err != nil {
		return nil, err
	}
	from, public, err := c.base(ctx, &r, options)
	if err != nil {
		return nil, err
	}
	b := &templateBuild{
		call: &call{Request: c.Request, Service: c.Service}, recipe: &r,
		names: names, from: from, publicPorts: public,
	}
	content, _ := json.Marshal([]any{r, b.names, from, public}) // only plain data
	b.order = buildOrder{Key: c.buildKey(), Template: id, Content: digest(string(content))}
	joining, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	if runLookup.find(joining, c.Service, b.order) != nil {
		return nil, nil
	}
	b.keepUploads(ctx, uploadsTTL)
	return nil, c.builds.start(b.order, len(content)+r.structureBytes(), b.run)
}

// structureBytes is what the steps take in memory besides their text.
func (r *recipe) structureBytes() (bytes int) {
	for _, s := range r.Steps {
		bytes += 16 * len(s.Args)
	}
	return bytes
}

// runLookup adds an order to the same run on any server.
var runLookup = lookup[buildOrder, struct{}]{"e2b.join-build", func(s *Service, o buildOrder) *struct{} {
	if s.builds.join(o) {
		return &struct{}{}
	}
	return nil
}}

func (c *call) buildKey() buildKey {
	return buildKey{Namespace: c.Caller.Namespace, Principal: c.Caller.Principal, ID: c.r.PathValue("build")}
}

var buildLookup = lookup[statusQuery, buildStatus]{"e2b.build", func(s *Service, q statusQuery) *buildStatus { return s.builds.status(q) }}

func (c *call) buildStatus(ctx context.Context) (any, error) {
	offset, err := strconv.Atoi(cmp.Or(c.r.URL.Query().Get("logsOffset"), "0"))
	if err != nil || offset < 0 {
		return nil, refuse(http.StatusBadRequest, "logsOffset must be a number of entries")
	}
	status := buildLookup.find(ctx, c.Service, statusQuery{c.buildKey(), offset})
	if status == nil {
		return nil, refuse(http.StatusNotFound, "no server has this build: it ended long ago, or its server was lost; build again, which skips the finished steps")
	}
	response := object{
		"templateID": c.r.PathValue("id"), "buildID": c.r.PathValue("build"), "status": status.State,
		"logEntries": append([]logEntry{}, status.Entries...), "logs": []string{},
	}
	if status.Error != "" {
		response["reason"] = object{"message": status.Error, "step": status.Step}
	}
	return response, nil
}

// templateBuild is a build in progress. It outlives its request.
type templateBuild struct {
	*call
	*recipe
	order       buildOrder
	names       []string
	from        client.WorkspaceRequest
	publicPorts bool

	builder *imagebuild.Builder
	env     map[string]string // of the template's spec, which overrides the image's
}

// run returns the step that failed, as the SDKs name it.
func (b *templateBuild) run(ctx context.Context, log *buildLog) (failed string, err error) {
	defer b.releaseUploads(ctx)
	spec := *b.from.Spec
	fmt.Fprintln(log, "FROM", spec.Image)
	if b.builder, err = imagebuild.Start(ctx, b.API, imagebuild.Options{Spec: spec, From: b.from.From, Log: log, HostsAdvice: buildHostsAdvice}); err != nil {
		return "base", err
	}
	defer b.builder.Close(ctx)
	b.builder.NoCache = b.Force
	b.env = map[string]string{}
	maps.Copy(b.env, spec.Env)
	if err := b.prepare(ctx, &spec); err != nil {
		return "base", err
	}
	for i, s := range b.Steps {
		fmt.Fprintf(log, "[%d/%d] %s %s\n", i+1, len(b.Steps), s.Type, strings.Join(s.Args, " "))
		if err := b.apply(ctx, s); err != nil {
			return strconv.Itoa(i + 1), err
		}
	}
	if err := b.finish(ctx); err != nil {
		return "finalize", err
	}
	fmt.Fprintln(log, "Storing the image")
	image, err := b.builder.Commit(ctx, builtImages+b.names[0]+":"+strings.ToLower(rand.Text()[:12]))
	if err != nil {
		return "finalize", err
	}
	b.builder.Close(ctx) // the trial may need its quota
	err = b.publish(ctx, spec, image, log)
	if leftover := b.deleteUnusedImages(ctx, b.names[0], image.ImportedAt); leftover != nil {
		fmt.Fprintln(log, "An earlier image was not deleted:", leftover)
	}
	return "finalize", err
}

// publish makes the templates. Each is tried first, with its start command.
func (b *templateBuild) publish(ctx context.Context, spec client.TaskSpec, image *client.Image, log *buildLog) error {
	spec.Image = image.Name + "@" + image.Digest
	spec.ImageSecret = ""
	spec.Writable = true
	spec.User = ""
	spec.WorkDir = b.builder.Config.WorkingDir
	spec.Env = b.env
	if b.StartCmd != "" || b.ReadyCmd != "" {
		spec.Env[StartVariable] = cmp.Or(b.StartCmd, spec.Env[StartVariable])
		spec.Env[ReadyVariable] = b.ReadyCmd
	}
	for _, name := range b.names {
		fmt.Fprintln(log, "Trying the template", name)
		t, err := b.API.CreateTemplate(ctx, client.TemplateRequest{Name: name, Spec: &spec, PublicPorts: b.publicPorts, Replace: true})
		if err != nil {
			return err
		}
		if t.Notice != "" {
			fmt.Fprintln(log, t.Notice)
		}
	}
	return nil
}

// deleteUnusedImages removes the caller's images of a template that nothing refers to.
// A snapshot names its image, so it needs that name to stay.
func (c *call) deleteUnusedImages(ctx context.Context, template string, upTo time.Time) error {
	images, err := c.API.Images(ctx)
	if err != nil {
		return err
	}
	used, err := c.usedImages(ctx)
	if err != nil {
		return err
	}
	for _, image := range images.Images {
		ours := image.Owner == c.Caller.Principal && strings.HasPrefix(image.Name, builtImages+template+":")
		// A concurrent build may be about to use a newer one.
		if ours && !used[image.Name] && !image.ImportedAt.After(upTo) {
			err = errors.Join(err, c.API.DeleteImage(ctx, image.Name))
		}
	}
	return err
}

func (c *call) usedImages(ctx context.Context) (map[string]bool, error) {
	templates, err := c.API.Templates(ctx)
	if err != nil {
		return nil, err
	}
	workspaces, err := c.API.Workspaces(ctx)
	if err != nil {
		return nil, err
	}
	used := map[string]bool{}
	use := func(reference string) {
		name, _, _ := strings.Cut(reference, "@")
		used[name] = true
	}
	for _, t := range templates.Templates {
		use(t.Spec.Image)
	}
	for _, w := range workspaces.Workspaces {
		use(w.Image)
	}
	for _, save := range fsm.WorkspaceSaves.List(c.host.State, c.Caller.Namespace+"/") {
		var spec fsm.Spec
		if fsm.Unmarshal(save.Spec, &spec) == nil && spec.Image != nil && !strings.HasPrefix(save.Name, imagebuild.CachePrefix) {
			use(spec.Image.Name)
		}
	}
	return used, nil
}
