package secretapi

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
	"holdfast/internal/bucket"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/lib/outbound"
	"holdfast/node/internal/security/owners"
	secretstore "holdfast/node/internal/security/secrets"
	"holdfast/node/internal/storage/urlinput"
	"holdfast/node/internal/work/handover"
	"holdfast/node/internal/work/taskspec"
)

const (
	secretsPerPage   = 1000
	secretWriteTries = 16 // each conflict means that another write succeeded

	actionSystemSecrets = "change-system-secrets"
	actionBindRole      = "bind-instance-role"
)

func (s *Routes) registerSecrets(server *core.Server) {
	reads := []string{client.CodeNotFound, client.CodeUnavailable, client.CodeStaleTooOld}
	writes := []string{client.CodeNotFound, client.CodeConflict, client.CodeUnavailable}
	server.DefineAction(core.Operation{ID: actionSystemSecrets, Access: core.ForAdmin, Summary: "Change the secrets whose names start with system."})
	server.DefineAction(core.Operation{ID: actionBindRole, Access: core.ForAdmin, Summary: "Let a namespace use a bucket with the servers' own role"})
	core.Register(server, core.Operation{
		ID: "list-secrets", Access: core.ForViewer, Namespaced: true, Method: http.MethodGet, Path: "/v1/secrets", Tag: "secrets",
		Summary: "List secrets, without their values", Problems: reads,
		Description: "Returns up to 1,000 secrets. For the next page, pass the response's next as after.",
	}, s.listSecrets)
	core.Register(server, core.Operation{
		ID: "get-secret", Access: core.ForViewer, Namespaced: true, Method: http.MethodGet, Path: "/v1/secrets/{name}", Tag: "secrets",
		Summary: "Get a secret's history, without its values", Problems: reads,
		Description: "Returns the secret's versions, age and use, and the work that matters if it is replaced.",
	}, s.getSecret)
	core.Register(server, core.Operation{
		ID: "set-secret", Access: core.ForOperator, Namespaced: true, Method: http.MethodPut, Path: "/v1/secrets/{name}", Tag: "secrets",
		Summary: "Create a secret or add a version", Mutation: true, MaxBody: 128 << 10, Body: client.SecretValue{}, Problems: writes,
		Description: "Takes the secret's content in value or value_base64.",
	}, s.setSecret)
	core.Register(server, core.Operation{
		ID: "import-secrets", Access: core.ForOperator, Namespaced: true, Method: http.MethodPost, Path: "/v1/secrets", Tag: "secrets",
		Summary: "Set many secrets, all or none", Mutation: true, MaxBody: 1 << 20, Body: client.SecretImport{}, Problems: writes,
		Description: "Accepts up to 1,000 secrets and 512 KiB.",
	}, s.importSecrets)
	core.Register(server, core.Operation{
		ID: "rollback-secret", Access: core.ForOperator, Namespaced: true, Method: http.MethodPost, Path: "/v1/secrets/{name}/rollback", Tag: "secrets",
		Summary: "Restore an earlier value as a new version", Mutation: true, MaxBody: 1 << 10, Body: client.SecretRollback{}, Problems: writes,
		Description: "Restores version, or the previous one if the body is {}.",
	}, s.rollbackSecret)
	core.Register(server, core.Operation{
		ID: "delete-secret", Access: core.ForOperator, Namespaced: true, Method: http.MethodDelete, Path: "/v1/secrets/{name}", Tag: "secrets",
		Summary: "Delete a secret and its history", Mutation: true, Status: http.StatusNoContent, Problems: writes,
		Description: "Queued tasks that need it will fail.",
	}, s.deleteSecret)
}

type secretListInput struct {
	core.ReadParams
	After string `query:"after" maxLength:"64" doc:"The previous page's next"`
}

type secretReadInput struct {
	core.ReadParams
	Name string `path:"name"`
}

type secretWriteInput struct {
	core.Keyed
	Name    string `path:"name"`
	RawBody []byte `contentType:"application/json"`
}

type secretDeleteInput struct {
	core.Keyed
	Name string `path:"name"`
}

func (s *Routes) secretInfo(secret fsm.StoredSecret) client.SecretInfo {
	current := secret.Current()
	age := client.Duration(max(0, s.now().Sub(display.Time(current.SetAt))).Truncate(time.Second))
	binding := cmp.Or(current.Binding, &fsm.HostBinding{})
	return client.SecretInfo{
		Namespace: secret.Namespace, Name: secret.Name, Version: current.Version, UpdatedAt: display.Time(current.CreatedAt),
		Age: age, Overdue: age >= secretstore.MaxAge.Get(s.state), Uses: secret.Uses, LastUsedAt: display.OptionalTime(secret.LastUsedAt),
		UsesToday: secret.UsesOn(s.now().UnixNano()), Host: binding.Host, Fallback: binding.Fallback, DailyLimit: binding.DailyLimit,
		S3Endpoint: binding.S3Endpoint, S3Region: binding.S3Region, S3Encryption: binding.S3Encryption, S3KMSKey: binding.S3KMSKey,
	}
}

func findSecret(r fsm.Reader, namespace, name string) (fsm.StoredSecret, error) {
	secret, ok := fsm.Secrets.Get(r, fsm.SecretKey(namespace, name))
	if !ok {
		return secret, problem.New(client.CodeNotFound, "secret %.64q does not exist in namespace %q", name, namespace)
	}
	return secret, nil
}

func (s *Routes) listSecrets(ctx context.Context, c *core.Call, in *secretListInput) (*core.Reply[client.SecretList], error) {
	fresh, err := s.Barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list := client.SecretList{Secrets: []client.SecretInfo{}}
	for secret := range fsm.Secrets.Scan(s.state, fsm.SecretKey(c.Namespace, ""), fsm.SecretKey(c.Namespace, in.After)) {
		if len(list.Secrets) == secretsPerPage {
			list.Next = list.Secrets[secretsPerPage-1].Name
			break
		}
		list.Secrets = append(list.Secrets, s.secretInfo(secret))
	}
	return &core.Reply[client.SecretList]{Freshness: fresh, Body: list}, nil
}

func (s *Routes) getSecret(ctx context.Context, c *core.Call, in *secretReadInput) (*core.Reply[client.SecretHistory], error) {
	fresh, err := s.Barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	secret, err := findSecret(s.state, c.Namespace, in.Name)
	if err != nil {
		return nil, err
	}
	history := client.SecretHistory{SecretInfo: s.secretInfo(secret)}
	history.Work = handover.SecretWork(s.host, c.Caller, []string{secret.Name})
	for _, v := range secret.Versions {
		history.Versions = append(history.Versions, client.SecretVersion{
			Version: v.Version, CreatedAt: display.Time(v.CreatedAt), CreatedBy: v.CreatedBy, RestoredFrom: v.RestoredFrom,
		})
	}
	return &core.Reply[client.SecretHistory]{Freshness: fresh, Body: history}, nil
}

// mayChangeSecret validates a name, makes it the audit target and protects the
// cluster's own credentials.
func (s *Routes) mayChangeSecret(c *core.Call, at, name string) error {
	if !taskspec.IsSecretName(name) {
		return problem.InvalidAt(at, taskspec.SecretNameRule)
	}
	c.Target = fsm.SecretKey(c.Namespace, name)
	if strings.HasPrefix(name, secretstore.SystemPrefix) {
		return s.pipe.Check(c.Caller, actionSystemSecrets, pipeline.Resource{Kind: "secret", Name: c.Target})
	}
	return nil
}

func (s *Routes) mayBindRole(c *core.Call, name string) error {
	return s.pipe.Check(c.Caller, actionBindRole, pipeline.Resource{Kind: "secret", Name: fsm.SecretKey(c.Namespace, name)})
}

// secretChange is a new value, or a rollback if Value is nil.
type secretChange struct {
	Name    string
	Value   []byte
	Restore uint32

	Host       string
	Fallback   *string
	DailyLimit *uint64

	S3Endpoint, S3Region, S3Encryption, S3KMSKey string `json:",omitempty"`

	mayBindRole func() error // asked once the value is known, which for a rollback is late
}

func newSecretValue(at, name, text string, raw []byte) (secretChange, error) {
	change := secretChange{Name: name, Value: append([]byte(text), raw...)}
	if text != "" && len(raw) > 0 {
		return change, problem.InvalidAt(at, "cannot be combined with value_base64")
	}
	if n := len(change.Value); n == 0 || n > fsm.MaxSecretBytes {
		return change, problem.InvalidAt(at, "secret %s has %d bytes, want 1 to %d", name, n, fsm.MaxSecretBytes)
	}
	return change, nil
}

func (s *Routes) setSecret(ctx context.Context, c *core.Call, in *secretWriteInput) (*core.Reply[client.SecretInfo], error) {
	if err := s.mayChangeSecret(c, "path.name", in.Name); err != nil {
		return nil, err
	}
	var req client.SecretValue
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	change, err := newSecretValue("body.value", in.Name, req.Value, req.ValueBase64)
	if err != nil {
		return nil, err
	}
	change.Host, change.Fallback, change.DailyLimit = req.Host, req.Fallback, req.DailyLimit
	change.S3Endpoint, change.S3Region = req.S3Endpoint, req.S3Region
	change.S3Encryption, change.S3KMSKey = req.S3Encryption, req.S3KMSKey
	return s.changeSecret(ctx, c, in.Key, change)
}

func (s *Routes) rollbackSecret(ctx context.Context, c *core.Call, in *secretWriteInput) (*core.Reply[client.SecretInfo], error) {
	if err := s.mayChangeSecret(c, "path.name", in.Name); err != nil {
		return nil, err
	}
	var req client.SecretRollback
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	return s.changeSecret(ctx, c, in.Key, secretChange{Name: in.Name, Restore: req.Version})
}

func (s *Routes) importSecrets(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.SecretList], error) {
	var req client.SecretImport
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if len(req.Secrets) == 0 {
		return nil, problem.InvalidAt("body.secrets", "is empty")
	}
	var changes []secretChange
	var names []string
	for i, x := range req.Secrets {
		at := fmt.Sprintf("body.secrets[%d].", i)
		if err := s.mayChangeSecret(c, at+"name", x.Name); err != nil {
			return nil, err
		}
		if slices.Contains(names, x.Name) {
			return nil, problem.InvalidAt(at+"name", "%q is a duplicate", x.Name)
		}
		change, err := newSecretValue(at+"value", x.Name, x.Value, x.ValueBase64)
		if err != nil {
			return nil, err
		}
		changes, names = append(changes, change), append(names, x.Name)
	}
	c.Target = fmt.Sprintf("%d in %s: %.400s", len(names), c.Namespace, strings.Join(names, ","))
	return s.changeSecrets(ctx, c, in.Key, changes)
}

func (s *Routes) changeSecret(ctx context.Context, c *core.Call, key string, change secretChange) (*core.Reply[client.SecretInfo], error) {
	list, err := s.changeSecrets(ctx, c, key, []secretChange{change})
	if err != nil {
		return nil, err
	}
	info := list.Body.Secrets[0]
	info.Work = list.Body.Work
	return &core.Reply[client.SecretInfo]{Freshness: list.Freshness, Body: info}, nil
}

func (s *Routes) changeSecrets(ctx context.Context, c *core.Call, key string, changes []secretChange) (*core.Reply[client.SecretList], error) {
	index, err := s.proposeSecrets(ctx, c, key, changes)
	if err == nil {
		err = s.AwaitOwnWrite(ctx, index)
	}
	if err != nil {
		return nil, err
	}
	out := &core.Reply[client.SecretList]{Freshness: core.Freshness{Index: index}}
	for _, change := range changes {
		secret, err := findSecret(s.state, c.Namespace, change.Name)
		if err != nil {
			return nil, problem.New(client.CodeConflict, "secret %q was set, but has since been deleted", change.Name).WithEffect(problem.EffectOK)
		}
		out.Body.Secrets = append(out.Body.Secrets, s.secretInfo(secret))
	}
	out.Body.Work = handover.SecretWork(s.host, c.Caller, namesOf(changes))
	return out, nil
}

func namesOf(changes []secretChange) (names []string) {
	for _, change := range changes {
		names = append(names, change.Name)
	}
	return names
}

// proposeSecrets encrypts and commits, again if another write took a version number.
func (s *Routes) proposeSecrets(ctx context.Context, c *core.Call, key string, changes []secretChange) (uint64, error) {
	// The ciphertext is random, so a retry is recognized by what was requested.
	id, err := s.ChangeID(c, key, []any{c.Namespace, changes})
	if err != nil {
		return 0, err
	}
	for try := 1; ; try++ {
		active, err := s.keyring.Active(ctx)
		if err != nil {
			return 0, err
		}
		if err := s.Refresh(ctx); err != nil { // a right may just have been taken away through another node
			return 0, err
		}
		view, cmd := s.state.View(), fsm.PutSecrets{Namespace: c.Namespace}
		cmd.Readers = owners.NewRights(s.host).Readers(c.Namespace, namesOf(changes))
		for _, change := range changes {
			change.mayBindRole = func() error { return s.mayBindRole(c, change.Name) }
			write, err := change.encrypt(view, active, c.Namespace)
			if err != nil {
				return 0, err
			}
			cmd.Writes = append(cmd.Writes, write)
		}
		result, index, err := s.ProposeAs(ctx, c, id, fsm.CmdPutSecrets, cmd)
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
		return write, problem.New(client.CodeNotFound, "secret %q has only version 1", secret.Name)
	case !ok:
		return write, problem.New(client.CodeNotFound, "secret %q has no version %d: choose from %d to %d", secret.Name, change.Restore, secret.Versions[0].Version, current)
	}
	value, err := secretstore.Open(view, secret, old)
	if err != nil {
		return write, err
	}
	if b := old.Binding; b != nil && b.S3Endpoint != "" { // a value never moves to another host
		change.S3Endpoint, change.S3Region = b.S3Endpoint, b.S3Region
		change.S3Encryption, change.S3KMSKey = b.S3Encryption, b.S3KMSKey
	} else if b != nil {
		change.Host = b.Host
	}
	write, err = change.nextVersion(view, key, namespace, value)
	write.RestoredFrom = old.Version
	return write, err
}

func (s *Routes) deleteSecret(ctx context.Context, c *core.Call, in *secretDeleteInput) (*core.EmptyOutput, error) {
	if err := s.mayChangeSecret(c, "path.name", in.Name); err != nil {
		return nil, err
	}
	index, _, err := s.ProposeChange(ctx, c, fsm.CmdDeleteSecret, in.Key, fsm.DeleteSecret{Namespace: c.Namespace, Name: in.Name})
	return &core.EmptyOutput{Freshness: core.Freshness{Index: index}}, err
}

// binding returns the host binding of a new version. What the change omits is
// inherited, so no write makes a bound secret readable.
func (change secretChange) binding(view fsm.View, namespace string, value []byte) (*fsm.HostBinding, error) {
	secret, _ := fsm.Secrets.Get(view, fsm.SecretKey(namespace, change.Name))
	b := *cmp.Or(secret.Current().Binding, &fsm.HostBinding{})
	if change.S3Endpoint+change.S3Region+change.S3Encryption+change.S3KMSKey != "" || b.S3Endpoint != "" && change.Host == "" {
		return change.bucketBinding(b, value)
	}
	b.S3Endpoint, b.S3Region, b.S3Encryption, b.S3KMSKey = "", "", "", ""
	if change.Host != "" {
		target, err := outbound.ParseTarget(change.Host, 443)
		if err != nil {
			return nil, problem.InvalidAt("body.host", "%v", err)
		}
		if b.Host != target.String() {
			b.Host, b.Fallback = target.String(), ""
		}
	}
	b.Fallback, b.DailyLimit = *cmp.Or(change.Fallback, &b.Fallback), *cmp.Or(change.DailyLimit, &b.DailyLimit)
	switch text := string(value); {
	case b == fsm.HostBinding{}:
		return nil, nil
	case b.Host == "":
		return nil, problem.InvalidAt("body.host", "is required with a fallback or a daily limit")
	case strings.HasPrefix(change.Name, secretstore.SystemPrefix):
		return nil, problem.InvalidAt("body.host", "tasks cannot use %q: the name is reserved for the cluster", change.Name)
	// Hosts echo other bytes in too many encodings to redact.
	case strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) || text != strings.TrimSpace(text):
		return nil, problem.InvalidAt("body.value", "secret %s is sent in HTTP headers: want one line of ASCII, without surrounding spaces or a byte order mark", change.Name)
	case change.Fallback != nil && b.Fallback != "":
		if _, ok := secretstore.BoundTo(view, namespace, b.Fallback, b.Host); !ok || b.Fallback == change.Name {
			return nil, problem.InvalidAt("body.fallback", "want the name of another secret that is bound to %s", b.Host)
		}
	}
	return &b, nil
}

// bucketBinding is binding for the key of a bucket. A new endpoint inherits neither the region nor the encryption.
func (change secretChange) bucketBinding(old fsm.HostBinding, value []byte) (*fsm.HostBinding, error) {
	if change.Host != "" || change.Fallback != nil || change.DailyLimit != nil {
		return nil, problem.InvalidAt("body.s3_endpoint", "the key of a bucket cannot have a host, a fallback or a daily limit")
	}
	endpoint, region := change.S3Endpoint, change.S3Region
	if endpoint == "" {
		endpoint, region = old.S3Endpoint, cmp.Or(region, old.S3Region)
	}
	b, err := urlinput.Bind(change.Name, endpoint, region, value)
	if err != nil {
		return nil, problem.New(client.CodeInvalid, "%v", err)
	}
	b.S3Encryption, b.S3KMSKey = change.S3Encryption, change.S3KMSKey
	if change.S3Encryption == "none" {
		b.S3Encryption = ""
	} else if b.S3Endpoint == old.S3Endpoint && change.S3Encryption == "" {
		b.S3Encryption, b.S3KMSKey = old.S3Encryption, cmp.Or(change.S3KMSKey, old.S3KMSKey)
	}
	if err := bucket.CheckEncryption(b.S3Encryption, b.S3KMSKey); err != nil {
		return nil, problem.InvalidAt("body.s3_encryption", "%v", err)
	}
	if urlinput.IsRole(value) {
		return b, change.mayBindRole()
	}
	return b, nil
}

// nextVersion encrypts a value and gives it its binding.
func (change secretChange) nextVersion(view fsm.View, key fsm.Key, namespace string, value []byte) (fsm.SecretWrite, error) {
	write, err := secretstore.NextVersion(view, key, namespace, change.Name, value)
	if err == nil {
		write.Binding, err = change.binding(view, namespace, value)
	}
	return write, err
}
