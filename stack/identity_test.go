package stack

import (
	"testing"

	"warden/api"
)

// The identity keys of x-warden change only what they name, and omitted keys keep their values. A
// DNS name that the zone does not allow and the signal KILL are refused.
func TestIdentityKeys(t *testing.T) {
	w := newWorld(t)
	file := func(keys string) string { return "services: {a: {image: registry.test/a, x-warden: {" + keys + "}}}" }
	for keys, want := range map[string]string{
		"identity_dns: a.example.org":    "[wrong-zone] zone default does not allow the DNS name a.example.org in identities",
		"identity_files: {signal: KILL}": "[invalid] the identity's signal is SIGKILL, which no program can handle",
	} {
		same(t, "the problems", problemsOf(w.plan(file(keys), Options{})), "1 services.a.x-warden "+want)
	}
	if _, err := w.client.UpdateZone(t.Context(), &api.UpdateZoneRequest{Reference: "default", IdentityDnsAdd: []string{"*.example.org"},
		AudiencesAdd: []string{"vault"}}); err != nil {
		t.Fatal(err)
	}
	w.deploy(file(""), Options{})
	const keeps, updates = "", "update service app_a (new tasks); "
	for _, step := range [][2]string{
		{"identity_files: {}, identity_dns: []", keeps},
		{"identity: true", updates + "identity: is added"},
		{"identity_dns: [A.Example.org.]", updates + "identity.dns_names: + a.example.org"},
		{"identity_audiences: [vault]", updates + "identity.audiences: + vault"},
		{"identity_files: {uid: 0, mode: 0440}", updates + "identity.uid: is added: 0; identity.mode: 0 -> 0440"},
		{"identity: true", keeps},
		{"", keeps}, // The docker command sends this spec.
		{"identity_files: {signal: hup}", updates + `identity.uid: is removed; identity.mode: 0440 -> 0; identity.signal: "" -> SIGHUP`},
		{"identity_audiences: []", updates + "identity.audiences: - vault"},
		{"identity: false, identity_files: {uid: 1}", updates + "identity: is removed"},
		{"identity_files: {gid: 7}", updates + "identity: is added: gid=7"},
	} {
		same(t, "deploying "+step[0], w.deploy(file(step[0]), Options{}), step[1])
	}
}
