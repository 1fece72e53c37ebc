package e2e

import (
	"archive/tar"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
)

const (
	octets = "application/octet-stream"
	form   = "application/x-www-form-urlencoded"
	ndjson = "application/x-ndjson"
)

// routeCases has at least one case for every route. They run in order, and some use what earlier ones have made.
func routeCases(f *routeFixture) []routeCase {
	return slices.Concat(storageCases(f), workspaceCases(f), adapterCases(f), taskCases(f), jobCases(f), accountCases(), clusterCases(), endingCases(f))
}

// repeated joins copies of an element of a JSON list.
func repeated(element string, count int) string {
	return strings.Repeat(element+",", count-1) + element
}

// refused returns a case for each of some actions, for which a tenant can get no further than a status.
func refused(status int, body, actions string) (cases []routeCase) {
	for action := range strings.FieldsSeq(actions) {
		cases = append(cases, routeCase{action: action, body: body, status: status, count: 8})
	}
	return cases
}

// plain returns a case for each of some actions that take no body, and whose parameters do not change their cost.
func plain(on, actions string) (cases []routeCase) {
	for action := range strings.FieldsSeq(actions) {
		cases = append(cases, routeCase{action: action, on: on})
	}
	return cases
}

func taskCases(f *routeFixture) []routeCase {
	large, ids := asJSON(largeSpec()), `{"ids":`+asJSON(f.largeTasks)+`}`
	listing := func(prefix string) string {
		spec := parked()
		spec.Inputs = []client.Input{{URL: "s3://lab/" + prefix}}
		return asJSON(spec)
	}
	return []routeCase{
		{action: "submit-task", body: large},
		{action: "submit-task", body: listing("large-page/")},
		{action: "submit-task", body: listing("empty-entries/"), status: http.StatusUnprocessableEntity},
		{action: "check-bucket", body: `{"url":"s3://lab/empty-entries/"}`},
		{action: "submit-batch", body: `{"tasks":[` + repeated(asJSON(parked()), 1000) + `]}`, count: 8},
		// Each {} fills a struct before it is found to be invalid.
		{action: "submit-batch", body: `{"tasks":[` + repeated(`{"inputs":[`+repeated("{}", 1024)+`]}`, 100) + `]}`, status: http.StatusUnprocessableEntity},
		{action: "submit-batch", body: `{"tasks":[` + repeated(`{"inputs":[`+repeated("{}", 1024)+`]}`, 600) + `]}`, status: http.StatusRequestEntityTooLarge},
		{action: "submit-stream", body: strings.Repeat(large+"\n", 8), media: ndjson, count: 24},
		{action: "list-tasks", query: "spec=true&limit=1000"},
		{action: "wait-tasks", body: ids},
		{action: "get-task", on: f.largeTasks[0], count: manyRequests},
		{action: "wait-task", on: f.largeTasks[0], count: manyRequests},
		{action: "update-task", on: f.running, body: `{"timeout":"2h"}`},
		{action: "exec-task", on: f.running, body: `{"command":["head","-c","2000000","/dev/zero"]}`},
		{action: "connect-task-port", on: f.running + " 3000", body: "x", media: octets, status: http.StatusConflict}, // it relays as connect-port does
		{action: "get-output", on: f.finished, count: manyRequests},
		{action: "get-files", on: f.finished},
		{action: "cancel-tasks", body: ids},
		{action: "kill-tasks", body: ids},
	}
}

func jobCases(f *routeFixture) []routeCase {
	million := fmt.Sprintf(`{"reuse":%q,"steps":[{"command":["true"],"array":"1-1000000%%1","constraints":[{"key":"none","op":"exists"}]}]}`, f.arrayJob)
	lines := `{"steps":[{"command":["true"],"max_parallel":1,"constraints":[{"key":"none","op":"exists"}],"lines":[` + repeated(`"line"`, 1_000_000) + `]}]}`
	emptyInputs := `{"steps":[{"command":["true"],"items":[` + repeated(`{"inputs":[`+repeated("{}", 64)+`]}`, 40_000) + `]}]}`
	jobFile := func(text string) string {
		return fmt.Sprintf(`{"name":"job.yaml","content_base64":%q}`, base64.StdEncoding.EncodeToString([]byte(text)))
	}
	aliases := "steps:\n- &s {command: [a], inputs: [" + repeated("{}", 600) + "]}\n" + strings.Repeat("- *s\n", 99)
	return slices.Concat([]routeCase{
		{action: "preview-job", body: million},
		{action: "preview-job", body: lines},
		{action: "preview-job", body: `{"steps":[{"command":["true"],"each_object":"s3://lab/large-page/"}]}`},
		{action: "preview-job", body: emptyInputs, status: http.StatusRequestEntityTooLarge},
		{action: "run-schedule", on: "wide", count: 4},
		{action: "submit-job", body: million, count: 24},
		{action: "submit-job", body: asJSON(wideJob())},
		{action: "decode-job-file", body: jobFile(aliases)},
		{action: "decode-job-file", body: jobFile("steps: [{lines: [" + repeated("a", 500_000) + "]}]"), status: http.StatusUnprocessableEntity},
		{action: "list-jobs", query: "limit=1000"},
		{action: "get-job", on: f.wideJob, count: manyRequests},
		{action: "wait-job", on: f.wideJob, query: "timeout=1ms", count: manyRequests},
		{action: "list-job-tasks", on: f.arrayJob, query: "logs=true"},
		{action: "get-job-usage", on: f.arrayJob, query: "timeline=true"},
		{action: "list-job-records"},
		{action: "list-partitions", count: manyRequests},
		{action: "cancel-job-tasks", on: f.arrayJob, body: `{"indexes":"1"}`},
		{action: "requeue-job-tasks", on: f.arrayJob, body: `{"tasks":[` + repeated(`"t999999999"`, 9999) + `]}`, status: http.StatusConflict},
		{action: "update-job", on: f.wideJob, body: `{"timeout":"2h"}`},
		{action: "cancel-job", on: f.wideJob},
		{action: "retry-job", on: f.wideJob},
		{action: "rerun-job", on: f.arrayJob, body: `{"all":true}`},
		{action: "create-schedule", body: `{"name":"s#","cron":"0 0 1 1 *","job":` + asJSON(wideJob()) + `}`, count: 24},
		{action: "create-schedule", body: `{"name":"lines-#","cron":"0 0 1 1 *","job":` + lines + `}`},
		{action: "update-schedule", on: "wide", body: `{"job":` + asJSON(wideJob()) + `}`},
		{action: "get-schedule", on: "wide", count: manyRequests},
	}, plain("wide", "list-schedules pause-schedule resume-schedule"))
}

func workspaceCases(f *routeFixture) []routeCase {
	labels := map[string]string{}
	for i := range 50 {
		labels[fmt.Sprint("label-", i)] = strings.Repeat("x", 200)
	}
	template := `{"name":"t#","spec":{"env":{"A":"` + strings.Repeat("x", 30_000) + `"}}}`
	process := "dev " + f.process
	return slices.Concat([]routeCase{
		{action: "exec-workspace", on: "dev", body: `{"command":["head","-c","2000000","/dev/zero"]}`},
		{action: "read-workspace-file", on: "dev", query: "path=large", count: manyRequests},
		{action: "read-workspace-file", on: "dev", query: "path=.&archive=true"},
		{action: "write-workspace-file", on: "dev", query: "path=written", body: strings.Repeat("x", 1<<20), media: octets},
		{action: "list-workspace-files", on: "dev", query: "path=many&depth=64", count: 16},
		{action: "stat-workspace-file", on: "dev", query: "path=large"},
		{action: "watch-workspace-files", on: "dev", query: "path=.&recursive=true"},
		{action: "make-workspace-directory", on: "dev", body: `{"path":"d#"}`},
		{action: "move-workspace-file", on: "dev", body: `{"path":"d#","to":"e#"}`},
		{action: "remove-workspace-file", on: "dev", body: `{"path":"many","recursive":true}`},
		{action: "change-workspace-hosts", on: "dev", body: asJSON(client.WorkspaceHostsChange{Add: []string{f.bucketHost}})},
		{action: "fetch-through-workspace", on: "dev", body: `{"url":"http://` + f.bucketHost + `/lab/?prefix=large-page/"}`},
		{action: "connect-port", on: "dev 3000", body: "x", media: octets},
		{action: "preview-port", on: "dev 3000", body: "{}"},
		{action: "start-process", on: "dev", body: `{"command":["head","-c","1000000","/dev/zero"]}`},
		{action: "attach-process", on: process, count: manyRequests},
		{action: "write-process-input", on: process, body: asJSON(client.ExecInput{Stdin: make([]byte, 700_000)})},
		{action: "signal-process", on: process, body: `{"signal":"CONT"}`},
		{action: "get-process", on: process},
		{action: "update-workspace", on: "dev", body: `{"ttl":"2h"}`},
		{action: "create-workspace-save", on: "dev", body: `{"name":"save-#"}`},
		{action: "use-workspace-save", on: "kept", status: http.StatusConflict}, // with a build's save, it sets a time
		{action: "get-workspace-image", on: "dev", status: http.StatusConflict}, // with an image, it is that image's configuration
		{action: "commit-workspace", on: "dev", body: `{"name":"image-#"}`, status: http.StatusConflict},
		{action: "create-workspace", body: `{"name":"w#","spec":{"constraints":[{"key":"none","op":"exists"}]},"labels":` + asJSON(labels) + `}`},
		{action: "transfer-workspace", on: "parked", body: asJSON(client.WorkspaceTransfer{Owner: f.principal})},
		{action: "restore-workspace", on: "parked", body: "x", media: octets, status: http.StatusForbidden}, // it needs a cluster-wide role
		{action: "create-template", body: template, count: 100},
		{action: "list-templates", count: 100},
	}, plain("dev", "get-workspace wait-workspace list-workspaces list-workspace-saves get-workspace-hosts list-processes revoke-previews save-workspace"))
}

// archiveOfLongNames returns a tar that fits in one chunk, and whose listing is about as long.
func archiveOfLongNames() string {
	var archive strings.Builder
	w := tar.NewWriter(&archive)
	for i := range 1000 {
		_ = w.WriteHeader(&tar.Header{Name: strings.Repeat("directory/", 100) + fmt.Sprint(i), Mode: 0o644}) // in memory, and valid
	}
	_ = w.Close()
	return archive.String()
}

func storageCases(f *routeFixture) []routeCase {
	var chunks []blob.Chunk
	for i := range blob.MaxChunks {
		chunks = append(chunks, blob.ChunkOf(fmt.Append(nil, i)))
	}
	var secrets []client.Secret
	for i := range 1000 {
		secrets = append(secrets, client.Secret{Name: fmt.Sprint("s", i), Value: strings.Repeat("x", 200)})
	}
	archive := archiveOfLongNames()
	archiveDigest := blob.ChunkOf([]byte(archive)).Digest
	stored := blob.ChunkOf([]byte(f.chunk))
	var smallBlobs []client.Blob
	var putSmall []routeCase
	for i := range client.MaxBlobListBytes / client.MaxSmallBlobBytes {
		content := strings.Repeat(fmt.Sprint(i), client.MaxSmallBlobBytes)
		digest := blob.ChunkOf([]byte(content)).Digest
		smallBlobs = append(smallBlobs, client.Blob{Digest: digest, Size: client.MaxSmallBlobBytes})
		putSmall = append(putSmall, routeCase{action: "put-blob", on: digest, body: content, media: octets, count: 1})
	}
	files := map[string]string{}
	for i := range 1000 {
		files[fmt.Sprint(i)] = stored.Digest
	}
	return slices.Concat(putSmall, []routeCase{
		{action: "start-upload", body: asJSON(client.UploadRequest{Blobs: []client.ChunkList{{Chunks: chunks}}})},
		{action: "put-blob", on: stored.Digest, body: f.chunk, media: octets},
		{action: "compose-blob", body: asJSON(client.ChunkList{Chunks: slices.Repeat([]blob.Chunk{stored}, 1000)})},
		{action: "get-blob", on: stored.Digest, count: manyRequests},
		{action: "put-blob", on: archiveDigest, body: archive, media: octets, count: 1},
		{action: "list-blob-entries", on: archiveDigest, count: manyRequests},
		{action: "read-blobs", body: asJSON(client.BlobList{Blobs: smallBlobs}), count: manyRequests},
		{action: "list-outputs", query: "tasks=" + repeated(f.finished, 500)},
		{action: "import-image", body: asJSON(client.ImageImport{Name: "image", Files: files}), status: http.StatusUnprocessableEntity},
		{action: "create-volume", body: `{"name":"v#"}`},
		{action: "write-volume", on: "v#", query: "path=file", body: f.chunk, media: octets},
		{action: "edit-volume", on: "data", body: `{"op":"mkdir","path":"d#"}`},
		{action: "read-volume", on: "data", query: "path=.&archive=true"},
		{action: "list-volume-files", on: "data", query: "path=.&depth=2048"},
		{action: "update-volume", on: "data", body: `{"limit_bytes":1073741824}`},
		{action: "restore-volume", on: "data", body: `{"version":1}`},
		{action: "import-secrets", body: asJSON(client.SecretImport{Secrets: secrets}), count: 8},
		{action: "set-secret", on: "s0", body: asJSON(client.SecretValue{Value: strings.Repeat("x", 16<<10)})},
		{action: "rollback-secret", on: "s0", body: `{}`},
		{action: "stop-secret-leavers", body: `{"names":[` + repeated(`"s0"`, 1000) + `]}`, count: 8},
		{action: "list-owned", count: 8},
		{action: "stop-owned", body: `{"owner":"user:nobody"}`, count: 8},
		{action: "list-secrets", count: manyRequests},
		{action: "get-secret", on: "s0"},
		{action: "list-command-events", query: "limit=1000", count: manyRequests},
		{action: "list-lifecycle-events", query: "limit=1000", count: manyRequests},
	}, plain("data", "get-storage list-images list-volumes get-volume get-volume-history get-usage-report get-queue"))
}

// adapterCases are the routes that call other routes.
func adapterCases(f *routeFixture) []routeCase {
	call := func(meta string) string {
		return `{"jsonrpc":"2.0","id":1,"method":"ping","params":{"_meta":{"a":[` + meta + `]}}}`
	}
	padded := func(start string) string { return start + strings.Repeat(" ", 4_000_000) + "}" }
	watched := url.Values{"path": slices.Repeat([]string{"/v1/tasks?spec=true&limit=10"}, 12)}
	return []routeCase{
		{action: "use-mcp", body: call(repeated("{}", 50_000))},
		{action: "relay-mcp", body: call(`"` + strings.Repeat("x", 4_000_000) + `"`)},
		{action: "relay-mcp", body: call(repeated("{}", 1_300_000)), status: http.StatusRequestEntityTooLarge},
		{action: "watch", query: watched.Encode()},
		{action: "e2b-get", on: "templates", count: 100},
		{action: "e2b-post", on: "volumes", body: padded(`{"name":"e2b-#"`)},
		{action: "e2b-put", on: "volumecontent/data/file", query: "path=/written&force=true", body: f.chunk, media: octets},
		{action: "e2b-patch", on: "volumecontent/data/path", query: "path=/written", body: padded(`{"mode":420`)},
		{action: "e2b-delete", on: "volumecontent/data/path", query: "path=/written"},
	}
}

// accountCases are the routes about callers and their credentials, and those that are open to everybody.
func accountCases() []routeCase {
	long := strings.Repeat("x", 200)
	return slices.Concat([]routeCase{
		{action: "login", body: `{"username":"user-#","password":"` + long + `"}`, status: http.StatusUnauthorized, count: 32},
		{action: "get-openapi", count: manyRequests},
		{action: "get-openapi-yaml", count: manyRequests},
		{action: "submit-authorization", body: "a=" + long, media: form, status: http.StatusBadRequest},
		{action: "redeem-grant", body: "grant_type=authorization_code&code=" + long, media: form, status: http.StatusBadRequest},
		{action: "create-token", body: `{"role":"viewer","namespace":"greedy"}`},
		{action: "list-held-work"},
		{action: "release-held-work", body: `{"name":"t#"}`, status: http.StatusNotFound}, // only a restore holds work
		{action: "get-settled", status: http.StatusServiceUnavailable},                    // one voter is too few
		{action: "can-i", on: "submit-task"},
		{action: "register-client", body: `{"client_name":"c#","redirect_uris":["http://127.0.0.1:1/"]}`},
	},
		plain("", `get-health get-ready get-mcp-health get-oauth-metadata get-mcp-metadata list-providers
			whoami list-permissions list-actions list-namespaces list-names list-personal-tokens list-sessions
			list-tokens list-bindings list-roles get-usage`),
		// These take at most 16 KiB, and need a session or the secret of an earlier step.
		refused(http.StatusBadRequest, `{"`+strings.Repeat("x", 16_000)+`":1}`, `get-invitation accept-invitation start-assertion send-mfa-code verify-mfa
			start-oauth finish-oauth refresh-session confirm-mfa start-enrollment change-password step-up`),
		refused(http.StatusBadRequest, "", "start-authorization resume-authorization"),
		refused(http.StatusUnprocessableEntity, "{}", "logout remove-mfa renew-mfa-recovery start-step-up create-personal-token"),
		// These change one row, whatever they name.
		refused(http.StatusUnprocessableEntity, "{}", "bind-role unbind-role"),
		refused(http.StatusNotFound, "{}", "revoke-session confirm-personal-token revoke-personal-token revoke-token rotate-token"),
		refused(http.StatusNotFound, `{"ttl":"1h"}`, "renew-token"),
	)
}

// clusterCases are the routes that need a cluster-wide role, which no tenant has.
func clusterCases() []routeCase {
	return refused(http.StatusForbidden, "{}", `
		list-refused-identities admit-identity
		invite-user list-users create-user delete-user update-user list-leftovers stop-user-leftovers revoke-user-access transfer-owned
		create-role delete-role update-role check-cluster-bucket
		create-namespace delete-namespace set-namespace-quota list-host-keys pin-host-key forget-host-key
		list-nodes remove-node get-node cordon-node declare-dead-node drain-node forget-node-gvisor check-node-removal
		list-alerts test-alerts save-backup get-backup-chunk restore-chunk complete-backup find-missing-chunks
		list-lacking restore-things put-missing-chunk
		get-cluster get-activity get-clock accept-clock-gap reset-clock get-demand get-integrity transfer-leadership list-events get-network
		get-policy set-policy diff-policy list-policy-history rollback-policy
		list-settings change-settings diff-settings list-settings-history rollback-settings save-snapshot restore-snapshot preview-restore
		take-over
		get-ca retire-ca rotate-ca get-seal get-keyring rotate-keyring list-grades run-grade get-grade get-metrics`)
}

// endingCases take away what the others need.
func endingCases(f *routeFixture) []routeCase {
	return []routeCase{
		{action: "cancel-task", on: f.running},
		{action: "delete-job", on: f.cancelledJob},
		{action: "delete-schedule", on: "wide"},
		{action: "fork-workspace", on: "dev", body: `{"name":"fork-#"}`, count: 8},
		{action: "stop-workspace", on: "dev"},
		{action: "start-workspace", on: "dev", body: "{}"},
		{action: "delete-workspace", on: "w#"},
		{action: "delete-workspace-save", on: "kept"},
		{action: "delete-template", on: "t#"},
		{action: "discard-volume-changes", on: "data"},
		{action: "delete-volume", on: "v#"},
		{action: "delete-image", on: "image", status: http.StatusNotFound},
		{action: "delete-secret", on: "s#"},
		{action: "prune-storage", body: `{"older_than":"1h"}`},
		{action: "rotate-own-token", body: `{"overlap":"1h"}`},
	}
}
