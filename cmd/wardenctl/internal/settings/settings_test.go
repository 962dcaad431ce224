package settings

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/internal/state/quota"
)

// kinds has each table with its record, and the fields of the record that are no settings.
var kinds = map[string]struct {
	table      Table
	record     proto.Message
	noSettings string
}{
	"zone":      {append(Table{Protect}, Zone...), &api.Zone{}, "id meta name"},
	"allowance": {Allowance, &api.ProtectedService{}, "name"},
	"issuer":    {Issuer, &api.OIDCIssuer{}, "name wants_groups"},
	"operator":  {Operator, &api.Operator{}, "id meta name keys spent_id_tokens wide_oidc_bindings"},
	"cluster": {Cluster, &api.Cluster{}, `id meta oidc_issuers apply_version restore spent_id_tokens brake_released_ns
		root_cert issuing_cert sealed_root_key sealed_issuing_key issuing_generation leaf_ttl_changed_ns distrusted_issuers old_issuers
		root_place root_kms sealed_root_kms sealed_next_key issuing_csr issuing_exposed cross_cert distrusted_keys old_roots old_root_keys
		root_rotation past_keys root_chain root_crl cross_crl force_rotate_base api_ca_cert sealed_api_ca_key workload_ca
		unlock_recipient unlock_key_id unlock_shares shares_dropped_ns keyset keyset_generation rotated_index lock_generation
		dek_generation dek_changed_ns recovered_generation tunnel_epoch sealed_audit_key audit_keys audit_epoch
		company_ca.issuers company_ca.request.csr company_ca.request.sealed_key company_ca.request.limits.excluded_domains`},
}

// An apply replaces a zone and an issuer as a whole, so it would reset a setting without a row.
func TestTableCoversEveryField(t *testing.T) {
	for name, kind := range kinds {
		listed := strings.Fields(kind.noSettings)
		for _, r := range kind.table {
			listed = append(listed, r.field)
		}
		var fields []string
		var walk func(prefix string, m protoreflect.MessageDescriptor)
		walk = func(prefix string, m protoreflect.MessageDescriptor) {
			for i := range m.Fields().Len() {
				f := m.Fields().Get(i)
				if path := prefix + string(f.Name()); f.Message() != nil && !slices.Contains(listed, path) {
					walk(path+".", f.Message())
				} else {
					fields = append(fields, path)
				}
			}
		}
		walk("", kind.record.ProtoReflect().Descriptor())
		if missing := Without(fields, listed); len(missing) > 0 || len(listed) != len(fields) {
			t.Errorf("%s: want each field once, in a row or in noSettings; missing %q, unknown %q", name, missing, Without(listed, fields))
		}
	}
}

// read returns the record for a text such as "image a b; exec forbid".
func read(kind, text string) (proto.Message, error) {
	record := blank(kinds[kind].record)
	for setting := range strings.SplitSeq(text, ";") {
		if words := strings.Fields(setting); len(words) > 0 {
			if err := kinds[kind].table.Row(words[0]).Set(record, words[1:]); err != nil {
				return nil, err
			}
		}
	}
	return record, nil
}

func mustRead(t *testing.T, kind, text string) proto.Message {
	t.Helper()
	record, err := read(kind, text)
	if err != nil {
		t.Fatalf("read(%s, %q) = %v", kind, text, err)
	}
	return record
}

func TestExportHasOneSpellingAndNoDefaults(t *testing.T) {
	for _, c := range [][3]string{
		{"cluster", "cert-expiry 2160h; placement-strategy SPREAD; data-path-port 0", ""},
		{"cluster", "default-quota cpus=none stored=1024m tasks=default", ""},
		{"cluster", "cert-expiry 90m; default-quota tasks=none; autolock TRUE", "1h30m tasks=none true"},
		{"zone", "confinement Ordinary; image nginx *; log-forward None; offline-limit 0s; quota tasks=default; exec ALLOW", ""},
		{"zone", "cap-add cap_net_admin KILL kill; image nginx; port-range 80,82 81", "KILL NET_ADMIN docker.io/library/nginx 80-82"},
		{"zone", "quota memory=1.5g cpus=500m stored=1025", "cpus=0.5 memory=1536m stored=1025b"},
		{"issuer", "ttl 15m; email-proof optional", ""},
		{"issuer", "client-id c; ttl 15m; scope b,a", "c a b 15m optional"},
		{"operator", "grant Viewer:b,a viewer:a admin; oidc Corp:sub=1,groups=g", "admin viewer:a viewer:b corp:groups=g,sub=1"},
	} {
		var texts []string
		for _, r := range kinds[c[0]].table {
			texts = append(texts, r.Export(mustRead(t, c[0], c[1]))...)
		}
		if got := strings.Join(texts, " "); got != c[2] {
			t.Errorf("Export(%s) = %q, want %q", c[1], got, c[2])
		}
	}
}

func TestSetRefusesBadValuesAndQuotesNoSecret(t *testing.T) {
	for kind, texts := range map[string][]string{
		"cluster": {"cert-expiry 1s", "audit-retention 1d", "identity-ttl 31d", "dispatcher-heartbeat 2h", "data-path-port 80",
			"identity-issuer https://u:hunter2@h", "backup-recipient hunter2", "default-addr-pool 10"},
		"zone": {"exec yes", "exec allow forbid", "cap-add FLY", "cap-drop ALL RESET", "image nginx:1", "bind-mount var", "quota cpu=1",
			"offline-limit 1ms", "egress-add example.org", "log-forward tcp://u:hunter2@h", "log-destination tcp://u:hunter2@h"},
		"allowance": {"cap-add FLY", "bind-mount var"},
		"issuer":    {"issuer https://u:hunter2@h", "ttl 13h", "keys hunter2", "public-secret hunter2"},
		"operator":  {"grant king", "grant deployer", "grant deployer:", "grant admin:prod", "oidc corp:ref=main", "subject alice"},
	} {
		for _, text := range texts {
			if _, err := read(kind, text); err == nil || strings.Contains(err.Error()+warden.HintOf(err), "hunter2") {
				t.Errorf("Set(%s) = %v, want an error without the secret", text, err)
			}
		}
	}
}

func TestNumbersSurviveAnExport(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		unit := rapid.SampledFrom([]int64{1, 1e9, 60e9, 3600e9}).Draw(t, "unit")
		want := &api.Zone{OfflineLimitNs: rapid.Int64Range(3600e9, 1<<62).Draw(t, "limit") / unit * unit,
			Quotas: rapid.MapOf(rapid.SampledFrom(quota.Names), rapid.Int64Range(quota.None, quota.LimitMax)).Draw(t, "quotas")}
		got := &api.Zone{}
		for _, r := range Zone {
			if err := r.Set(got, r.Export(want)); err != nil {
				t.Fatal(err)
			}
		}
		if !proto.Equal(got, want) {
			t.Fatalf("Set(Export(%v)) = %v", want, got)
		}
	})
}

func TestClusterUpdateReturnsToDefaults(t *testing.T) {
	was := mustRead(t, "cluster", "cert-expiry 1d; auto-unlock allow; identity-issuer https://h; default-quota cpus=1; autolock true")
	got := ClusterUpdate(NewCluster(), DiffCluster(was.(*api.Cluster), NewCluster(), func(string) bool { return true }))
	want := &api.UpdateClusterRequest{LeafTtlNs: int64(warden.LeafTTLDefault), AutoUnlock: new(false), IdentityIssuer: new(""),
		DefaultQuotas: &api.QuotaChange{Set: map[string]int64{"cpus": quota.None}}}
	if !proto.Equal(got, want) {
		t.Errorf("ClusterUpdate = %v, want %v", got, want)
	}
}

func TestIssuerKeepsItsKeys(t *testing.T) {
	was := &api.OIDCIssuer{Name: "corp", Url: "https://h", ClientId: "c", Keys: []byte("hunter2"), PublicSecret: "hunter2",
		EmailProof: api.EmailProof_EMAIL_PROOF_REQUIRED}
	file := &api.OIDCIssuer{Name: "corp"}
	for _, r := range Issuer {
		if err := r.Set(file, r.Export(was)); err != nil {
			t.Fatal(err)
		}
	}
	if changes := DiffIssuer(was, file); len(changes) > 0 || strings.Contains(fmt.Sprint(file), "hunter2") {
		t.Errorf("the export is %v, with the changes %v; want only fingerprints, and no changes", file, changes)
	}
	for _, is := range []*api.OIDCIssuer{file, {Name: "corp", Url: "https://h", ClientId: "c"}} {
		if got, err := IssuerUpdate(was, is); !proto.Equal(got, was) {
			t.Errorf("IssuerUpdate(%v) = %v, %v, want %v", is, got, err, was)
		}
	}
	const want = "--client-id c --email-proof required --keys FILE --public-secret TEXT"
	if _, err := IssuerUpdate(nil, file); !strings.Contains(warden.HintOf(err), want) {
		t.Errorf("IssuerUpdate of a missing issuer = %v, with the hint %q; want %q", err, warden.HintOf(err), want)
	}
}
