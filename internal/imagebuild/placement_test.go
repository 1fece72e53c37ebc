package imagebuild

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"

	"holdfast/internal/imagebuild/tree"
)

func fileOf(name string, content []byte) Files {
	return File(name, 0o644, io.NewSectionReader(bytes.NewReader(content), 0, int64(len(content))))
}

func gzipped(content []byte) []byte {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	w.Write(content)
	w.Close()
	return packed.Bytes()
}

func TestPlacement(t *testing.T) {
	dir := Files{Archive: archiveOf(func(visit visitor) error {
		visit(directory(".", owner{7, 7}, 0o700), nil)
		visit(&tar.Header{Typeflag: tar.TypeReg, Name: "../a", Uid: 7, Mode: 0o4600}, nil)
		return visit(&tar.Header{Typeflag: tar.TypeLink, Name: "b", Linkname: "a", Uid: 7, Mode: 0o4600}, nil)
	})}
	var plain bytes.Buffer
	dir.Archive(&plain)
	added := func(content []byte) Files {
		f := fileOf("f", content)
		f.Unpack = true
		return f
	}
	file := fileOf("f", []byte("text"))
	for _, c := range []struct {
		p       placement
		chmod   string
		sources []Files
		want    string
	}{
		{placement{}, "", nil, ""},
		{placement{}, "+x", []Files{file}, ".?:0:755 f:0:755+4"},
		{placement{name: "new"}, "4711", []Files{file}, ".?:0:711 new:0:4711+4"},
		{placement{name: "new"}, "", []Files{dir, file}, ".?:0:755 new?:0:755 new/a:7:4600 new/b=new/a:7:4600 new/f:0:644+4"},
		{placement{chown: true, owner: owner{5, 5}}, "go=rX", []Files{dir}, ".?:5:755 a:5:4644 b=a:5:4644"},
		{placement{name: "new", keepTop: true}, "", []Files{dir}, ".?:0:755 new?:0:755 new:7:700 new/a:7:4600 new/b=new/a:7:4600"},
		{placement{}, "+x", []Files{added(gzipped(plain.Bytes()))}, ".?:0:755 a:7:4600 b=a:7:4600"},
		{placement{}, "", []Files{added(bytes.Repeat([]byte("BZh"), 5000))}, ".?:0:755 f:0:644+15000"},
		{placement{}, "", []Files{added(nil)}, ".?:0:755 f:0:644"},
	} {
		c.p.chmod, _ = parseChmod(c.chmod)
		var got []string
		err := c.p.entries(t.Context(), c.sources)(func(h *tar.Header, content io.Reader) error {
			text := strings.TrimSuffix(h.Name+"="+h.Linkname, "=")
			if h.PAXRecords[tree.IfMissingRecord] != "" {
				text += "?"
			}
			text += fmt.Sprintf(":%d:%o", h.Uid, h.Mode)
			if h.Size > 0 {
				n, _ := io.Copy(io.Discard, content)
				text += fmt.Sprint("+", n)
			}
			got = append(got, text)
			return nil
		})
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("got %s (%v)\nwant %s", got, err, c.want)
		}
	}
}

func TestDownloadsNeedAnAllowedHost(t *testing.T) {
	allowed := []string{"A.test", "*.b.test", "c.test:8080", "[::1]:81"}
	for address, want := range map[string]bool{
		"https://a.test/x": true, "http://x.y.b.test": true, "http://c.test:8080": true, "http://[::1]:81": true,
		"http://a.test:8080": false, "http://b.test": false, "http://c.test": false, "http://a.test@d.test": false,
	} {
		if u, _ := url.Parse(address); mayReach(allowed, u) != want {
			t.Errorf("%s: want %v", address, want)
		}
	}
}
