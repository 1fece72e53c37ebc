package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/keyring"
	"holdfast/node/internal/pipeline"
	secretstore "holdfast/node/internal/secrets"
)

const (
	secretsPerPage   = 1000
	secretWriteTries = 16 // each conflict means that another write succeeded

	actionSystemSecrets = "change-system-secrets"

	// The invalid name is not quoted: it may be a value typed in the wrong place.
	secretNameRule = "is invalid: want 1 to 64 letters, digits, _, - and ., not starting with - or ."
)

func init() { addRoutes((*server).registerSecrets) }

func (s *server) registerSecrets() {
	reads := []string{client.CodeNotFound, client.CodeUnavailable, client.CodeStaleTooOld}
	writes := []string{client.CodeNotFound, client.CodeConflict, client.CodeUnavailable}
	s.pipe.Define(actionSystemSecrets, forAdmin)
	register(s, operation{
		id: "list-secrets", access: forViewer, namespaced: true, method: http.MethodGet, path: "/v1/secrets", tag: "secrets",
		summary: "List secrets, without their values", problems: reads,
		description: "Returns up to 1,000 secrets. For the next page, pass the response's next as after.",
	}, s.listSecrets)
	register(s, operation{
		id: "get-secret", access: forViewer, namespaced: true, method: http.MethodGet, path: "/v1/secrets/{name}", tag: "secrets",
		summary: "Get a secret's history, without its values", problems: reads,
		description: "Returns the secret's versions, age and use.",
	}, s.getSecret)
	register(s, operation{
		id: "set-secret", access: forOperator, namespaced: true, method: http.MethodPut, path: "/v1/secrets/{name}", tag: "secrets",
		summary: "Create a secret or add a version", mutation: true, maxBody: 128 << 10, body: client.SecretValue{}, problems: writes,
		description: "Takes the secret's content in value or value_base64.",
	}, s.setSecret)
	register(s, operation{
		id: "import-secrets", access: forOperator, namespaced: true, method: http.MethodPost, path: "/v1/secrets", tag: "secrets",
		summary: "Set many secrets, all or none", mutation: true, maxBody: 1 << 20, body: client.SecretImport{}, problems: writes,
		description: "Accepts up to 1,000 secrets and 512 KiB.",
	}, s.importSecrets)
	register(s, operation{
		id: "rollback-secret", access: forOperator, namespaced: true, method: http.MethodPost, path: "/v1/secrets/{name}/rollback", tag: "secrets",
		summary: "Restore an earlier value as a new version", mutation: true, maxBody: 1 << 10, body: client.SecretRollback{}, problems: writes,
		description: "Restores version, or the previous one if the body is {}.",
	}, s.rollbackSecret)
	register(s, operation{
		id: "delete-secret", access: forOperator, namespaced: true, method: http.MethodDelete, path: "/v1/secrets/{name}", tag: "secrets",
		summary: "Delete a secret and its history", mutation: true, status: http.StatusNoContent, problems: writes,
		description: "Queued tasks that need it will fail.",
	}, s.deleteSecret)
}

type secretListInput struct {
	ReadParams
	After string `query:"after" maxLength:"64" doc:"The previous page's next"`
}

type secretReadInput struct {
	ReadParams
	Name string `path:"name"`
}

type secretWriteInput struct {
	Keyed
	Name    string `path:"name"`
	RawBody []byte `contentType:"application/json"`
}

type secretDeleteInput struct {
	Keyed
	Name string `path:"name"`
}

func (s *server) secretInfo(secret fsm.StoredSecret) client.SecretInfo {
	current := secret.Current()
	age := client.Duration(max(0, s.cfg.Now().Sub(timeOf(current.SetAt))).Truncate(time.Second))
	binding := cmp.Or(current.Binding, &fsm.HostBinding{})
	return client.SecretInfo{
		Namespace: secret.Namespace, Name: secret.Name, Version: current.Version, UpdatedAt: timeOf(current.CreatedAt),
		Age: age, Overdue: age >= secretstore.MaxAge.Get(s.host.State), Uses: secret.Uses, LastUsedAt: optionalTime(secret.LastUsedAt),
		UsesToday: secret.UsesOn(s.cfg.Now().UnixNano()), Host: binding.Host, Fallback: binding.Fallback, DailyLimit: binding.DailyLimit,
	}
}

func findSecret(r fsm.Reader, namespace, name string) (fsm.StoredSecret, error) {
	secret, ok := fsm.Secrets.Get(r, fsm.SecretKey(namespace, name))
	if !ok {
		return secret, newProblem(client.CodeNotFound, "secret %.64q does not exist in namespace %q", name, namespace)
	}
	return secret, nil
}

func (s *server) listSecrets(ctx context.Context, c *call, in *secretListInput) (*reply[client.SecretList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list := client.SecretList{Secrets: []client.SecretInfo{}}
	for secret := range fsm.Secrets.Scan(s.host.State, fsm.SecretKey(c.Namespace, ""), fsm.SecretKey(c.Namespace, in.After)) {
		if len(list.Secrets) == secretsPerPage {
			list.Next = list.Secrets[secretsPerPage-1].Name
			break
		}
		list.Secrets = append(list.Secrets, s.secretInfo(secret))
	}
	return &reply[client.SecretList]{fresh, list}, nil
}

func (s *server) getSecret(ctx context.Context, c *call, in *secretReadInput) (*reply[client.SecretHistory], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	secret, err := findSecret(s.host.State, c.Namespace, in.Name)
	if err != nil {
		return nil, err
	}
	history := client.SecretHistory{SecretInfo: s.secretInfo(secret)}
	for _, v := range secret.Versions {
		history.Versions = append(history.Versions, client.SecretVersion{
			Version: v.Version, CreatedAt: timeOf(v.CreatedAt), CreatedBy: v.CreatedBy, RestoredFrom: v.RestoredFrom,
		})
	}
	return &reply[client.SecretHistory]{fresh, history}, nil
}

// mayChangeSecret validates a name, makes it the audit target and protects the
// cluster's own credentials.
func (s *server) mayChangeSecret(c *call, at, name string) error {
	if !isSecretName(name) {
		return invalidAt(at, secretNameRule)
	}
	c.target = fsm.SecretKey(c.Namespace, name)
	if strings.HasPrefix(name, secretstore.SystemPrefix) {
		return s.pipe.Check(c.Caller, actionSystemSecrets, pipeline.Resource{Kind: "secret", Name: c.target})
	}
	return nil
}

// secretChange is a new value, or a rollback if Value is nil.
type secretChange struct {
	Name    string
	Value   []byte
	Restore uint32

	Host       string
	Fallback   *string
	DailyLimit *uint64
}

func newSecretValue(at, name, text string, raw []byte) (secretChange, error) {
	change := secretChange{Name: name, Value: append([]byte(text), raw...)}
	if text != "" && len(raw) > 0 {
		return change, invalidAt(at, "cannot be combined with value_base64")
	}
	if n := len(change.Value); n == 0 || n > fsm.MaxSecretBytes {
		return change, invalidAt(at, "secret %s has %d bytes, want 1 to %d", name, n, fsm.MaxSecretBytes)
	}
	return change, nil
}

func (s *server) setSecret(ctx context.Context, c *call, in *secretWriteInput) (*reply[client.SecretInfo], error) {
	if err := s.mayChangeSecret(c, "path.name", in.Name); err != nil {
		return nil, err
	}
	var req client.SecretValue
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	change, err := newSecretValue("body.value", in.Name, req.Value, req.ValueBase64)
	if err != nil {
		return nil, err
	}
	change.Host, change.Fallback, change.DailyLimit = req.Host, req.Fallback, req.DailyLimit
	return s.changeSecret(ctx, c, in.Key, change)
}

func (s *server) rollbackSecret(ctx context.Context, c *call, in *secretWriteInput) (*reply[client.SecretInfo], error) {
	if err := s.mayChangeSecret(c, "path.name", in.Name); err != nil {
		return nil, err
	}
	var req client.SecretRollback
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	return s.changeSecret(ctx, c, in.Key, secretChange{Name: in.Name, Restore: req.Version})
}

func (s *server) importSecrets(ctx context.Context, c *call, in *bodyInput) (*reply[client.SecretList], error) {
	var req client.SecretImport
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if len(req.Secrets) == 0 {
		return nil, invalidAt("body.secrets", "is empty")
	}
	var changes []secretChange
	var names []string
	for i, x := range req.Secrets {
		at := fmt.Sprintf("body.secrets[%d].", i)
		if err := s.mayChangeSecret(c, at+"name", x.Name); err != nil {
			return nil, err
		}
		if slices.Contains(names, x.Name) {
			return nil, invalidAt(at+"name", "%q is a duplicate", x.Name)
		}
		change, err := newSecretValue(at+"value", x.Name, x.Value, x.ValueBase64)
		if err != nil {
			return nil, err
		}
		changes, names = append(changes, change), append(names, x.Name)
	}
	c.target = fmt.Sprintf("%d in %s: %.400s", len(names), c.Namespace, strings.Join(names, ","))
	return s.changeSecrets(ctx, c, in.Key, changes)
}

func (s *server) changeSecret(ctx context.Context, c *call, key string, change secretChange) (*reply[client.SecretInfo], error) {
	list, err := s.changeSecrets(ctx, c, key, []secretChange{change})
	if err != nil {
		return nil, err
	}
	return &reply[client.SecretInfo]{list.Freshness, list.Body.Secrets[0]}, nil
}

func (s *server) changeSecrets(ctx context.Context, c *call, key string, changes []secretChange) (*reply[client.SecretList], error) {
	index, err := s.proposeSecrets(ctx, c, key, changes)
	if err == nil {
		err = s.awaitOwnWrite(ctx, index)
	}
	if err != nil {
		return nil, err
	}
	out := &reply[client.SecretList]{Freshness: Freshness{Index: index}}
	for _, change := range changes {
		secret, err := findSecret(s.host.State, c.Namespace, change.Name)
		if err != nil {
			return nil, newProblem(client.CodeConflict, "secret %q was set, but has since been deleted", change.Name).withEffect(effectOK)
		}
		out.Body.Secrets = append(out.Body.Secrets, s.secretInfo(secret))
	}
	return out, nil
}

// proposeSecrets encrypts and commits, again if another write took a version number.
func (s *server) proposeSecrets(ctx context.Context, c *call, key string, changes []secretChange) (uint64, error) {
	// The ciphertext is random, so a retry is recognized by what was requested.
	id, err := s.changeID(c, key, []any{c.Namespace, changes})
	if err != nil {
		return 0, err
	}
	for try := 1; ; try++ {
		active, err := keyring.Feature.Of(s.host).Active(ctx)
		if err != nil {
			return 0, err
		}
		view, cmd := s.host.State.View(), fsm.PutSecrets{Namespace: c.Namespace}
		for _, change := range changes {
			write, err := change.encrypt(view, active, c.Namespace)
			if err != nil {
				return 0, err
			}
			cmd.Writes = append(cmd.Writes, write)
		}
		result, index, err := s.proposeAs(ctx, c, id, fsm.CmdPutSecrets, cmd)
		if result.Code != fsm.CodeExists || try == secretWriteTries {
			return index, err
		}
	}
}

func (change secretChange) encrypt(view fsm.View, key fsm.Key, namespace string) (write fsm.SecretWrite, err error) {
	if change.Value != nil {
		return change.nextVersion(view, key, namespace, change.Value)
	}
	secret, err := findSecret(view, namespace, change.Name)
	if err != nil {
		return write, err
	}
	current := secret.Current().Version
	old, ok := secret.Find(cmp.Or(change.Restore, current-1))
	switch {
	case !ok && current == 1:
		return write, newProblem(client.CodeNotFound, "secret %q has only version 1", secret.Name)
	case !ok:
		return write, newProblem(client.CodeNotFound, "secret %q has no version %d: choose from %d to %d", secret.Name, change.Restore, secret.Versions[0].Version, current)
	}
	value, err := secretstore.Open(view, secret, old)
	if err != nil {
		return write, err
	}
	if old.Binding != nil {
		change.Host = old.Binding.Host // a value never moves to another host
	}
	write, err = change.nextVersion(view, key, namespace, value)
	write.RestoredFrom = old.Version
	return write, err
}

func (s *server) deleteSecret(ctx context.Context, c *call, in *secretDeleteInput) (*emptyOutput, error) {
	if err := s.mayChangeSecret(c, "path.name", in.Name); err != nil {
		return nil, err
	}
	index, _, err := s.proposeChange(ctx, c, fsm.CmdDeleteSecret, in.Key, fsm.DeleteSecret{Namespace: c.Namespace, Name: in.Name})
	return &emptyOutput{Freshness{Index: index}}, err
}
