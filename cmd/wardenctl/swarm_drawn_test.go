package main

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warden/api"
	"warden/autolock"
	"warden/cmd/wardenctl/internal/settings"
)

// This file draws clusters as the single commands that build them, so that no law depends on the
// cluster's file for its input.

// samples has values for each setting that an apply changes.
var samples = map[string]string{
	"cert-expiry": "48h 30d", "audit-retention": "90d 500d", "auto-unlock": "allow", "unlock-shares": "required",
	"identity-ttl": "2h 7d", "identity-issuer": "https://tasks.example.test", "default-quota": "tasks=50 tasks=none services=9 memory=1g",
	"dispatcher-heartbeat": "5s 3s", "placement-strategy": "binpack spread", "data-path-port": "4000 4002",

	"host-network": "forbid allow", "host-port": "53/udp 9100", "egress": "listed open", "egress-add": "10.1.2.3:5432 0.0.0.0/0:443",
	"ipv6":        "allow forbid",
	"confinement": "strict ordinary", "cap-add": "NET_ADMIN sys_time ALL", "cap-drop": "CHOWN NET_ADMIN ALL", "setuid": "allow forbid",
	"image": "example.test/shop/* example.test/shop/web nginx host", "bind-mount": "/var/log /srv/#1", "host-sys": "allow",
	"mount-propagation": "allow", "share-server": "nas.example.test 10.1.2.4", "secret-env": "forbid allow", "exec": "forbid",
	"docker-api": "read-only", "identity-dns": "*.example.test db.example.test", "audience": "vault no 007",
	"log-forward": "journald tcp+tls://10.1.2.5:6514", "log-destination": "journald tcp://10.1.2.5:514", "lost-volume": "wait",
	"offline-limit": "12h 90m", "deploy-on-managers": "allow", "name-prefix": "shop pay", "port-range": "8000-8099 8100",
	"quota": "tasks=20 tasks=none services=99 cpus=1.5 stored=1025k",

	"issuer": "https://a.example.test https://b.example.test", "client-id": "warden other",
	"scope": "email groups", "redirect": "http://localhost:8250/back", "ttl": "10m 2h", "email-proof": "required optional",

	"grant":   "admin auditor backup deployer:prod deployer:prod,test maintainer:test deployer:default viewer:prod drainer:test",
	"oidc":    "corp:groups=shop corp:email=ann@example.test corp:email=Ann@example.test forge:repository_id=42",
	"subject": "CN=jenkins,O=Acme CN=portal",
}

// drawFlags gives about every nth setting of the table a value.
func drawFlags(t *rapid.T, table settings.Table, nth int) (flags []string) {
	for _, row := range table {
		most := 2
		if row.Shape == settings.One {
			most = 1
		}
		for range most {
			if !row.Compared && rapid.IntRange(1, nth).Draw(t, "") == nth {
				flags = append(flags, " --"+row.Key+"="+drawWord(t, samples[row.Key]))
			}
		}
	}
	return flags
}

func drawWord(t *rapid.T, words string) string {
	return rapid.SampledFrom(strings.Fields(words)).Draw(t, "")
}

// asUpdate turns the flags of lists into those that add to a list.
func asUpdate(table settings.Table, flags []string) string {
	text := strings.Join(flags, "")
	for _, row := range table {
		if row.Shape == settings.List && !strings.HasPrefix(row.Key, "cap-") {
			text = strings.ReplaceAll(text, "--"+row.Key+"=", "--"+strings.TrimSuffix(row.Key, "-add")+"-add=")
		}
	}
	return text
}

// drawCommands returns commands for a new cluster. Managers refuse some, such as a second owner of
// a port. Each that they accept changes one object in one call.
func drawCommands(t *rapid.T) (commands []string) {
	add := func(words ...string) { commands = append(commands, strings.Join(words, "")) }
	for _, flag := range drawFlags(t, settings.Cluster, 2) {
		add("swarm update", flag)
	}
	add("zone update default --deploy-on-managers=", drawWord(t, "allow forbid"))
	add("zone update default", asUpdate(settings.Zone, drawFlags(t, settings.Zone, 8)))
	for _, zone := range []string{"prod", "test"} {
		add("zone create ", zone, strings.Join(drawFlags(t, settings.Zone, rapid.SampledFrom([]int{3, 16}).Draw(t, "")), ""))
		if rapid.Bool().Draw(t, "") {
			add("zone update --protect logs ", zone, asUpdate(settings.Allowance, drawFlags(t, settings.Allowance, 3)))
		}
	}
	for _, name := range []string{"corp", "forge"} {
		add("oidc add --client-id=warden --issuer=https://", name, ".example.test ", name, strings.Join(drawFlags(t, settings.Issuer, 4), ""))
	}
	// This operator stays while its issuers and zones change.
	add("operator create team --role deployer --zone prod --oidc corp:groups=team --oidc forge:repository_id=7")
	for _, name := range []string{"ann", "bob", "ci"} {
		add("operator create --role auditor ", name)
		for _, flag := range drawFlags(t, settings.Operator, 1) {
			add("operator update ", name, asUpdate(settings.Operator, []string{flag}))
		}
		add("operator update --grant-rm auditor ", name)
	}
	add("operator rm ", drawWord(t, "ann bob ci"))
	return commands
}

// A site is a manager without nodes, which contacts no issuer.
type site struct {
	*desk
	socket string
}

func newSite(t testing.TB, objects ...*api.Object) site {
	s := site{&desk{t: t}, filepath.Join(t.TempDir(), "s")}
	s.serve(s.socket, objects...)
	return s
}

// newLockedSite has a split unlock key, which two settings need, and an admin who stays.
func newLockedSite(t testing.TB, commands ...string) site {
	s, to := newSite(t), autolock.Recipient{9}
	_, err := s.server.As(&api.Actor{Kind: "uid", Name: "0"}).UpdateCluster(t.Context(), &api.UpdateClusterRequest{
		Autolock: new(true), UnlockRecipient: to[:],
		UnlockShares: &api.KeyShares{KeyId: to.KeyID(), Threshold: 2, Digests: slices.Repeat([][]byte{make([]byte, 32)}, 2)}})
	s.check(err)
	s.must("oidc add staff --issuer https://staff.example.test", "")
	s.must("operator create boss --role admin --oidc staff:sub=1", "")
	for _, command := range commands {
		s.attempt(command)
	}
	return s
}

func (s site) run(ctx context.Context, command, input string) (string, error) {
	var stdout, stderr strings.Builder
	s.t.Setenv("WARDEN_HOST", "unix://"+s.socket)
	if code := run(ctx, strings.Fields(command), strings.NewReader(input), &stdout, &stderr); code != 0 {
		return "", fmt.Errorf("wardenctl %s = exit %d\n%s%s", command, code, &stdout, &stderr)
	}
	return stdout.String(), nil
}

func (s site) must(command, input string) string {
	s.t.Helper()
	out, err := s.run(s.t.Context(), command, input)
	s.check(err)
	return out
}

// attempt runs a drawn command, which managers may refuse.
func (s site) attempt(command string) { s.run(s.t.Context(), command, "") }

// export returns a file that fits any cluster.
func (s site) export() string {
	return regexp.MustCompile(`(?m)^cluster: .*\n`).ReplaceAllString(s.must("swarm export", ""), "")
}
