package dockerspec

import (
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"math/big"
	"reflect"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/proto"

	"warden/api"
)

func swarmBody[T any](t *testing.T, text string) *T {
	t.Helper()
	body := new(T)
	if err := json.Unmarshal([]byte(text), body); err != nil {
		t.Fatal(err)
	}
	return body
}

func refusedNames(all Findings) string {
	var names []string
	for _, f := range all {
		names = append(names, f.Field)
	}
	return strings.Join(names, " ")
}

func TestParseInit(t *testing.T) {
	for body, want := range map[string]*api.InitRequest{
		// The docker command and docker-py send these two without any option.
		`{"ListenAddr":"0.0.0.0:2377","Spec":{"Labels":null,"Raft":{"ElectionTick":0,"HeartbeatTick":0},"EncryptionConfig":{"AutoLockManagers":false}},"Availability":"","DefaultAddrPool":[],"SubnetSize":24}`: {},
		`{"AdvertiseAddr":null,"ListenAddr":"0.0.0.0:2377","DefaultAddrPool":null,"SubnetSize":null,"ForceNewCluster":false,"Spec":null}`:                                                                       {},

		`{"ListenAddr":"eth0:2377","Availability":"active"}`:      {Listen: "eth0:2377", Availability: api.Availability_AVAILABILITY_ACTIVE},
		`{"DefaultAddrPool":["10.20.0.1/16"],"SubnetSize":24}`:    {AddressPools: []string{"10.20.0.0/16"}, AddressMaskLength: 24},
		`{"SubnetSize":25,"DataPathPort":7777}`:                   {AddressMaskLength: 25, DataPathPort: 7777},
		`{"Spec":{"EncryptionConfig":{"AutoLockManagers":true}}}`: {Autolock: true},
	} {
		if got, findings := ParseInit(swarmBody[swarm.InitRequest](t, body)); !proto.Equal(got, want) || len(findings) > 0 {
			t.Errorf("ParseInit(%s) = %v, %v; want %v", body, got, findings, want)
		}
	}
	_, findings := ParseInit(swarmBody[swarm.InitRequest](t, `{"ForceNewCluster":true,"DataPathAddr":"eth1","Availability":"on","DefaultAddrPool":[""],"Spec":{"Raft":{"KeepOldSnapshots":1}}}`))
	if got, want := refusedNames(findings), "Spec.Raft.KeepOldSnapshots DataPathAddr ForceNewCluster Availability DefaultAddrPool[0]"; got != want {
		t.Errorf("ParseInit refuses %q, want %q", got, want)
	}
}

func TestParseJoin(t *testing.T) {
	got, findings := ParseJoin(&swarm.JoinRequest{ListenAddr: "0.0.0.0:2377", JoinToken: "token\r\n", RemoteAddrs: []string{"m1"}})
	if want := (&api.LocalJoinRequest{Token: "token", Addresses: []string{"m1"}}); !proto.Equal(got, want) || len(findings) > 0 {
		t.Errorf("ParseJoin = %v, %v; want %v", got, findings, want)
	}
	_, findings = ParseJoin(&swarm.JoinRequest{JoinToken: NoToken, RemoteAddrs: []string{"WDNTKN-1-misplaced"}})
	if text := findings.Err("").Error(); refusedNames(findings) != "JoinToken RemoteAddrs[0]" || strings.Contains(text, "misplaced") ||
		!strings.Contains(text, "TOKEN=$(docker swarm join-token --rotate -q worker)") {
		t.Errorf("ParseJoin(no token) = %s", text)
	}
}

// A spec that is empty or posted back changes nothing. A higher ForceRotate rotates the root unless
// it is offline, and unsupported settings are refused by name.
func TestParseSwarm(t *testing.T) {
	c := &api.Cluster{Autolock: true, LeafTtlNs: 1e15, OldRootKeys: make([]byte, 64)}
	shown, _ := json.Marshal(FormatSwarmSpec(c))
	for _, body := range []string{string(shown), `{}`, `{"CAConfig":{"ForceRotate":1},"TaskDefaults":{"LogDriver":{}}}`} {
		if update, rotate, findings := ParseSwarm(swarmBody[SwarmSpec](t, body), c); update != nil || rotate != nil || len(findings) > 0 {
			t.Errorf("ParseSwarm(%s) = %v, %v, %v; want no change", body, update, rotate, findings)
		}
	}
	rotation := swarmBody[SwarmSpec](t, `{"CAConfig":{"ForceRotate":3}}`)
	if _, rotate, findings := ParseSwarm(rotation, c); rotate == nil || len(findings) > 0 {
		t.Errorf("ParseSwarm(a higher ForceRotate) = %v, %v; want a rotation", rotate, findings)
	}
	c.RootPlace = api.RootPlace_ROOT_PLACE_FILE
	if _, _, findings := ParseSwarm(rotation, c); refusedNames(findings) != "CAConfig.ForceRotate" {
		t.Errorf("ParseSwarm(a rotation of an offline root) = %v, want a refusal", findings)
	}
	for field, body := range map[string]string{
		"Name":   `{"Name":"prod"}`,
		"Labels": `{"Labels":{"a":"b"}}`,
		"Orchestration.TaskHistoryRetentionLimit": `{"Orchestration":{"TaskHistoryRetentionLimit":0}}`,
		"Raft.SnapshotInterval":                   `{"Raft":{"SnapshotInterval":10000}}`,
		"Raft.LogEntriesForSlowFollowers":         `{"Raft":{"LogEntriesForSlowFollowers":500}}`,
		"Raft.ElectionTick":                       `{"Raft":{"ElectionTick":3}}`,
		"Raft.HeartbeatTick":                      `{"Raft":{"HeartbeatTick":3}}`,
		"CAConfig.ExternalCAs":                    `{"CAConfig":{"ExternalCAs":[null]}}`,
		"CAConfig.SigningCACert":                  `{"CAConfig":{"SigningCACert":"c"}}`,
		"CAConfig.SigningCAKey":                   `{"CAConfig":{"SigningCACert":"c","SigningCAKey":"k"}}`,
		"TaskDefaults.LogDriver":                  `{"TaskDefaults":{"LogDriver":{"Name":"syslog"}}}`,
	} {
		if _, _, findings := ParseSwarm(swarmBody[SwarmSpec](t, body), c); refusedNames(findings) != field {
			t.Errorf("ParseSwarm(%s) = %v, want a refusal of %s", body, findings, field)
		}
	}
}

func TestTrustFollowsARotation(t *testing.T) {
	// A self-signed certificate stands in for an issuing CA and for its leaves.
	issuer := func(name string) []byte {
		public, key, _ := ed25519.GenerateKey(nil)
		cert := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, SubjectKeyId: []byte(name), AuthorityKeyId: []byte(name)}
		der, err := x509.CreateCertificate(nil, cert, cert, public, key)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	old, next := issuer("old"), issuer("next")
	before := &api.Cluster{RootCert: []byte("old root"), IssuingCert: old, IssuingGeneration: 1}
	during := &api.Cluster{RootCert: []byte("next root"), IssuingCert: next, IssuingGeneration: 2,
		OldRoots: []*api.OldRoot{{Cert: before.RootCert, IssuingCert: old}}, RootRotation: &api.RootRotation{Generation: 2}}
	narrowed := &api.Cluster{RootCert: during.RootCert, IssuingCert: next}
	for name, c := range map[string]struct {
		node       *api.Node
		seen, want *api.Cluster
	}{
		"an old leaf":                   {&api.Node{Leaf: old, LeafGeneration: 1}, during, before},
		"a leaf that is not installed":  {&api.Node{Leaf: next, LeafGeneration: 2, NextKeyHash: []byte{1}}, during, before},
		"a new leaf":                    {&api.Node{Leaf: next, LeafGeneration: 2}, during, during},
		"a new leaf in a narrowed view": {&api.Node{Leaf: next, LeafGeneration: 2}, narrowed, during},
	} {
		got, want := FormatNode(c.node, nil, TrustOf(c.seen)).Description.TLSInfo, FormatSwarm(c.want).TLSInfo
		if !reflect.DeepEqual(got, want) || got.TrustRoot == "" {
			t.Errorf("TLSInfo(%s) = %q, want %q", name, got, want)
		}
	}
}
