package fsm

import (
	"cmp"
	"slices"
)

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
	Key:  func(i ImportedImage) string { return i.Namespace + "/" + i.Name },
	Refs: func(i ImportedImage, scan *RefScan) { scan.Blob(i.Namespace, i.Blob) },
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

const (
	// Beyond these, the oldest are forgotten.
	maxFormerImages  = 5000 // per namespace
	maxFormerDigests = 16   // per name
)

// FormerImage is a name whose imported image was deleted or replaced. It must not be sought in a
// registry, which would learn a private name and could serve a stranger's image under it.
type FormerImage struct {
	Namespace string   `cbor:"1,keyasint"`
	Name      string   `cbor:"2,keyasint"`
	Digests   []string `cbor:"3,keyasint,omitempty"` // the latest last
	Owner     string   `cbor:"4,keyasint,omitempty"`
	RemovedAt int64    `cbor:"5,keyasint,omitempty"`
}

// MayLackDigests reports whether the name may have had more digests than it lists.
func (i FormerImage) MayLackDigests() bool { return len(i.Digests) == maxFormerDigests }

// FormerImages has the same keys as Images.
var FormerImages = DefineTable(Table[FormerImage]{
	Name: "former_images", Section: 127, Level: formerImagesLevel, Backup: BackupMerge, Namespaced: true,
	Key: func(i FormerImage) string { return i.Namespace + "/" + i.Name },
})

func rememberImage(tx *Tx, old ImportedImage) {
	if tx.cluster.Level < formerImagesLevel {
		return
	}
	former, known := FormerImages.Get(tx, Images.Key(old))
	if !known {
		if all := FormerImages.List(tx, old.Namespace+"/"); len(all) >= maxFormerImages {
			oldest := slices.MinFunc(all, func(a, b FormerImage) int { return cmp.Compare(a.RemovedAt, b.RemovedAt) })
			FormerImages.Delete(tx, FormerImages.Key(oldest))
		}
	}
	digests := slices.DeleteFunc(slices.Clone(former.Digests), func(digest string) bool { return digest == old.Digest })
	digests = append(digests, old.Digest)
	digests = digests[max(0, len(digests)-maxFormerDigests):]
	FormerImages.Put(tx, FormerImage{Namespace: old.Namespace, Name: old.Name, Digests: digests, Owner: old.Owner, RemovedAt: tx.Now()})
}

// ForgetImage gives a name back to its registry, and deletes its imported image if there is one.
type ForgetImage struct {
	Namespace string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
	Owner     string `cbor:"3,keyasint,omitempty"` // if set, the name's last image must be this principal's
}

// CmdForgetImage applies a ForgetImage.
var CmdForgetImage = DefineCommand(127, "forget_image", formerImagesLevel, func(tx *Tx, c *ForgetImage) Result {
	key := c.Namespace + "/" + c.Name
	image, exists := Images.Get(tx, key)
	former, existed := FormerImages.Get(tx, key)
	if !exists && !existed {
		return refuse(CodeNotFound, "namespace %q has no imported image %s, and remembers none", c.Namespace, c.Name)
	}
	if owner := cmp.Or(image.Owner, former.Owner); c.Owner != "" && c.Owner != owner {
		return refuse(CodeConflict, "image %s was imported by %s: only they or an operator can give up its name", c.Name, owner)
	}
	Images.Delete(tx, key)
	FormerImages.Delete(tx, key)
	return Result{}
})
