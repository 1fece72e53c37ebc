package savefile

import (
	"archive/tar"
	"path"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client/blob"
	"holdfast/internal/safetar"
)

// Format says what a save may hold. Unpack reads all formats.
type Format uint8

const (
	// Format3 is that of the saves of 0.3.0. It has the times of regular files in whole seconds,
	// and no setuid bits, attributes or FIFOs. It is written only to compare a working copy
	// with such a save.
	Format3 Format = iota
	// Format4 has those, and every time in nanoseconds.
	Format4
)

const (
	// SystemPrefix starts the names of a save's entries from outside /work.
	SystemPrefix = systemDir + "/root/"
	// WorkDir is the name of /work in a layer.
	WorkDir = "work"
	// HomeDir is the saved home of a workspace that is not writable.
	HomeDir = "/home/user"

	systemDir = ".holdfast-system"
	// escapedName stands for the user's own /work/.holdfast-system.
	escapedName = systemDir + "/work"
	// rootOnlyName is an empty file at the start of a save with Layers.RootOnly.
	rootOnlyName = systemDir + "/root-only"

	opaqueAttr   = "trusted.overlay.opaque"
	redirectAttr = "trusted.overlay.redirect"

	pageBytes  = 4096
	blockBytes = 512 // of a tar, and of st_blocks

)

// The PAX records of a save, besides the standard ones.
const (
	attrRecord = "SCHILY.xattr." // followed by the attribute's name
	// A time of zero means none, unless this record has the value epochComment.
	commentRecord = "comment"
	epochComment  = "mtime=0"
)

// A PAX record's name cannot hold "=". These escapes are those of GNU tar.
var (
	escapeAttr   = strings.NewReplacer("%", "%25", "=", "%3D")
	unescapeAttr = strings.NewReplacer("%25", "%", "%3D", "=")
)

// isUserAttr excludes the attributes that overlayfs or the kernel would act on.
func isUserAttr(name string) bool {
	return strings.HasPrefix(name, "user.") && !strings.HasPrefix(name, "user.overlay.")
}

func isSystem(name string) bool { return strings.HasPrefix(name, SystemPrefix) }

// isTop reports whether a name is /work or the root, which saves have no entry for.
func isTop(name string) bool { return name == "." || name+"/" == SystemPrefix }

// isMarker reports whether a name is that of a whiteout or an opaque directory's marker.
func isMarker(name string) bool {
	return isSystem(name) && strings.HasPrefix(path.Base(name), safetar.WhiteoutPrefix)
}

// layerPath returns where an entry of a save lies in a layer, or "" if it has no place there.
func layerPath(name string) string {
	if rest, system := strings.CutPrefix(name, SystemPrefix); system {
		if blob.Within(rest, WorkDir) {
			return ""
		}
		return rest
	}
	switch {
	case blob.Within(name, escapedName):
		return WorkDir + "/" + systemDir + name[len(escapedName):]
	case name == "." || blob.Within(name, systemDir):
		return ""
	}
	return WorkDir + "/" + name
}

// metadata is what a save keeps of a file, besides its name and content.
type metadata struct {
	mode     uint32 // permissions, with the setuid, setgid and sticky bits
	uid, gid int
	modTime  time.Time // zero if the save has none
	attrs    map[string]string
}

func metadataOf(h *tar.Header) metadata {
	m := metadata{mode: uint32(h.Mode & 0o7777), uid: h.Uid, gid: h.Gid}
	if !h.ModTime.Equal(time.Unix(0, 0)) || h.PAXRecords[commentRecord] == epochComment {
		m.modTime = h.ModTime
	}
	for record, value := range h.PAXRecords {
		name, ok := strings.CutPrefix(record, attrRecord)
		if !ok || !isUserAttr(name) {
			continue
		}
		if m.attrs == nil {
			m.attrs = map[string]string{}
		}
		m.attrs[unescapeAttr.Replace(name)] = value
	}
	return m
}

// addTo puts the metadata into a header of Format4.
func (m metadata) addTo(h *tar.Header) {
	h.Format = tar.FormatPAX
	h.Mode = int64(m.mode)
	h.Uid = m.uid
	h.Gid = m.gid
	h.ModTime = m.modTime
	h.PAXRecords = map[string]string{}
	if m.modTime.Equal(time.Unix(0, 0)) {
		h.PAXRecords[commentRecord] = epochComment
	}
	for name, value := range m.attrs {
		h.PAXRecords[attrRecord+escapeAttr.Replace(name)] = value
	}
}

// fileStat is the part of unix.Stat_t that a walk keeps.
type fileStat struct {
	mode, uid, gid, links uint32
	inode                 uint64
	size, blocks          int64
	modified, changed     unix.Timespec
}

func fileStatOf(st *unix.Stat_t) fileStat {
	return fileStat{
		mode: st.Mode, uid: st.Uid, gid: st.Gid, links: uint32(st.Nlink), inode: st.Ino,
		size: st.Size, blocks: st.Blocks, modified: st.Mtim, changed: st.Ctim,
	}
}

func (s *fileStat) isSparse() bool { return s.size-s.blocks*blockBytes >= pageBytes }

func (s *fileStat) metadata() metadata {
	return metadata{mode: s.mode & 0o7777, uid: int(s.uid), gid: int(s.gid), modTime: time.Unix(s.modified.Unix())}
}
