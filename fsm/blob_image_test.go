package fsm

import (
	"fmt"
	"testing"
)

func TestFormerImagesAreBoundedAndForgotten(t *testing.T) {
	r := newLatestRig(t, Limits{})
	image := ImportedImage{Namespace: DefaultNamespace, Name: "app", Owner: "ann", Blob: r.putChunk(DefaultNamespace, "a", 1)}
	for i := range maxFormerDigests + 2 {
		image.Digest = fmt.Sprint(i)
		r.ok(CmdSetImage, SetImage{Image: image})
	}
	image.Blob = ""
	r.ok(CmdSetImage, SetImage{Image: image})
	former, _ := FormerImages.Get(r.s, Images.Key(image))
	if len(former.Digests) != maxFormerDigests || former.Digests[0] != "2" {
		t.Errorf("it remembers %v", former.Digests)
	}
	for _, c := range []struct {
		owner string
		want  Code
	}{{"bob", CodeConflict}, {"ann", OK}, {"ann", CodeNotFound}} {
		if got := r.do(CmdForgetImage, ForgetImage{Namespace: DefaultNamespace, Name: "app", Owner: c.owner}); got.Code != c.want {
			t.Errorf("%s: got %+v, want %v", c.owner, got, c.want)
		}
	}
}
