package fsm

const (
	// Per namespace: enough for a suite of evaluations, which has a template for each task.
	maxTemplates         = 2500
	maxAllTemplatesBytes = 16 << 20 // of their specs
	// maxTemplatesBefore5 applies below feature level 5.
	maxTemplatesBefore5 = 200
	// MaxTemplateBytes bounds Template.Spec.
	MaxTemplateBytes = 32 << 10
)

// Template is a named starting point for workspaces. It grants nothing: whoever uses
// it submits its spec in their own name.
type Template struct {
	Namespace string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
	Owner     string `cbor:"3,keyasint"`
	Spec      []byte `cbor:"4,keyasint"`           // a spec as the API takes it, in JSON
	Save      string `cbor:"5,keyasint,omitempty"` // the name of the save with its files
	Blob      string `cbor:"6,keyasint,omitempty"` // that save's, so that no later one can take its place
	CreatedAt int64  `cbor:"7,keyasint,omitempty"`

	PublicPorts bool `cbor:"8,keyasint,omitempty"`
	AutoResume  bool `cbor:"53,keyasint,omitempty"`
	// ImportedImage keeps a registry's image of the same name from taking the place of a deleted one.
	ImportedImage bool `cbor:"9,keyasint,omitempty"`
}

// Templates is keyed by namespace/name.
var Templates = DefineTable(Table[Template]{
	Name: "templates", Section: 81, Level: 3, Backup: BackupMerge, Namespaced: true,
	Key: func(t Template) string { return t.Namespace + "/" + t.Name },
})

func (t *Template) validate() error { return validateDNSLabel("template", t.Name) }

func (t *Template) featureLevel() uint32 {
	return max(levelIf(t.AutoResume, SleepLevel), levelIf(t.ImportedImage, TemplateImageLevel))
}

// CmdCreateTemplate stores a Template.
var CmdCreateTemplate = DefineCommand(81, "create_template", 3, createTemplate)

func createTemplate(tx *Tx, t *Template) Result {
	if _, exists := Templates.Get(tx, Templates.Key(*t)); exists {
		return refuse(CodeExists, "template %q already exists: delete it first, or choose another name", t.Name)
	}
	limit := maxTemplates
	if tx.cluster.Level < moreTemplatesLevel {
		limit = maxTemplatesBefore5
	}
	count, bytes := 0, len(t.Spec)
	for other := range Templates.Scan(tx, t.Namespace+"/", "") {
		count++
		bytes += len(other.Spec)
	}
	if len(t.Spec) > MaxTemplateBytes || count >= limit {
		return refuse(CodeConflict, "a namespace has at most %d templates, with specs of up to %d KiB", limit, MaxTemplateBytes>>10)
	}
	if tx.cluster.Level >= moreTemplatesLevel && bytes > maxAllTemplatesBytes {
		return refuse(CodeConflict, "the specs of a namespace's templates have at most %d MiB in all: delete some", maxAllTemplatesBytes>>20)
	}
	t.CreatedAt = tx.Now()
	Templates.Put(tx, *t)
	return tx.RequireNamespace(t.Namespace)
}

// ReplaceTemplate stores a template in place of any earlier one, so that its name never
// stands for nothing. Without AnyOwner that one must have the same owner.
type ReplaceTemplate struct {
	Template Template `cbor:"1,keyasint"`
	AnyOwner bool     `cbor:"2,keyasint,omitempty"`
}

func (c *ReplaceTemplate) validate() error { return c.Template.validate() }

func (c *ReplaceTemplate) featureLevel() uint32 { return c.Template.featureLevel() }

// CmdReplaceTemplate applies ReplaceTemplate.
var CmdReplaceTemplate = DefineCommand(125, "replace_template", 4, func(tx *Tx, c *ReplaceTemplate) Result {
	key := Templates.Key(c.Template)
	if old, exists := Templates.Get(tx, key); exists {
		if old.Owner != c.Template.Owner && !c.AnyOwner {
			return refuse(CodeConflict, "template %q was created by %s: only they or an operator can replace it", old.Name, old.Owner)
		}
		Templates.Delete(tx, key)
	}
	return createTemplate(tx, &c.Template)
})

// DeleteTemplate removes a template.
type DeleteTemplate struct {
	Namespace string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
	Owner     string `cbor:"3,keyasint,omitempty"` // if set, the template must be this principal's
}

// CmdDeleteTemplate applies DeleteTemplate.
var CmdDeleteTemplate = DefineCommand(82, "delete_template", 3, func(tx *Tx, c *DeleteTemplate) Result {
	if t, ok := Templates.Get(tx, c.Namespace+"/"+c.Name); !ok || c.Owner != "" && c.Owner != t.Owner {
		return refuse(CodeNotFound, "template %.70q does not exist: see holdfast template list", c.Name)
	}
	Templates.Delete(tx, c.Namespace+"/"+c.Name)
	return Result{}
})
