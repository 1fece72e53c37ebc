package grade_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"holdfast/node"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/monitors/grade"
)

// accounted names the check that covers settings and node options without a bound, or
// says why they need none.
var accounted = map[string]string{
	"checks rate-general, rate-mcp and rate-files": "rate_limit.general rate_limit.mcp rate_limit.files",
	"check lifetimes":                             "sessions.access_token_ttl sessions.idle_timeout sessions.lifetime",
	"checks lockout, admin-mfa and cors":          "login.lockout_threshold mfa.required_roles http.cors_origins",
	"checks backup and content-backup":            "backup.interval backup.content",
	"check leavers":                               "sandbox.account_check_groups",
	"check previews":                              "previews.domain previews.embed_origins",
	"no valid value is over a week":               "previews.max_share",
	"check containers":                            "sandbox.account_containers namespaces",
	"check runtime":                               "sandbox.gvisor",
	"check node-options":                          "sandbox.paths sandbox.allow_missing sandbox.egress_allow sandbox.account_paths sandbox.account_homes sandbox.account_uids sandbox.account_gids",
	"check isolation runs with them":              "sandbox.root sandbox.etc sandbox.uid_base sandbox.uid_count cgroup",
	"checks sealed, certificates and canary":      "unseal_file tls.cert_file tls.key_file log.level log.file",
	"only exact HTTPS origins and URLs are valid": "login.passkey_origins mfa.sms",
	"the interface has the API's authorization":   "mcp.enabled e2b.enabled",
	"fetches obey the address rule":               "mcp.client_metadata_documents",
	"the upstream proxy is outside the cluster":   "sandbox.egress_proxy sandbox.egress_proxy_resolves sandbox.egress_no_proxy sandbox.egress_ca_file",
	"a short or exposed secret is refused":        "join.server_secret_file join.worker_secret_file",
	"it only observes":                            "network.cert_warning_days network.interval network.services network.timeout log.format log.max_mib log.keep",
	"it names the node, and grants nothing":       "data name listen advertise peers labels tls.names",
	"the policy says who may use them":            "credential_helpers sandbox.devices sandbox.cdi_dirs slurm.partitions",
	"the policy has already admitted that work":   "backup.restored_outputs",
	"workers get only what a server would send":   "storage.direct_reads",
	"it tunes availability":                       "drain stop_limit notice notice_drain idle_exit join.discovery join.ephemeral workers.pools workers.remove_after lease stall_limit voters stable replace_after raft.heartbeat raft.election raft.leader_lease",
	"it sets a capacity or a retention, and gives no access": "backup.keep backup.verify_interval egress.max_bytes egress.max_connections images.build_cache images.cache images.max_size " +
		"clock.grace jobs.max_unfinished storage.cache storage.grace storage.max_chunks storage.max_disk storage.quota storage.quotas storage.retention " +
		"cache_min_free cpu_millis memory_bytes reserved_memory_bytes output_bytes queue_bound finished_kept sandbox.warm_max sandbox.device_reserve",
}

func optionsOf(prefix string, config reflect.Type) (names []string) {
	for field := range config.Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); field.Type.Kind() == reflect.Struct && name != "" {
			names = append(names, optionsOf(name+".", field.Type)...)
		} else if name != "" && name != "-" {
			names = append(names, prefix+name)
		}
	}
	return names
}

func TestEverySettingHasACheckOrAReason(t *testing.T) {
	known, names := grade.Bounded(), optionsOf("", reflect.TypeFor[node.Config]())
	for _, list := range accounted {
		known = append(known, strings.Fields(list)...)
	}
	for _, d := range settings.All() {
		names = append(names, d.Name)
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			t.Errorf("%s: give it a bound in settings.go, or a check or reason in this file", name)
		}
	}
}
