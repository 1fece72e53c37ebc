package fsm

// Image is the root file system of a task, as resolved at submission.
type Image struct {
	Name     string `cbor:"1,keyasint"`           // normalized, without a digest
	Digest   string `cbor:"2,keyasint,omitempty"` // sha256:HEX
	Registry string `cbor:"3,keyasint,omitempty"` // a host, or ImportedRegistry
	Secret   string `cbor:"4,keyasint,omitempty"` // names the registry's credentials
	Blob     string `cbor:"5,keyasint,omitempty"` // the content of an imported image
	Resolved bool   `cbor:"6,keyasint,omitempty"` // Digest was found to exist and be accessible

	// Remembered says that the registry failed at submission, and Digest is from its last good response.
	// It is set only from feature level 5 on.
	Remembered bool `cbor:"7,keyasint,omitempty"`

	// Helper says that the credentials come from the servers' credential helper for Registry.
	// It is set only from CredentialHelperLevel on.
	Helper bool `cbor:"71,keyasint,omitempty"`
}

// ImportedRegistry is what the policy calls the source of imported images.
const ImportedRegistry = "imported"

// maxImages is for a namespace. Each template that was built has one.
func maxImages(level uint32) int {
	if level < moreImagesLevel {
		return 1000
	}
	return 2 * maxTemplates
}

// ImportedImage names an image in the blob store.
type ImportedImage struct {
	Namespace     string   `cbor:"1,keyasint"`
	Name          string   `cbor:"2,keyasint"`
	Digest        string   `cbor:"3,keyasint"`
	Blob          string   `cbor:"4,keyasint"`
	Size          int64    `cbor:"5,keyasint,omitempty"`
	Architectures []string `cbor:"6,keyasint,omitempty"`
	Owner         string   `cbor:"7,keyasint,omitempty"`
	ImportedAt    int64    `cbor:"8,keyasint,omitempty"`
}

// Images holds the imported images.
var Images = DefineTable(Table[ImportedImage]{
	Name: "images", Section: 135, Level: 2, Backup: BackupMerge, Namespaced: true,
	Key: func(i ImportedImage) string { return i.Namespace + "/" + i.Name },
})

// SetImage stores an image, or deletes the name if Image.Blob is empty. Without
// AnyOwner it leaves alone an image whose owner is not Image.Owner.
type SetImage struct {
	Image    ImportedImage `cbor:"1,keyasint"`
	AnyOwner bool          `cbor:"2,keyasint,omitempty"`
}

func (c *SetImage) validate() error { return validateText("name", c.Image.Name, 1, 1024) }

// CmdSetImage applies a SetImage.
var CmdSetImage = DefineCommand(135, "set_image", 2, func(tx *Tx, c *SetImage) Result {
	image := c.Image
	old, exists := Images.Get(tx, Images.Key(image))
	switch {
	case exists && old.Owner != image.Owner && !c.AnyOwner:
		return refuse(CodeConflict, "image %s was imported by %s: only they or an operator can replace or delete it", old.Name, old.Owner)
	case image.Blob == "" && !exists:
		return refuse(CodeNotFound, "namespace %q has no imported image %s", image.Namespace, image.Name)
	case image.Blob == "":
		rememberImage(tx, old)
		Images.Delete(tx, Images.Key(image))
		return Result{}
	case !exists && len(Images.List(tx, image.Namespace+"/")) >= maxImages(tx.cluster.Level):
		return refuse(CodeConflict, "namespace %q already has %d images: delete some", image.Namespace, maxImages(tx.cluster.Level))
	}
	if _, r := FindBlob(tx, image.Namespace, image.Blob); r.Code != OK {
		return r
	}
	if exists && old.Digest != image.Digest {
		rememberImage(tx, old)
	}
	image.ImportedAt = tx.Now()
	Images.Put(tx, image)
	return tx.RequireNamespace(image.Namespace)
})
