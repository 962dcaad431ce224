package e2e

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"warden/test/guardtest"
	"warden/test/testcluster"
)

// refuses runs a command that must fail with the given output.
func (s signerDesk) refuses(pattern, command string, args ...string) {
	s.t.Helper()
	_, stderr, code := s.TryIn("a value", append(strings.Fields(command), args...)...)
	s.t.Logf("%s$ wardenctl %s %s\n%s", s.Name, command, strings.Join(args, " "), stderr)
	if code == 0 || !regexp.MustCompile(pattern).MatchString(stderr) {
		s.t.Errorf("exit code %d, want a failure with the output %q", code, pattern)
	}
}

// TestServicesOfThePlatform puts an admin's agent into a team's ordinary zone and into its guarded
// zone. Each time the agent gets its allowance, and the team gets neither the agent nor the
// allowance.
func TestServicesOfThePlatform(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	bobKey := guardtest.KeyFile(t, "bob")
	z := newSignersZone(t, "--deployer", bobKey+".pub", "--host-network", "forbid")
	alice, m := z.alice, z.m
	z.join(z.Host("w1"), m)
	alice.does("zone create --egress listed --name-prefix Shop --port-range 8000-8099 shop")
	z.Host("w2").Join(m.Token("--zone", "shop", "worker"), m)
	bob := z.login(m, "bob", "--role deployer --zone shop --zone pci", "WARDEN_GUARD_DIR="+z.folder, "WARDEN_SIGN_KEY="+bobKey)

	logs := t.TempDir()
	for zone, denied := range map[string]string{"shop": "may not act on", "pci": "may not act on|1 more owner must sign"} {
		agent := zone + "-agent"
		settings := "--zone " + zone + " --network host --stop-grace-period 0s --mount type=bind,src=" + logs + ",dst=" + logs
		create := "service create --detach --config " + agent + " --mount src=pos,dst=/mnt --name " + agent + " " + settings + " host sleep 3600"
		alice.refuses("applies to the whole zone", "zone update --protect "+agent+" --offline-limit 1h "+zone)
		alice.does("zone update --protect " + agent + " --host-network allow " + zone)
		alice.does("config create --zone "+zone+" "+agent, bobKey+".pub")
		bob.refuses(denied, create)
		allow := "zone update --protect " + agent + " --bind-mount-add " + logs + " " + zone
		alice.refuses("for this service alone: `wardenctl "+allow+"`", create)
		alice.does(allow)
		alice.does(create)
		testcluster.AwaitRunning(t, bob, agent, 1)
		bob.says(0, `"Allowance": \[\s+"host-network",\s+"bind-mount `, "zone inspect "+zone)
		bob.refuses("host network", "service create --name mine "+settings+" host true")
		bob.refuses("could share volume pos", "service create --name mine --network none --mount src=pos,dst=/mnt --zone "+zone+" host true")
		for _, command := range []string{"service rm AGENT", "service scale AGENT=0", "service update --force AGENT", "config rotate AGENT -"} {
			bob.refuses(denied+"|role admin", strings.ReplaceAll(command, "AGENT", agent))
		}
		hint := map[string]string{"shop": "scale the service to 0", "pci": "remove the service, change its protection"}[zone]
		alice.refuses(hint, "zone update --unprotect "+agent+" "+zone)
	}
	bob.refuses("may not act on service shop-agent", "service exec shop-agent true")
	bob.refuses("may not act on volume pos", "volume backup --unguarded --live --node w2 --recipient",
		bobKey+".pub", "pos", filepath.Join(z.dir, "pos"))

	// Only an owner tidies the agent's older config, and a new chain keeps the protection.
	alice.does("config rotate pci-agent", z.aliceKey+".pub")
	bob.says(0, "nothing to remove.*only owners tidy", "zone tidy --force pci")
	alice.does("zone guard --replace --key", z.key, "--deployer", bobKey+".pub", "pci")
	bob.refuses("may not act on|1 more owner must sign", "config rotate pci-agent -")

	// The tasks may have started with an allowance that is gone now.
	alice.does("zone update --protect shop-plain shop")
	alice.does("service create --detach --zone shop --name shop-plain --network none --stop-grace-period 0s host sleep 3600")
	testcluster.AwaitRunning(t, bob, "shop-plain", 1)
	alice.refuses("has tasks", "zone update --unprotect shop-plain shop")

	bob.does("service create --detach --zone shop --name mine --replicas 0 --network none host true")
	alice.refuses("a deployer may have written", "zone update --protect mine shop")
	alice.refuses("a deployer may have written", "zone update --protect mine default")

	alice.says(0, "keep the names and ports that they have: config pci-agent, service pci-agent", "zone update --name-prefix-add pci- shop")
	alice.does("zone update --name-prefix-add card --port-range-add 9000 pci")
	bob.refuses("the name card-web belongs to zone pci", "service create --zone shop --name card-web --network none host true")
	bob.refuses("the name shop-key belongs to zone shop", "secret create --zone pci shop-key -")
	testcluster.AwaitOutput(t, m, `shop-agent: host-network(?s:.*)"name_prefixes"`, "audit", "export")
}
