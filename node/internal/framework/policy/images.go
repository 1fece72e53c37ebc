package policy

import (
	"cmp"
	"strings"

	"github.com/cedar-policy/cedar-go"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
)

const typeRegistry cedar.EntityType = "Registry" // HOST[:PORT], or "imported"

// actionLogin on a registry lets a task's image be pulled with the servers' credential helper.
const actionLogin = "login"

var registryID = lazyregexp.New(`^([a-z0-9.-]*[a-z0-9]|\[[0-9a-f:]+\])(:[0-9]+)?$`)

// validRegistry refuses spellings that no normalized image name has.
func validRegistry(id string) bool {
	return registryID.MatchString(id) && !strings.HasSuffix(id, ":443") && id != "index.docker.io" && id != "registry-1.docker.io"
}

func (r *rules) refusedImage(who cedar.Entity, spec *fsm.Spec) []client.ProblemField {
	if spec.Image == nil {
		return nil
	}
	at, why := "image", r.refuses(who, "use", uid(typeRegistry, spec.Image.Registry))
	if name := spec.Image.Secret; why == "" && name != "" {
		secret := uid(typeSecret, fsm.SecretKey(spec.Shape.Namespace, name))
		at, why = "image_secret", cmp.Or(r.refuses(who, "use", uid(typeGrant, "secrets")), r.refuses(who, "use", secret))
	}
	if why == "" && spec.Image.Helper {
		why = r.refuses(who, actionLogin, uid(typeRegistry, spec.Image.Registry))
	}
	if why == "" {
		return nil
	}
	return []client.ProblemField{{Location: at, Message: why}}
}
