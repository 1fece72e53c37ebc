package fsm

import (
	"cmp"
	"slices"
)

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
