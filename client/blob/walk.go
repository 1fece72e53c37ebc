package blob

import (
	"archive/tar"
	"io/fs"
	"os"
)

// Walk visits what Pack would store, for a place that has no links. Each name of a file counts
// as a regular file, also a symbolic link to one. from is the path in root that has its content.
// Walk reads no content, and ignores MaxBytes and FollowLinks.
func Walk(root *os.Root, o PackOptions, visit func(h *tar.Header, from string) error) error {
	o.MaxBytes, o.FollowLinks = 0, false
	p := packer{PackOptions: o, root: root, visit: visit}
	return p.walk()
}

func (p *packer) visitFile(h *tar.Header, from string, info fs.FileInfo) error {
	h.Typeflag, h.Linkname = tar.TypeReg, ""
	h.Size, h.Mode = info.Size(), int64(info.Mode().Perm())
	if p.Times {
		h.ModTime = info.ModTime()
	}
	return p.visit(h, from)
}

// visitOther is for a directory or a symbolic link.
func (p *packer) visitOther(h *tar.Header) error {
	if h.Typeflag != tar.TypeSymlink {
		return p.visit(h, "")
	}
	target, inside := p.resolve(h.Name)
	info, err := p.root.Lstat(target)
	if inside && err == nil && info.Mode().IsRegular() {
		return p.visitFile(h, target, info)
	}
	return p.visit(h, "")
}
